package cluster

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// leaderWatch samples this node while it leads, for the rules in package failover that judge a leader.
type leaderWatch struct {
	n   *Node
	env *failover.Env
}

// watchProgress applies failover's rules "stalled", "cut off" and "stranded". It runs from the election until the end
// of Raft's term, because the Takeover can stall too.
func (w *leaderWatch) watchProgress(term uint64) {
	n := w.n
	watch := failover.NewProgressWatch(w.env.Config, n.clients)
	for sleep.For(n.ctx, health.StallStep) && !n.replica.Deposed(term) && !n.replica.HasFailed() {
		verdict := watch.Step(w.sample(term))
		if verdict != nil {
			n.handovers.ForProgress(n.ctx, term, verdict)
		}
	}
}

func (w *leaderWatch) sample(term uint64) failover.Sample {
	n := w.n
	fsync, idle := n.store.LatestFsync()
	writing := idle == 0 && fsync > 0 // idle is 0 while a write is in progress
	s := failover.Sample{
		Commit:    n.replica.CommitIndex(),
		LastIndex: n.replica.LastIndex(),
		Appending: writing && !n.replica.Appends().Idle(),
		Fsync:     fsync,
		Epoch:     n.table.Epoch(),
		Locks:     n.table.Len(),
		Paused:    n.handovers.Pause() > 0,
	}

	for _, l := range n.monitor.Links() {
		follower := failover.Follower{Link: l, Match: n.transport.MatchIndex(l.ID, term), Reachable: n.replica.Reachable(l.ID)}
		s.Followers = append(s.Followers, follower)
	}
	return s
}

// watchSpeed applies failover's rule "slow". It runs while the node serves clients, which is until ctx ends.
func (w *leaderWatch) watchSpeed(ctx context.Context, term uint64) {
	n := w.n
	measure := func() failover.Measurement { return n.health.start(ctx, pingRequest{Measure: true}) }
	watch := failover.NewSpeedWatch(w.env, measure)
	usage := health.NewUsage(n.cpu())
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
		if verdict != nil && !n.replica.Deposed(term) {
			n.handovers.ForSpeed(n.ctx, term, verdict) // not ctx: the wait for the successor outlasts the term
		}
	}
}

// newWaitSampler returns a function to call once per window, with the time by which that call is late. The function
// reports how long commits may have had to wait: for this process, its disk, or the quorum's followers.
func (w *leaderWatch) newWaitSampler() func(late time.Duration) time.Duration {
	n := w.n
	before := n.FsyncLatency().Log
	own := health.Delays{}
	peers := map[raft.ServerID]health.Delays{}

	return func(late time.Duration) time.Duration {
		after := n.FsyncLatency().Log
		fsyncs := max(after.Count()-before.Count(), 1)
		meanFsync := time.Duration((after.Sum() - before.Sum()) * float64(time.Second) / float64(fsyncs))
		before = after

		rpcs := []time.Duration{0} // one per voter; the leader's own copy needs no RPC
		for _, s := range n.replica.Servers() {
			if s.Suffrage == raft.Voter && s.ID != n.id.Self.ID() {
				delays := peers[s.ID]
				rpcs = append(rpcs, delays.Add(n.transport.TakeSlowestRPC(s.ID)))
				peers[s.ID] = delays
			}
		}

		// A commit waits for the slowest voter of the fastest majority.
		slices.Sort(rpcs)
		completesQuorum := rpcs[len(rpcs)/2]
		return max(own.Add(max(late, meanFsync)), completesQuorum)
	}
}
