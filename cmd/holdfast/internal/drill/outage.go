package drill

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

const (
	// outageLength exceeds both runningLease and the 5 s for which a release waits.
	outageLength = 8 * time.Second
	// runningLease is the lease of the jobs that outlast the outage.
	runningLease = 5 * time.Second
	// finishedLease is the lease of the jobs that end during the outage. It is long, so that only a release frees their keys.
	finishedLease = sentinelLease
	jobsPerKind   = 4
)

// longOutage kills the leader and enough followers to leave no quorum, while jobs run.
func longOutage(ctx context.Context, r *round) error {
	leader, err := r.prepare(ctx)
	if err != nil {
		return err
	}

	// The jobs ignore the loss of their locks on purpose, so the client must not advise breaking those locks.
	cl, err := r.open(ctx, "holdfast drill jobs", client.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	defer cl.Close()

	jobs, err := startOutageJobs(ctx, cl, uniquePrefix())
	if err != nil {
		return err
	}
	defer jobs.stop()

	// The recorded fault must not include the tally. The deferred call ends it only after an early return.
	over := sync.OnceFunc(r.during("no quorum", "", false))
	defer over()
	majority := len(r.nodes)/2 + 1
	for i := range majority {
		at := (leader + i) % len(r.nodes)
		if err := r.inject(ctx, faultKill, at); err != nil {
			return err
		}
	}

	jobs.outageBegan()
	jobs.awaitOutageEnd()
	if err := r.restore(ctx, faultKill); err != nil {
		return err
	}
	over()

	tally := jobs.tally(r.timeout)
	if ctx.Err() == nil { // an interrupt ends the jobs, so their successors would count as overlaps
		r.jobs = tally
	}
	return ctx.Err()
}

// outageJobs are jobs that cannot be interrupted. Half of them end during an outage, and half run through it. A
// successor waits for the key of each.
type outageJobs struct {
	cl                *client.Client
	prefix            string
	ctx               context.Context
	cancel            context.CancelFunc // ends the running jobs and the successors
	finish            context.CancelFunc // ends the other jobs
	wg                sync.WaitGroup
	running, finished []<-chan time.Time // when each job's successor started
	served            <-chan time.Time   // when a free key was first granted after the outage
	cutShort          bool               // that grant came before the drill restarted any node
}

// startOutageJobs returns once every job holds its lock.
func startOutageJobs(ctx context.Context, cl *client.Client, prefix string) (*outageJobs, error) {
	j := &outageJobs{cl: cl, prefix: prefix}
	j.ctx, j.cancel = context.WithCancel(ctx)
	var untilOutage context.Context
	untilOutage, j.finish = context.WithCancel(j.ctx)

	for i := range jobsPerKind {
		running := fmt.Sprint("running", i)
		finished := fmt.Sprint("finished", i)
		err := j.start(running, runningLease, j.ctx.Done())
		if err == nil {
			err = j.start(finished, finishedLease, untilOutage.Done())
		}
		if err != nil {
			j.stop()
			return nil, err
		}

		j.running = append(j.running, j.waitFor(running))
		j.finished = append(j.finished, j.waitFor(finished))
	}
	return j, nil
}

// start starts a job that runs until end is closed, and ignores the loss of its lock.
func (j *outageJobs) start(key string, lease time.Duration, end <-chan struct{}) error {
	// The first value is nil once the job runs, or Do's error if it never does. Nothing receives a second one.
	started := make(chan error, 2)
	j.wg.Go(func() {
		started <- j.cl.Do(j.ctx, j.prefix+key, func(context.Context) error {
			started <- nil
			<-end
			return nil
		}, client.WithLease(lease))
	})
	return <-started
}

// waitFor queues for a key in the background, and sends the time of the grant.
func (j *outageJobs) waitFor(key string) <-chan time.Time {
	granted := make(chan time.Time, 1)
	record := sync.OnceFunc(func() { granted <- time.Now() })
	j.wg.Go(func() {
		_ = j.cl.Campaign(j.ctx, j.prefix+key, func(context.Context, uint64) error { // it outlasts any outage
			record()
			return nil
		})
	})
	return granted
}

// outageBegan ends the jobs that finish during the outage.
func (j *outageJobs) outageBegan() {
	j.finish()
	j.served = j.waitFor("free")
}

// awaitOutageEnd waits for outageLength, and records whether the cluster has granted a lock meanwhile.
func (j *outageJobs) awaitOutageEnd() {
	sleep.For(j.ctx, outageLength)
	j.cutShort = len(j.served) > 0
}

// tally observes the jobs once the cluster has recovered. It waits up to timeout for the finished jobs' keys.
func (j *outageJobs) tally(timeout time.Duration) outageTally {
	sleep.For(j.ctx, runningLease+2*settleTime) // until a grant that is not renewed has expired
	ctx, cancel := context.WithTimeout(j.ctx, timeout)
	defer cancel()

	t := outageTally{Running: len(j.running), Finished: len(j.finished)}
	if j.cutShort {
		t.CutShort = 1
	}

	served, recovered := receive(ctx, j.served)
	for _, successor := range j.finished {
		at, free := receive(ctx, successor)
		if free && recovered {
			t.FreeAfter = max(t.FreeAfter, Millis(at.Sub(served)))
		} else {
			t.StillTaken++
		}
	}

	// These jobs are still running, so any successor that has sent its start time overlaps one.
	for _, successor := range j.running {
		t.Overlapped += len(successor)
	}
	return t
}

// receive waits for a time until ctx is done, and prefers one that has already been sent.
func receive(ctx context.Context, ch <-chan time.Time) (at time.Time, ok bool) {
	if len(ch) > 0 {
		return <-ch, true
	}
	select {
	case at = <-ch:
		return at, true
	case <-ctx.Done():
		return at, false
	}
}

func (j *outageJobs) stop() {
	j.cancel()
	j.wg.Wait()
}

// outageTally says how jobs fared in one or more outages.
type outageTally struct {
	Running    int    `json:"running"`
	Overlapped int    `json:"overlapped"` // running jobs whose successors started beside them
	Finished   int    `json:"finished"`
	StillTaken int    `json:"still_taken"`       // finished jobs whose keys were never freed
	FreeAfter  Millis `json:"free_after_ms"`     // the longest for the others, from the first grant after the outage
	CutShort   int    `json:"outages_cut_short"` // outages that ended before the drill restarted any node
}

func (t *outageTally) add(more outageTally) {
	t.Running += more.Running
	t.Overlapped += more.Overlapped
	t.Finished += more.Finished
	t.StillTaken += more.StillTaken
	t.CutShort += more.CutShort
	t.FreeAfter = max(t.FreeAfter, more.FreeAfter)
}

func (t outageTally) String() string {
	overlaps := fmt.Sprintf("%d of %d jobs that outlasted an outage overlapped another", t.Overlapped, t.Running)
	if t.StillTaken > 0 {
		return fmt.Sprintf("%s, and the keys of %d of %d finished jobs stayed taken", overlaps, t.StillTaken, t.Finished)
	}
	return fmt.Sprintf("%s, and finished jobs' keys were free %v after service resumed", overlaps, t.FreeAfter)
}

// clause returns the tally as an addition to a summary, or "" if there was no outage.
func (t outageTally) clause() string {
	if t.Running == 0 {
		return ""
	}
	if t.CutShort > 0 {
		return "; the long outage was cut short, so its effect on jobs was not tested"
	}
	return "; " + t.String()
}

// warning says that outages were cut short, or is empty. That is no violation, because the cluster did nothing wrong.
func (t outageTally) warning() string {
	if t.CutShort == 0 {
		return ""
	}
	return fmt.Sprintf("long-outage did not test its outage in %s: the cluster granted locks before the %v were over; "+
		"turn off automatic restarts for the drill (systemd: Restart=no)",
		plural.Count(t.CutShort, "round"), outageLength)
}

// violations judges the tally. An overlap breaks no safety guarantee, because the job was told of its loss.
func (t outageTally) violations(limit Millis) []verify.Violation {
	switch {
	case t.Overlapped > 0 || t.StillTaken > 0:
		return []verify.Violation{{Check: checkHolders, Text: t.String()}}
	case t.FreeAfter > limit:
		text := fmt.Sprintf("finished jobs' keys were free %v after service resumed; the limit is %v", t.FreeAfter, limit)
		return []verify.Violation{{Check: checkGap, Text: text}}
	}
	return nil
}
