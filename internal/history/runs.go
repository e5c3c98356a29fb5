package history

import (
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// scheduled is called by the table during Apply.
func (r *Recorder) scheduled(g fsm.Grant) {
	r.runs = append(r.runs, fsm.Grant{
		Key: strings.Clone(g.Key), Token: g.Token,
		Identity: strings.Clone(g.Identity), Label: strings.Clone(g.Label), Addr: strings.Clone(g.Addr),
	})
}

// indexRun passes a scheduled run that has started, or could not start, to the index of jobs.
func (r *Recorder) indexRun(g fsm.Grant) {
	if g.Token != 0 {
		r.jobs.Started(g.Key, g.Identity)
		return
	}

	// A broken machine must not replace the result of the healthy one that runs the job, or has completed it.
	_, held := r.table.Lookup(g.Key)
	_, marked := r.table.Lookup(g.Key + jobs.MarkerSuffix)
	if held || marked {
		return
	}
	r.jobs.Ended(jobs.Ending{Key: g.Key, Result: jobs.Result{Kind: jobs.NotStarted, Scheduled: true}, Run: jobs.Run{
		Result: jobs.NotStarted.String(), Token: "0", EndedAt: timeOf(r.now),
		HolderIdentity: g.Identity, HolderLabel: g.Label, HolderAddr: g.Addr,
	}})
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

// MissedMarker is jobs.Index.MissedMarker for a call that is callAge old. It is for the leader, whose clock dates the log.
func (r *Recorder) MissedMarker(key string, callAge, period time.Duration) jobs.Missed {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now().UnixMilli()
	return r.jobs.MissedMarker(key, now-callAge.Milliseconds(), period.Milliseconds(), now)
}
