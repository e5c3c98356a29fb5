package history

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

const (
	suffix     = ".v1"
	startsFile = "starts" + suffix

	// maxSegmentBytes bounds what a query has in memory, and how much history one corrupt byte can hide.
	maxSegmentBytes = 1 << 20
	warnInterval    = time.Minute
)

// segment is one file of a stream.
type segment struct {
	after  uint64 // of its first block
	size   int64
	owner  string // set if it is part of an archive
	intact bool   // this process created it, so it has no torn tail
}

func sizeOf(segments []segment) (size int64) {
	for _, s := range segments {
		size += s.size
	}
	return size
}

func (r *Recorder) path(stream int, s segment) string {
	return filepath.Join(r.cfg.Dir, segmentName(stream, s))
}

func segmentName(stream int, s segment) string {
	kind := streamKinds[stream].file
	if s.owner != "" {
		kind += "." + s.owner
	}
	return fmt.Sprintf("%s-%020d%s", kind, s.after, suffix)
}

// parseName is the inverse of segmentName. stream is -1 for any other file.
func parseName(name string) (stream int, s segment) {
	kind, number, _ := strings.Cut(strings.TrimSuffix(name, suffix), "-")
	s.after, _ = strconv.ParseUint(number, 10, 64)
	if _, owner, _ := strings.Cut(kind, "."); len(owner) == ownerLen {
		s.owner = owner
	}

	// Formatting the name again rejects whatever the lenient parsing above has let through.
	for stream = range streamCount {
		if segmentName(stream, s) == name {
			return stream, s
		}
	}
	return -1, segment{}
}

// load finds the segments, and where each stream ends.
func (r *Recorder) load() error {
	files, err := os.ReadDir(r.cfg.Dir) // sorted by name, and so by index
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	errs := []error{err}
	for _, f := range files {
		info, err := f.Info()
		errs = append(errs, err)
		if err != nil || !info.Mode().IsRegular() {
			continue
		}

		if f.Name() == startsFile {
			data, err := os.ReadFile(filepath.Join(r.cfg.Dir, startsFile))
			errs = append(errs, err)
			r.starts = decodeStarts(data)
			r.startsSize = info.Size()
		}

		if f.Name() == jobsFile {
			errs = append(errs, r.loadJobs(info.Size()))
		}

		if i, s := parseName(f.Name()); i >= 0 {
			s.size = info.Size()
			list := &r.streams[i].segments
			if s.owner != "" {
				list = &r.streams[i].archives
			}
			*list = append(*list, s)
		}
	}

	for i := range r.streams {
		errs = append(errs, r.loadTail(i))
	}
	return errors.Join(errs...)
}

// loadTail cuts a stream back to its last intact block, and continues from there.
func (r *Recorder) loadTail(stream int) error {
	s := &r.streams[stream]
	for n := len(s.segments); n > 0; n-- {
		last := &s.segments[n-1]
		data, err := os.ReadFile(r.path(stream, *last))
		if err != nil {
			return err
		}

		if blocks, size := parseBlocks(data); size > 0 {
			end := blocks[len(blocks)-1].through
			s.open = block{after: end, through: end}
			last.size = size
			return os.Truncate(r.path(stream, *last), size)
		}

		// The segment has no intact block, so the stream ends in an earlier one.
		if err := os.Remove(r.path(stream, *last)); err != nil {
			return err
		}
		s.segments = s.segments[:n-1]
	}
	return nil
}

// writer is the goroutine that changes the files. It alone changes the streams' segments, so it reads them without
// the lock.
type writer struct {
	*Recorder
	buf         []byte
	warnedAt    time.Time
	jobsReserve int64 // the part of the budget that the index of jobs needs

	evictionsLogged   uint64 // see warnOfEvictions
	evictionsLoggedAt time.Time
}

func (w *writer) run() {
	defer close(w.stopped)
	w.jobsReserve = min(2*w.jobsSize, w.budget()/2)
	w.trimAll() // the limit may have been lowered

	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for stopping := false; !stopping; {
		select {
		case <-w.wake:
		case <-tick.C:
			w.sealIf(func(b *block) bool { return b.rows > 0 })
		case <-w.stop:
			// Even a block without rows is written, because it shows that its entries are no gap.
			w.sealIf(func(*block) bool { return true })
			stopping = true
			if records := w.JobRecords(); records.Through > 0 { // after a downgrade, the log may no longer have its entries
				w.warn(w.saveJobs(records))
			}
		}

		for w.writeNext() {
		}
		w.warnOfEvictions()
	}
}

// trimAll shrinks each stream to its share.
func (w *writer) trimAll() {
	for i := range w.streams {
		w.warn(w.trim(i, w.share(i)))
	}
}

// sealIf seals the open blocks that are due.
func (w *writer) sealIf(due func(*block) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.streams {
		if s := &w.streams[i]; due(&s.open) {
			w.seal(s)
		}
	}
}

// writeNext writes the oldest queued block of each stream, and the other files. It returns false if no block was queued.
func (w *writer) writeNext() (wrote bool) {
	for i := range w.streams {
		s := &w.streams[i]
		w.mu.Lock()
		queue := s.queue
		w.mu.Unlock()
		if len(queue) == 0 {
			continue
		}

		// The block stays in the queue during the write, so that queries still find its rows.
		wrote = true
		b := queue[0]
		err := w.write(i, &b)
		w.warn(err)

		w.mu.Lock()
		s.queue = slices.Delete(s.queue, 0, 1)
		s.queued -= b.memory()
		if err != nil {
			w.dropped += uint64(b.rows)
		}
		w.mu.Unlock()
	}

	w.mu.Lock()
	starts := w.unsaved
	w.unsaved = nil
	records := w.unsavedJobs
	w.unsavedJobs = nil
	w.mu.Unlock()

	if starts != nil {
		w.warn(w.saveStarts(starts))
	}
	if records != nil {
		w.warn(w.saveJobs(records))
	}
	return wrote
}

// warn logs a failed write, at most once per warnInterval. err may be nil.
func (w *writer) warn(err error) {
	if err != nil && time.Since(w.warnedAt) >= warnInterval {
		w.warnedAt = time.Now()
		w.cfg.Logger.Warn("cannot write the lock history; it will have a gap", "error", w.withRemedy(err))
	}
}

// withRemedy explains an error that is usually left by a run as root.
func (r *Recorder) withRemedy(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; give %s, with its contents, to the user that runs the node", err, r.cfg.Dir)
	}
	return err
}

// budget returns how many bytes the files may take now. The history yields to the log on a disk that is filling
// up, because a node that cannot write its log stops.
func (w *writer) budget() int64 {
	if free := w.cfg.measureDisk(filepath.Dir(w.cfg.Dir)).Bytes; free != nil {
		return min(w.cfg.MaxBytes, (*free+w.Stats().Bytes)/2)
	}
	return w.cfg.MaxBytes
}

// share returns a stream's part of the budget.
func (w *writer) share(stream int) int64 { return w.sixteenth() * streamKinds[stream].sixteenths }

// sixteenth returns a sixteenth of the budget that the index of jobs leaves.
func (w *writer) sixteenth() int64 { return max(w.budget()-w.jobsReserve, 0) / 16 }

var errNoSpace = errors.New("not enough space: raise --history-bytes, or free some of the disk")

// write appends a block to a stream's newest segment, or starts another segment with it.
func (w *writer) write(stream int, b *block) error {
	s := &w.streams[stream]
	w.buf = b.appendTo(w.buf[:0])
	size := int64(len(w.buf))
	share := w.share(stream)
	if size > share {
		return errNoSpace
	}

	if err := w.trim(stream, share-size); err != nil {
		return err
	}

	if n := len(s.segments); n > 0 {
		// Trimming removes whole segments, so each should be a small part of the share.
		newest := &s.segments[n-1]
		hasRoom := newest.size+size <= min(share/8, maxSegmentBytes)
		if hasRoom && w.extend(stream, newest, w.buf) {
			return nil
		}
	}
	return w.create(stream, &s.segments, segment{after: b.after}, w.buf)
}

// extend appends blocks to a segment, and reports whether it could.
func (w *writer) extend(stream int, s *segment, blocks []byte) bool {
	if w.writeAt(stream, *s, blocks, 0) != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.size += int64(len(blocks))
	return true
}

// makeDir creates the history's directory, but not its parent. If the data directory has been moved away, another one at
// its path would keep an operator from moving it back.
func (w *writer) makeDir() error {
	err := os.Mkdir(w.cfg.Dir, 0o700)
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	return err
}

// create writes a new segment and adds it to a sorted list.
func (w *writer) create(stream int, list *[]segment, next segment, blocks []byte) error {
	if err := w.makeDir(); err != nil {
		return err
	}

	if err := w.writeAt(stream, next, blocks, os.O_CREATE|os.O_TRUNC); err != nil {
		_ = os.Remove(w.path(stream, next))
		return err
	}
	next.size = int64(len(blocks))
	next.intact = true

	w.mu.Lock()
	defer w.mu.Unlock()
	// The new segment is the newest, unless load could not read where the stream ends.
	i, replaces := slices.BinarySearchFunc(*list, next, compareSegments)
	if replaces {
		*list = slices.Delete(*list, i, i+1)
	}
	*list = slices.Insert(*list, i, next)
	return nil
}

func compareSegments(a, b segment) int {
	return cmp.Or(cmp.Compare(a.owner, b.owner), cmp.Compare(a.after, b.after))
}

// writeAt writes blocks at the end of a segment. It opens the file each time, and so notices if it was deleted or
// truncated: blocks behind a hole could not be read.
func (w *writer) writeAt(stream int, s segment, blocks []byte, flags int) error {
	f, err := os.OpenFile(w.path(stream, s), os.O_WRONLY|flags, 0o600)
	if err != nil {
		return err
	}

	if info, err := f.Stat(); err != nil || info.Size() < s.size {
		return errors.Join(cmp.Or(err, io.ErrUnexpectedEOF), f.Close())
	}

	_, err = f.WriteAt(blocks, s.size)
	if err != nil {
		_ = f.Truncate(s.size) // remove a partly written block
	}
	return errors.Join(err, f.Close())
}

// saveStarts replaces the starts file.
func (w *writer) saveStarts(data []byte) error {
	// Until the rename there are two copies, which share a sixteenth of the budget.
	if int64(len(data)) > w.sixteenth()/2 {
		return errNoSpace
	}
	return w.replace(startsFile, data, &w.startsSize)
}

// replace replaces a file, and updates the field that has its size.
func (w *writer) replace(name string, data []byte, size *int64) error {
	if err := w.makeDir(); err != nil {
		return err
	}

	path := filepath.Join(w.cfg.Dir, name)
	tmp, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	// Without its fsync, a power cut can leave an empty file under the name, and all nodes save at about the same time.
	if err := atomicfile.Commit(tmp, path, data); err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	*size = int64(len(data))
	return nil
}

// Discard deletes the history in dir as far as it can. It spares other files.
func Discard(dir string) {
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if stream, _ := parseName(f.Name()); stream >= 0 || f.Name() == startsFile || f.Name() == jobsFile {
			_ = os.Remove(filepath.Join(dir, f.Name()))
		}
	}
}
