package history

import (
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// noted is called by the table during Apply.
func (r *Recorder) noted(e fsm.JobEvent) {
	for _, text := range []*string{&e.Key, &e.Identity, &e.Label, &e.Addr} {
		*text = strings.Clone(*text)
	}
	r.jobEvents = append(r.jobEvents, e)
}

// indexJobEvent passes an event of the entry that has been applied to the index of jobs.
func (r *Recorder) indexJobEvent(e fsm.JobEvent) {
	switch e.Kind {
	case fsm.RunStarted:
		r.jobs.Started(e.Key, e.Identity, e.Token)
	case fsm.JobForgotten:
		r.jobs.Forget(e.Key, r.now)
	case fsm.RunNotStarted:
		// A broken machine must not replace the result of the healthy one that runs the job, or has completed it.
		_, held := r.table.Lookup(e.Key)
		_, marked := r.table.Lookup(e.Key + jobs.MarkerSuffix)
		if held || marked {
			return
		}
		r.jobs.Ended(jobindex.Ending{Key: e.Key, Limit: 1, Result: jobs.Result{Kind: jobs.NotStarted, Scheduled: true}, Run: jobindex.Run{
			Result: jobs.NotStarted.String(), Token: jobindex.NoToken, EndedAt: timeOf(r.now),
			Holder: jobindex.Holder{HolderIdentity: e.Identity, HolderLabel: e.Label, HolderAddr: e.Addr},
		}})
	}
}

// indexProbe records the start of a run by a caller that sends no run request: it probes the marker once it has the key.
func (r *Recorder) indexProbe(m marker) {
	if g, held := r.table.Lookup(m.jobKey); held && !g.Released && g.Limit == 1 {
		r.jobs.Started(m.jobKey, m.identity, g.Token)
	}
}

// indexEndOfMarker passes an ending to the index of jobs if it removes the record of a success from the table.
func (r *Recorder) indexEndOfMarker(e *ending) {
	success, done := jobs.ParseMarker(e.Value)
	if !done || e.Code == fsm.Delayed {
		return
	}

	if jobKey, isMarker := jobs.OfMarker(string(e.key)); isMarker {
		age := success.Age(time.Duration(max(e.held, 0))*time.Millisecond, e.held >= 0, timeOf(r.now))
		r.jobs.MarkerEnded(jobKey, r.now-age.Milliseconds(), r.now)
	}
}

// MissedMarker is jobindex.Index.MissedMarker for a call that is callAge old. It is for the leader, whose clock dates the log.
func (r *Recorder) MissedMarker(key string, callAge, period time.Duration) jobindex.Missed {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now().UnixMilli()
	return r.jobs.MissedMarker(key, now-callAge.Milliseconds(), period.Milliseconds(), now)
}
