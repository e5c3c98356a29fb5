package jobindex

import (
	"container/list"
	"hash/crc32"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// Index holds the last run and the last success of each job. It is not safe for concurrent use.
type Index struct {
	coverage
	jobs   map[string]*job
	sorted byKey // the same jobs
	// unrecorded stands in for record.UnrecordedAt of all keys that are not jobs, which share its cells. A collision
	// can only turn a failure into an unknown.
	unrecorded [cellCount]int64

	// markersSince is the time up to which the ends of markers may be missing, because records of release 0.19 have none.
	markersSince int64

	scheduled, unscheduled pool
	evictions              evictions
	forgotten              *tombstones
}

// coverage is the part of the log that an index has seen without a gap.
type coverage struct {
	After   uint64 `json:"after"`   // a log index; 0 if the index reaches back to the beginning of the log
	Through uint64 `json:"through"` // a log index
	Since   int64  `json:"since"`   // the time of the first of these entries; 0 if there is none yet
	Latest  int64  `json:"latest"`  // the time of the last of them
}

// record is what the index stores about a job.
type record struct {
	Key string `json:"key"`
	group
	SeenIndex uint64 `json:"seen_index"` // the log index of the latest start, result or marker

	Auxiliary bool `json:"auxiliary,omitempty"` // it has only had grants of that rank
	// Unranked is set in an unscheduled record of release 0.19, which had no ranks. The next ending of the key sets its rank.
	Unranked bool `json:"unranked,omitempty"`
	// Inherited is set while the first scheduled run of a plain job goes on. The plain runs count until it has ended.
	Inherited bool   `json:"inherited,omitempty"`
	RunToken  uint64 `json:"run_token,omitempty"` // of the latest scheduled run that has started
	// RunStartedAt is when that run has started. It reaches the members that have missed the grant, unlike the grant's own age.
	RunStartedAt int64 `json:"run_started_at,omitempty"`

	Run       *Run   `json:"run,omitempty"` // immutable, so that copies of the record can share it
	RunIndex  uint64 `json:"run_index,omitempty"`
	SuccessAt int64  `json:"success_at,omitempty"`
	// EarlierSuccessAt is SuccessAt before the latest marker. In a log of release 0.20, only the run's release says that it overran.
	EarlierSuccessAt int64 `json:"earlier_success_at,omitempty"`
	// UnrecordedAt is the latest time at which the job may have had a success of which the index has no record.
	UnrecordedAt int64 `json:"unrecorded_at,omitempty"`

	Marker endedMarker `json:"ended_marker,omitzero"`
}

type job struct {
	record
	place *list.Element // in its group; nil while it is being changed
}

// cellCount and cellOf are part of the format.
const cellCount = 1 << 14

var crcTable = crc32.MakeTable(crc32.Castagnoli)

func cellOf(key []byte) uint32 { return crc32.Checksum(key, crcTable) % cellCount }

// NewIndex returns the index of an empty log.
func NewIndex() *Index {
	return &Index{
		jobs: make(map[string]*job), scheduled: newPool(MaxScheduled), unscheduled: newPool(MaxUnscheduled),
		forgotten: newTombstones(),
	}
}

// Advance begins a log entry that the leader appended at now. It returns false if the index covers that entry already.
// Otherwise the caller must pass on the entry's events, such as [Index.Started], [Index.Marked] and [Index.Ended].
func (x *Index) Advance(index uint64, now int64) bool {
	if index <= x.Through {
		return false
	}

	x.Through = index
	if x.Since == 0 {
		x.Since = now
	}
	x.Latest = now
	return true
}

// asOf returns the record without its success while that is dated in the future. That date may still be the right one, so it
// is not replaced with a failure.
func (r record) asOf(now int64) record {
	if r.SuccessAt > now+jobs.MaxSkewMS {
		r.UnrecordedAt = max(r.UnrecordedAt, r.SuccessAt)
		r.SuccessAt = 0
	}
	return r
}

// succeed records a success, which makes any earlier one irrelevant.
func (r *record) succeed(now int64) {
	r.SuccessAt = now
	r.UnrecordedAt = 0
}

// SkipTo continues after a snapshot of the log up to index. The entries that the index has not seen become a gap.
func (x *Index) SkipTo(index uint64) {
	if index > x.Through {
		x.coverage = coverage{After: index, Through: index, Latest: x.Latest}
	}
}

// Gap returns the log index up to which entries are missing, or 0 if none is.
func (x *Index) Gap() uint64 { return x.After }

// Marked records that the marker of key was granted with the value of a success. The job's own release may never come.
func (x *Index) Marked(key, identity string, now int64) {
	j := x.take(key)
	j.raise(scheduledRank)
	j.see(identity, x.Through)
	j.EarlierSuccessAt = j.SuccessAt
	j.succeed(now)
	x.put(j)
}

// Notices must be called for each grant that ends, and reports whether [Index.Ended] must follow. It is cheap for the
// keys that are not jobs. isRelease is false for an expiry or a break.
func (x *Index) Notices(key []byte, result jobs.Result, isRelease bool, now int64) bool {
	if result.Kind != jobs.Unreported || x.jobs[string(key)] != nil {
		return true
	}
	if isRelease {
		x.doubt(key, now)
	}
	return false
}

// doubt records that a key which is not a job may have had a success at a time.
func (x *Index) doubt(key []byte, at int64) {
	cell := &x.unrecorded[cellOf(key)]
	*cell = max(*cell, at)
}

// Ending is the end of a grant of a job's key.
type Ending struct {
	Key     string
	Token   uint64 // 0 for a run that could not start
	Limit   uint32
	Delayed bool // its holder has released it with a delay
	Result  jobs.Result
	Run     Run // its Result is Unknown, Expired or Broken if none was reported

	// If the job's marker records a success, one of these says whether it did so during this grant or before it.
	MarkedDuring, MarkedBefore bool
}

// Ended records an ending.
func (x *Index) Ended(e Ending) {
	known := record{Auxiliary: true} // a new job takes the rank of this ending
	if j := x.jobs[e.Key]; j != nil {
		known = j.record
	}
	rank := known.rankFor(&e)
	if rank < known.rank() && !known.Unranked {
		return
	}

	now := e.Run.EndedAt.UnixMilli()
	j := x.take(e.Key)
	j.raise(rank)
	j.see(e.Run.HolderIdentity, x.Through)
	defer x.put(j)

	// The marker speaks for the callers that report nothing, as programs do.
	switch {
	case e.Result.Kind == jobs.Succeeded:
		j.succeed(now)
	case e.Result.Kind == jobs.Overran && e.MarkedDuring: // the marker prevents a repeat, but the job's work may be incomplete
		j.SuccessAt = j.EarlierSuccessAt
	case e.Run.Result == Unknown && e.MarkedDuring:
		e.Run.Result = jobs.Succeeded.String()
	case e.Run.Result == Unknown: // even behind a success, because a caller may ignore the marker
		j.UnrecordedAt = max(j.UnrecordedAt, now)
	}

	mayBeSkip := e.Run.Result == Unknown || e.Result.Kind == jobs.NotStarted
	if e.Result.Kind == jobs.Skipped || (mayBeSkip && e.MarkedBefore) {
		return
	}
	j.Repeated = j.Repeated || j.Run != nil
	j.Run = &e.Run
	j.RunIndex = x.Through
}

// see records that a caller of this identity has changed the job in the entry with this index.
func (r *record) see(identity string, index uint64) {
	r.Identity = identity
	r.SeenIndex = index
}
