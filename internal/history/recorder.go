package history

import (
	"context"
	"log/slog"
	"math"
	"sort"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
)

// Limits of Config.MaxBytes.
const (
	MinBytes = 1 << 20
	MaxBytes = 16 << 30
)

// longHold is the duration from which a released grant is kept apart from the flood of shorter ones.
const longHold = time.Second

const (
	blockBytes    = 64 << 10 // a block is sealed after the entry that fills it
	maxQueueBytes = 3 << 20  // per stream; further blocks are dropped
	flushInterval = time.Second
)

// The streams.
const (
	shortStream = iota
	longStream
	expiredStream
	brokenStream
	streamCount
)

// streamKinds describes the streams. The remaining sixteenth of the budget is for two copies of the starts file.
var streamKinds = [streamCount]struct {
	file, ended, missing, display string
	sixteenths                    int64
}{
	shortStream:   {"short", Released, "short_releases", "releases within 1 s", 6},
	longStream:    {"long", Released, "long_releases", "releases after 1 s or more", 4},
	expiredStream: {"expired", Expired, "expiries", "expiries", 3},
	brokenStream:  {"broken", Broken, "breaks", "breaks", 2},
}

// Config configures a Recorder.
type Config struct {
	Dir      string // created when it is needed
	MaxBytes int64  // MinBytes to MaxBytes
	Logger   *slog.Logger
	// ClusterID returns the ID of the node's cluster, or zero until it has joined one.
	ClusterID func() [16]byte

	measureDisk func(dir string) advisory.Disk // nil outside tests
}

// stream is the state of one stream, from the newest rows to the oldest.
type stream struct {
	entry    rowWriter
	open     block
	queue    []block // sealed; the writer removes a block once it is in a segment
	queued   int     // bytes in queue
	segments []segment
	archives []segment // by owner, and then oldest first
}

// Recorder keeps the history of one lock table. Apply, Restored and Checkpoint must be called from the goroutine
// that changes the table. The other methods are safe for concurrent use.
type Recorder struct {
	cfg   Config
	table *fsm.Table

	wake     chan struct{}
	stop     chan struct{}
	stopOnce sync.Once
	stopped  chan struct{}

	mu         sync.Mutex // never held during I/O
	now        int64      // the time of the entry being applied
	index      uint64     // and its index
	appliedAt  time.Time  // when this node applied it; a monotonic reading
	streams    [streamCount]stream
	starts     starts
	steps      stepDetector
	endings    []ending // of the entry being applied
	keys       []byte   // of endings
	unsaved    []byte   // the next content of the starts file, if any
	startsSize int64
	dropped    uint64

	jobs        *jobindex.Index
	markers     []marker          // of the entry being applied
	jobEvents   []fsm.JobEvent    // of that entry
	unsavedJobs *jobindex.Records // the next content of the jobs file, if any
	jobsSize    int64
}

// Open starts to record the grants that end in table, which must not have been used yet. It does not fail: what it
// cannot read is a gap.
func Open(cfg Config, table *fsm.Table) *Recorder {
	if cfg.measureDisk == nil {
		cfg.measureDisk = advisory.MeasureDisk
	}

	r := &Recorder{
		cfg: cfg, table: table, jobs: jobindex.NewIndex(),
		wake: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{}),
	}
	if err := r.load(); err != nil {
		cfg.Logger.Warn("cannot read all of the lock history; it will have a gap", "error", r.withRemedy(err))
	}

	table.OnEnd(r.ended)
	table.OnValue(r.granted)
	table.OnJob(r.noted)
	go (&writer{Recorder: r}).run()
	return r
}

// Close writes what is in memory and stops the writer. It waits no longer than ctx.
func (r *Recorder) Close(ctx context.Context) {
	r.stopOnce.Do(func() { close(r.stop) })
	select {
	case <-r.stopped:
	case <-ctx.Done():
	}
}

// Entry describes a log entry.
type Entry struct {
	Index    uint64
	Appended time.Time // by the leader's wall clock
	Current  bool      // its term is this node's current one
}

// Apply calls apply, which must apply the entry to the table, and records its effects.
func (r *Recorder) Apply(e Entry, apply func() fsm.Result) fsm.Result {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.index = e.Index
	r.now = e.Appended.UnixMilli()
	r.appliedAt = time.Now()
	r.endings = r.endings[:0]
	r.keys = r.keys[:0]
	r.markers = r.markers[:0]
	r.jobEvents = r.jobEvents[:0]

	res := apply() // the table calls r.ended for each grant that ends
	if res.Err != nil {
		return res
	}

	// Correct the start times for a step of the wall clock before any duration is computed from them.
	if !res.Stale {
		idle := r.starts.dead == len(r.starts.runs)
		step := r.steps.observe(e, res.Clock, idle)
		r.starts.shift(step)
	}

	// The starts come first, because a marker is granted and released in one entry.
	for i := range res.Outcomes {
		if o := &res.Outcomes[i]; o.Code == fsm.Granted {
			r.starts.add(o.Token, r.now)
		}
	}

	for i := range r.endings {
		r.record(&r.endings[i])
	}

	r.indexEntry()
	clear(r.endings)

	// Every stream advances, with or without rows, because an entry that no block covers is a gap.
	for i := range r.streams {
		s := &r.streams[i]
		if e.Index <= s.open.through { // a replayed entry
			continue
		}
		if len(s.open.entries) >= blockBytes {
			r.rotate(s)
		}

		// Restored dates an empty block by this node's clock, and its first entry may be older than that.
		empty := s.open.after == s.open.through
		if s.open.from == 0 || (empty && r.now < s.open.from) {
			s.open.from = r.now
		}
		s.open.through = e.Index
		s.open.to = max(s.open.to, r.now)
		s.entry.moveTo(&s.open, e.Index, r.now)
	}
	return res
}

// ending is an fsm.Ending with a copy of its key, which the table may overwrite.
type ending struct {
	fsm.Ending
	key  []byte
	held int64 // in milliseconds; negative if it is unknown
}

// ended is called by the table during Apply. The row has to wait for the entry's cluster clock.
func (r *Recorder) ended(e *fsm.Ending) {
	r.keys = append(r.keys, e.Key...)
	key := r.keys[len(r.keys)-len(e.Key):]
	r.endings = append(r.endings, ending{*e, key, -1})
}

// record adds the row for an ending to the current entry of its stream.
func (r *Recorder) record(e *ending) {
	if run := r.starts.find(e.Token); run != nil && run.live > 0 {
		e.held = max(r.now-run.at, 0) // a step of the wall clock may have gone undetected
		if e.Code != fsm.Delayed {    // a delayed grant stays in the table
			r.starts.remove(run)
		}
	}

	s := &r.streams[longStream]
	switch {
	case e.Released && !e.Broken: // its delay is over, and its release has a row
		return
	case e.Broken:
		s = &r.streams[brokenStream]
	case e.Code == fsm.Expired:
		s = &r.streams[expiredStream]
	case e.held >= 0 && e.held < longHold.Milliseconds():
		s = &r.streams[shortStream]
	}

	if r.index > s.open.through { // otherwise the entry is a replayed one
		s.entry.add(e)
	}
}

// Restored must be called after the table has been restored from a snapshot. Entries that the snapshot covers and
// the history does not become a gap.
func (r *Recorder) Restored() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.starts.recount(r.table)
	index := r.table.AppliedIndex()
	r.jobs.SkipTo(index)
	r.checkpoint()

	for i := range r.streams {
		if s := &r.streams[i]; index > s.open.through {
			r.seal(s)
			s.open = block{after: index, through: index, from: time.Now().UnixMilli()}
		}
	}
}

// Checkpoint must be called when a snapshot is taken. It has the writer save all that a restart from that snapshot
// could not derive from the log.
func (r *Recorder) Checkpoint() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checkpoint()
}

func (r *Recorder) checkpoint() {
	for i := range r.streams {
		if s := &r.streams[i]; s.queued < maxQueueBytes { // otherwise the writer seals it when it has caught up
			r.seal(s)
		}
	}

	r.unsaved = r.starts.encode()
	r.unsavedJobs = r.jobs.Records()
	r.wakeWriter()
}

// rotate replaces a full open block, just before an entry is added. If the writer is too far behind, it drops the block,
// and the next one carries the rows of its quiet identities.
func (r *Recorder) rotate(s *stream) {
	if s.queued < maxQueueBytes {
		r.seal(s)
	} else {
		quiet := quietRows(&s.open, blockBytes/2)
		r.dropped += uint64(s.open.rows - quiet.rows)
		s.open = block{
			after: s.open.through, through: s.open.through, to: s.open.to,
			entries: quiet.entries, rows: quiet.rows,
		}
	}

	// Leave room for the entry that fills the block, so that the buffer seldom has to grow.
	s.open.entries = append(make([]byte, 0, blockBytes+blockBytes/4), s.open.entries...)
}

// seal passes the open block to the writer.
func (r *Recorder) seal(s *stream) {
	if s.open.after == s.open.through {
		return
	}

	s.queue = append(s.queue, s.open)
	s.queued += s.open.memory()
	s.open = block{after: s.open.through, through: s.open.through}
	r.wakeWriter()
}

// memory returns roughly how many bytes a queued block occupies.
func (b *block) memory() int { return cap(b.entries) + 128 }

func (r *Recorder) wakeWriter() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Held describes a grant that is in the table, with its duration so far.
func (r *Recorder) Held(g fsm.Grant) Grant {
	held := Grant{
		Key: g.Key, Token: strconv.FormatUint(g.Token, 10), HolderIdentity: g.Identity, HolderLabel: g.Label, HolderAddr: g.Addr,
		Slot: int(g.Slot), LeaseMS: g.Lease.Milliseconds(), Delayed: g.Released,
	}
	held.Mode, held.Limit = activity.ModeOf(g.Limit)

	r.mu.Lock()
	defer r.mu.Unlock()
	if run := r.starts.find(g.Token); run != nil {
		held.StartedAt = new(timeOf(run.at))
		held.DurationMS = new(max(r.leaderTime()-run.at, 0))
	}
	return held
}

// FirstTokenAfter returns the lowest token in the table that is known to have been granted after a time, or the highest
// possible token.
func (r *Recorder) FirstTokenAfter(t time.Time) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	runs := r.starts.runs
	i := sort.Search(len(runs), func(i int) bool { return runs[i].at > t.UnixMilli() })
	if i == len(runs) {
		return math.MaxUint64
	}
	return runs[i].first
}

// Age returns how long ago a token in the table was granted, if the history knows.
func (r *Recorder) Age(token uint64) (age time.Duration, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	run := r.starts.find(token)
	if run == nil || r.appliedAt.IsZero() {
		return 0, false
	}
	return time.Duration(max(r.leaderTime()-run.at, 0)) * time.Millisecond, true
}

// leaderTime returns the present on the clock that dates the starts. This node's wall clock may be far from it, and
// so serves only until the first entry. The leader appends ticks for as long as any lock is held.
func (r *Recorder) leaderTime() int64 {
	if r.appliedAt.IsZero() {
		return time.Now().UnixMilli()
	}
	return r.now + time.Since(r.appliedAt).Milliseconds()
}

// Stats describes a Recorder for the metrics.
type Stats struct {
	Bytes     int64  // on disk
	Dropped   uint64 // rows that could not be written, since Open
	Evictions jobindex.Evictions
}

// Stats returns the current figures.
func (r *Recorder) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()

	stats := Stats{Bytes: r.startsSize + r.jobsSize, Dropped: r.dropped, Evictions: r.jobs.Evictions(r.leaderTime())}
	for i := range r.streams {
		stats.Bytes += sizeOf(r.streams[i].segments) + sizeOf(r.streams[i].archives)
	}
	return stats
}
