package jobindex

import (
	"cmp"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// The results of a run that has reported none.
const (
	Unknown = "unknown" // it was released, as by a client library
	Expired = "expired"
	Broken  = "broken"
)

// NoToken is the token of a run that could not start, and has reported that without a grant.
const NoToken = "0"

// Run is a grant of a job's key that has ended, other than a skip.
type Run struct {
	Result   string `json:"result"`
	ExitCode int    `json:"exit_code,omitempty"` // of a run that has failed

	Token string `json:"token"`
	Holder

	DurationMS *int64    `json:"duration_ms"` // nil if the start of the grant is unknown
	EndedAt    time.Time `json:"ended_at"`
}

// ResultText describes the result for display.
func (r Run) ResultText() string { return jobs.Describe(r.Result, r.ExitCode) }

// Job is a row of a List.
type Job struct {
	Key string `json:"key"`
	// Running is nil if the node is not ready, or while the holder of a broken grant may still be stopping. RunningMS is
	// the age of the oldest running grant, or a lower bound of it unless RunningExact is set.
	Running      *bool   `json:"running"`
	RunningMS    int64   `json:"running_ms,omitempty"`
	RunningExact bool    `json:"running_exact,omitempty"`
	Current      *Holder `json:"current,omitempty"` // of that grant

	Scheduled bool `json:"scheduled"` // it runs under --once or --at-least

	LastRun       *Run       `json:"last_run"`
	LastSuccessAt *time.Time `json:"last_success_at"`
	// UnrecordedAt is the latest time at which the job may have had a success that is not recorded.
	UnrecordedAt *time.Time `json:"unrecorded_at,omitempty"`

	rank         rank
	runToken     uint64
	runStartedAt int64
}

// Holder names the holder of a grant.
type Holder struct {
	HolderIdentity string `json:"holder_identity"`
	HolderLabel    string `json:"holder_label"`
	HolderAddr     string `json:"holder_addr"`
}

// RunsUnder reports whether a grant of the job's key is a run of the job. Only a row from an [Index] knows that.
func (j Job) RunsUnder(token uint64, limit uint32) bool {
	if j.rank == scheduledRank {
		return isScheduledRun(j.runToken, j.LastRun, token, limit)
	}
	return j.rank == auxiliaryRank || limit != wire.Unlimited
}

// StartOf returns when the run with this token has announced its start. Only a row from an [Index] knows that.
func (j Job) StartOf(token uint64) (at time.Time, known bool) {
	return time.UnixMilli(j.runStartedAt), token == j.runToken && j.runStartedAt != 0
}

// Failing reports whether the job's last run is known not to have succeeded.
func (j Job) Failing() bool {
	return j.LastRun != nil && j.LastRun.Result != jobs.Succeeded.String() && j.LastRun.Result != Unknown
}

// HadNoGrant reports whether the job's last run could not start, and has reported that without taking the key.
func (j Job) HadNoGrant() bool { return j.LastRun != nil && j.LastRun.Token == NoToken }

// IsRunning reports whether the job is known to run now.
func (j Job) IsRunning() bool { return j.Running != nil && *j.Running }

// FirstRunAge returns how long the job has been running, if that is known and no earlier run or success is.
func (j Job) FirstRunAge() (age time.Duration, ok bool) {
	return time.Duration(j.RunningMS) * time.Millisecond, j.RunningExact && j.LastRun == nil && j.LastSuccessAt == nil
}

// List is the body of /v1/jobs.
type List struct {
	Node string `json:"node"`
	// Stale is true if that node is not the leader, so that the latest runs may be missing.
	Stale bool      `json:"stale"`
	Now   time.Time `json:"now"` // on the clock that dates the runs

	// CompleteSince is the time from which the node has seen every entry of the log, or nil if there is none.
	CompleteSince *time.Time `json:"complete_since"`
	// UnrecordedAt is the latest time at which the selected key may have had a success that is not recorded. In a list
	// of several keys, it is the latest time at which a job may have been lost from the list.
	UnrecordedAt *time.Time `json:"unrecorded_at,omitempty"`
	// EvictedAt is when a scheduled or repeated job that the list may select was last evicted, if that is recent.
	EvictedAt *time.Time `json:"evicted_at,omitempty"`

	Jobs []Job `json:"jobs"`
	// Next is set if the list continues behind the job with this key.
	Next string `json:"next,omitempty"`
}

// Lookup returns a list with the job of a key, if there is one. The caller adds what the index does not know: the node,
// and whether the job is running.
func (x *Index) Lookup(key string, now int64) List {
	l := x.emptyList(key, now)
	l.UnrecordedAt = timeOf(x.unrecorded[cellOf([]byte(key))])
	if j := x.jobs[key]; j != nil {
		l.Jobs = append(l.Jobs, j.asOf(now).row())
		l.UnrecordedAt = l.Jobs[0].UnrecordedAt
		l.EvictedAt = nil
	}
	return l
}

// List is Lookup for the first limit jobs with a prefix whose keys sort behind after. limit must be positive.
func (x *Index) List(prefix, after string, limit int, now int64) List {
	l := x.emptyList(prefix, now)
	l.Jobs = make([]Job, 0, min(limit, len(x.jobs)))
	for j := range x.sorted.from(max(prefix, after+"\x00")) { // no string sorts between after and that
		if !strings.HasPrefix(j.Key, prefix) {
			break
		}
		if len(l.Jobs) == limit {
			l.Next = l.Jobs[limit-1].Key
			break
		}
		l.Jobs = append(l.Jobs, j.asOf(now).row())
	}

	lostAt := x.evictions.under(prefix, now)
	if x.Gap() > 0 { // the log does not begin with a new cluster, so a job may have run only before the records do
		lostAt = max(lostAt, cmp.Or(x.Since, now))
	}
	l.UnrecordedAt = timeOf(lostAt)
	return l
}

func (x *Index) emptyList(prefix string, now int64) List {
	return List{Now: *timeOf(now), CompleteSince: timeOf(x.Since), EvictedAt: timeOf(x.evictions.under(prefix, now)), Jobs: []Job{}}
}

func (r record) row() Job {
	return Job{
		Key: r.Key, Scheduled: r.Scheduled, LastRun: r.Run, LastSuccessAt: timeOf(r.SuccessAt), UnrecordedAt: timeOf(r.UnrecordedAt),
		rank: r.rank(), runToken: r.RunToken, runStartedAt: r.RunStartedAt,
	}
}

// timeOf returns nil for 0.
func timeOf(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	return new(time.UnixMilli(ms).UTC())
}
