package secure

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/internal/textfile"
)

// pollInterval is how often the files are read. Polling detects every way of replacing a file, including
// a swapped symlink, and is cheap because the files are few and small.
const pollInterval = time.Second

// Reloader reloads certificates and access rules when their files change. If the new content is invalid,
// it logs the error once and the previous content stays in use. Set Log before use; no other
// initialization is needed.
type Reloader struct {
	Log *slog.Logger

	access   atomic.Pointer[Access] // its revocations apply to the ports
	clients  clientExpiries
	rejected atomic.Value // []string: the what of each set whose failure has been logged

	mu    sync.Mutex
	sets  []*fileSet
	ports []*Port
}

// fileSet is a group of files that are loaded together, such as a certificate and its key.
type fileSet struct {
	what     string // description for errors and logs
	paths    []string
	load     func(files [][]byte) error  // applies the content, or changes nothing on error
	loadPart func(files [][]byte) string // after a failed reload, applies what is valid by itself; may be nil
	onPoll   func(now time.Time)         // called on every poll; may be nil
	timeless bool                        // content that load has refused once never becomes valid

	lastSum [sha256.Size]byte // hash of the content last read
	stale   bool              // that content has not been applied
	logged  bool              // the failure to apply it has been logged
	inUse   string            // as loadPart has described it since the whole set was last loaded
}

// add loads the files and registers them for reloading. An empty path is read as an empty file.
func (r *Reloader) add(s *fileSet) error {
	if err := redact.CheckPaths(s.paths...); err != nil {
		return fmt.Errorf("%s: %w", s.what, err)
	}

	files, sum, err := s.read()
	if err == nil {
		err = textfile.Explain(s.load(files), s.paths, files)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.what, err)
	}
	s.lastSum = sum

	r.mu.Lock()
	defer r.mu.Unlock()
	r.sets = append(r.sets, s)
	return nil
}

// Run polls the files until ctx is done.
func (r *Reloader) Run(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for {
		r.Look()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// Look polls the files once and reloads those that have changed.
func (r *Reloader) Look() {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()

	var rejected []string
	for _, s := range r.sets {
		r.reload(s)
		if s.stale && s.logged {
			rejected = append(rejected, s.what)
		}
		if s.onPoll != nil {
			s.onPoll(now)
		}
	}
	r.rejected.Store(rejected)
}

// reload applies a set whose content has changed. The files of a set are replaced one at a time, so an
// error is logged only if it persists until the next poll.
func (r *Reloader) reload(s *fileSet) {
	files, sum, err := s.read()
	changed := sum != s.lastSum
	if changed {
		s.lastSum = sum
		s.logged = false
		s.stale = true
	}
	isRefusedForGood := s.timeless && s.logged
	if !s.stale || isRefusedForGood {
		return
	}

	// A file without a final newline is loaded only once two polls have read the same content.
	mayBePartial := changed && slices.ContainsFunc(files, endsMidLine)
	if mayBePartial {
		return
	}

	if err == nil {
		// This is retried on every poll, because a certificate may have become valid since the last one.
		err = textfile.Explain(s.load(files), s.paths, files)
	}
	s.stale = err != nil
	if s.stale && s.loadPart != nil {
		s.inUse = cmp.Or(s.loadPart(files), s.inUse)
	}

	switch {
	case !s.stale:
		s.inUse = ""
		for _, p := range r.ports {
			p.closeRevoked()
		}
		r.Log.Info("reloaded security files", "what", s.what, "files", strings.Join(s.paths, " "))
	case !changed && !s.logged:
		s.logged = true
		inUse := cmp.Or(s.inUse, "the previous version stays in use")
		r.Log.Error("failed to reload security files; "+inUse, "what", s.what, "err", err)
	}
}

// endsMidLine reports whether a file lacks its final newline and may thus be partially written. A
// truncated key prefix would grant more than the complete one.
func endsMidLine(text []byte) bool { return len(text) > 0 && text[len(text)-1] != '\n' }

// Stale returns the number of file sets whose current content could not be applied, so that an older
// version is in use.
func (r *Reloader) Stale() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.sets {
		if s.stale {
			n++
		}
	}
	return n
}

// Ports returns the ports created by k.Port.
func (r *Reloader) Ports() []*Port {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ports)
}

// read returns the files' contents and a hash over them. The text of a read error stands in for the content,
// so it also changes the hash.
func (s *fileSet) read() (files [][]byte, sum [sha256.Size]byte, err error) {
	h := sha256.New()
	for _, path := range s.paths {
		var text []byte
		if path != "" {
			var readErr error
			text, readErr = textfile.Read(path)
			if readErr != nil {
				err = errors.Join(err, readErr)
				text = []byte(readErr.Error())
			}
		}

		// Hash each file separately, so that moving bytes from one file to the next changes the sum.
		part := sha256.Sum256(text)
		h.Write(part[:])
		files = append(files, text)
	}
	return files, [sha256.Size]byte(h.Sum(nil)), err
}
