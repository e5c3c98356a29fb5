package jobs

import (
	"strings"
	"time"
)

// The results of a run that has reported none.
const (
	Unknown = "unknown" // it was released, as by a client library
	Expired = "expired"
	Broken  = "broken"
)

// Run is a grant of a job's key that has ended, other than a skip.
type Run struct {
	Result   string `json:"result"`
	ExitCode int    `json:"exit_code,omitempty"` // of a run that has failed

	Token          string `json:"token"`
	HolderIdentity string `json:"holder_identity"`
	HolderLabel    string `json:"holder_label"`
	HolderAddr     string `json:"holder_addr"`

	DurationMS *int64    `json:"duration_ms"` // nil if the start of the grant is unknown
	EndedAt    time.Time `json:"ended_at"`
}

// ResultText describes the result for display.
func (r Run) ResultText() string { return Describe(r.Result, r.ExitCode) }

// Job is a row of a List.
type Job struct {
	Key string `json:"key"`
	// Running is nil if the node is not ready, or while the holder of a broken grant may still be stopping. RunningMS is
	// the age of the oldest running grant, or a lower bound of it.
	Running   *bool `json:"running"`
	RunningMS int64 `json:"running_ms,omitempty"`

	LastRun       *Run       `json:"last_run"`
	LastSuccessAt *time.Time `json:"last_success_at"`
}

// Failing reports whether the job's last run is known not to have succeeded.
func (j Job) Failing() bool {
	return j.LastRun != nil && j.LastRun.Result != Succeeded.String() && j.LastRun.Result != Unknown
}

// IsRunning reports whether the job is known to run now.
func (j Job) IsRunning() bool { return j.Running != nil && *j.Running }

// List is the body of /v1/jobs.
type List struct {
	Node string `json:"node"`
	// Stale is true if that node is not the leader, so that the latest runs may be missing.
	Stale bool      `json:"stale"`
	Now   time.Time `json:"now"` // on the clock that dates the runs

	// CompleteSince is the time from which the node has seen every entry of the log, or nil if there is none.
	CompleteSince *time.Time `json:"complete_since"`
	// UnrecordedAt is the latest time at which the selected key may have had a success that is not recorded. It is nil
	// in a list of several keys.
	UnrecordedAt *time.Time `json:"unrecorded_at,omitempty"`

	Jobs []Job `json:"jobs"`
}

// List returns the job with a key or, if that is empty, the jobs with a prefix, in no order. The caller adds what the
// index does not know: the node, and which jobs are running.
func (x *Index) List(key, prefix string, now int64) List {
	l := List{Now: *timeOf(now), CompleteSince: timeOf(x.Since), Jobs: []Job{}}
	if key == "" {
		for _, j := range x.jobs {
			if strings.HasPrefix(j.Key, prefix) {
				l.Jobs = append(l.Jobs, j.asOf(now).row())
			}
		}
		return l
	}

	l.UnrecordedAt = timeOf(x.unrecorded[cellOf([]byte(key))])
	if j := x.jobs[key]; j != nil {
		r := j.asOf(now)
		l.Jobs = append(l.Jobs, r.row())
		l.UnrecordedAt = timeOf(r.UnrecordedAt)
	}
	return l
}

func (r record) row() Job { return Job{Key: r.Key, LastRun: r.Run, LastSuccessAt: timeOf(r.SuccessAt)} }

// timeOf returns nil for 0.
func timeOf(ms int64) *time.Time {
	if ms == 0 {
		return nil
	}
	return new(time.UnixMilli(ms).UTC())
}
