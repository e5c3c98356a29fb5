package cluster

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// leaderWatch samples this node while it leads, for the rules in package failover that judge a leader.
type leaderWatch struct {
	ctx       context.Context // ends when the node stops
	env       *failover.Env
	replica   *replica.Replica
	handovers *failover.Handovers
	health    *healthMeter
	cpu       health.CPU
}

// watchQuorum applies failover's rule "check quorum". It needs its own goroutine, because a handover to a silent successor
// blocks watchProgress for up to three election timeouts.
func (w *leaderWatch) watchQuorum(term uint64) {
	watch := failover.NewQuorumWatch(w.env, term)
	for w.awaitStep(term) {
		ended := watch.Step()
		if ended {
			return
		}
	}
}

// watchProgress applies failover's rules "stalled", "cut off" and "stranded". It runs from the election until the end of
// Raft's term, because the Takeover can stall too.
func (w *leaderWatch) watchProgress(term uint64, clients *audience.Tracker) {
	watch := failover.NewProgressWatch(w.env.Config, clients)
	for w.awaitStep(term) {
		verdict := watch.Step(w.sample(term))
		if verdict != nil {
			w.handovers.ForProgress(w.ctx, term, verdict)
		}
	}
}

// awaitStep sleeps for one step, and reports whether this node then still leads in the term.
func (w *leaderWatch) awaitStep(term uint64) bool {
	return sleep.For(w.ctx, health.StallStep) && !w.replica.Deposed(term) && !w.replica.HasFailed()
}

func (w *leaderWatch) sample(term uint64) failover.Sample {
	fsync, idle := w.replica.Store().LatestFsync()
	writing := idle == 0 && fsync > 0 // idle is 0 while a write is in progress
	s := failover.Sample{
		Commit:    w.replica.CommitIndex(),
		LastIndex: w.replica.LastIndex(),
		Appending: writing && !w.replica.Appends().Idle(),
		Fsync:     fsync,
		Epoch:     w.replica.Table().Epoch(),
		Locks:     w.replica.Table().Len(),
		Paused:    w.handovers.Pause() > 0,
	}

	for _, l := range w.env.Peers.Links() {
		match := w.replica.Transport().MatchIndex(l.ID, term)
		follower := failover.Follower{Link: l, Match: match, Reachable: w.replica.Reachable(l.ID)}
		s.Followers = append(s.Followers, follower)
	}
	return s
}

// watchSpeed applies failover's rule "slow". It runs while the node serves clients, which is until ctx ends.
func (w *leaderWatch) watchSpeed(ctx context.Context, term uint64) {
	measure := func() failover.Measurement { return w.health.start(ctx, pingRequest{Measure: true}) }
	watch := failover.NewSpeedWatch(w.env, measure)
	usage := health.NewUsage(w.cpu)
	longestWait := w.newWaitSampler()

	for {
		due := time.Now().Add(health.Jitter(health.Window))
		if !sleep.For(ctx, time.Until(due)) {
			return
		}

		now := time.Now()
		wait := longestWait(now.Sub(due))
		cpuShare := usage.Cores() / float64(runtime.NumCPU())
		verdict := watch.Step(now, wait, cpuShare)
		if verdict != nil && !w.replica.Deposed(term) {
			w.handovers.ForSpeed(w.ctx, term, verdict) // not ctx: the wait for the successor outlasts the term
		}
	}
}

// newWaitSampler returns a function to call once per window, with the time by which that call is late. The function
// reports how long commits may have had to wait: for this process, its disk, or the quorum's followers.
func (w *leaderWatch) newWaitSampler() func(late time.Duration) time.Duration {
	before, _ := w.replica.Store().FsyncLatency()
	own := health.Delays{}
	followers := map[raft.ServerID]health.Delays{}

	return func(late time.Duration) time.Duration {
		after, _ := w.replica.Store().FsyncLatency()
		fsyncs := max(after.Count()-before.Count(), 1)
		meanFsync := time.Duration((after.Sum() - before.Sum()) * float64(time.Second) / float64(fsyncs))
		before = after

		rpcs := []time.Duration{0} // one per voter; the leader's own copy needs no RPC
		for _, s := range w.replica.Servers() {
			if s.Suffrage == raft.Voter && s.ID != w.replica.Self() {
				delays := followers[s.ID]
				rpcs = append(rpcs, delays.Add(w.replica.Transport().TakeSlowestRPC(s.ID)))
				followers[s.ID] = delays
			}
		}

		// A commit waits for the slowest voter of the fastest majority.
		slices.Sort(rpcs)
		completesQuorum := rpcs[len(rpcs)/2]
		return max(own.Add(max(late, meanFsync)), completesQuorum)
	}
}
