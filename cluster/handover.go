package cluster

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// A slow leader hands its leadership to a faster follower. Package health decides; this file acts.

const (
	// handoverAttempts allows for the packet loss that may be the reason for the handover.
	handoverAttempts = 3
	// avoidAfterHandover is how long a node that has handed over is the last choice of a transfer or an election
	// after a crash, which cannot wait for measurements.
	avoidAfterHandover = 10 * time.Minute
)

// handovers makes this node's handovers, and remembers them.
type handovers struct {
	n      *Node
	count  atomic.Uint64               // from this node
	own    atomic.Pointer[ownHandover] // the last one that this node attempted because it was slow
	failed atomic.Pointer[ownHandover] // the same, because it made no progress
	latest atomic.Pointer[string]      // describes the last one of any node
}

type ownHandover struct {
	at     time.Time
	streak int
	term   uint64
}

func (h *handovers) recentlySlow() bool {
	recent := func(own *ownHandover) bool { return own != nil && time.Since(own.at) < avoidAfterHandover }
	return recent(h.own.Load()) || recent(h.failed.Load())
}

// noteFailure records that this node made no progress as the leader of a term.
func (h *handovers) noteFailure(term uint64) {
	streak := 1
	if last := h.failed.Load(); last != nil {
		if streak = last.streak; last.term != term {
			streak = health.NextStreak(streak, time.Since(last.at))
		}
	}
	h.failed.Store(&ownHandover{time.Now(), streak, term})
}

// pause returns how much longer this node should not be handed the leadership. The pause belongs to the node and not
// to the cluster: a fault that follows the leader runs out of targets, but a successor that fails is replaced at once.
func (h *handovers) pause() time.Duration {
	if last := h.failed.Load(); last != nil {
		return max(health.Pause(last.streak)-time.Since(last.at), 0)
	}
	return 0
}

// watchOwnSpeed runs for one term of this node's leadership.
func (h *handovers) watchOwnSpeed(ctx context.Context) {
	n := h.n
	policy, usage, longestWait := health.NewPolicy(n.cfg.NodeID), health.NewUsage(n.cpu()), h.watchWaits()
	var m *measurement // nil unless the voters are measuring
	for {
		due := time.Now().Add(health.Jitter(health.Window))
		if !sleep.For(ctx, time.Until(due)) {
			return
		}
		now := time.Now()
		suspect := policy.Suspect(now, longestWait(now.Sub(due)), usage.Cores()/float64(runtime.NumCPU()))
		if m == nil {
			if suspect && n.voters() > 2 { // of two voters, both are in every quorum
				m = n.health.start(ctx, pingRequest{Measure: true})
			}
			continue
		}
		round := n.health.round(m)
		decision := policy.Judge(now, round)
		n.log.Debug("measured the voters", "reports", round.Reports, "cleared", decision.Cleared)
		if decision == (health.Decision{}) {
			continue
		}
		m.stop()
		if plan := decision.Handover; plan != nil {
			h.toFaster(plan, m.voters[plan.To.Node])
		}
		m = nil
	}
}

// watchWaits returns a function to call once per window, with the lateness of that call. It reports how long
// commits may have had to wait: for this process, its disk, or the quorum's followers.
func (h *handovers) watchWaits() func(late time.Duration) time.Duration {
	n := h.n
	before, own, peers := n.FsyncLatency().Log, health.Delays{}, map[raft.ServerID]health.Delays{}
	return func(late time.Duration) time.Duration {
		after := n.FsyncLatency().Log
		fsync := time.Duration((after.Sum() - before.Sum()) * float64(time.Second) / float64(max(after.Count()-before.Count(), 1)))
		before = after
		rpcs := []time.Duration{0} // the leader's own copy
		for _, s := range n.servers() {
			if s.Suffrage == raft.Voter && s.ID != n.id.Self.ID() {
				delays := peers[s.ID]
				rpcs = append(rpcs, delays.Add(n.transport.TakeSlowestRPC(s.ID)))
				peers[s.ID] = delays
			}
		}
		slices.Sort(rpcs)
		return max(own.Add(max(late, fsync)), rpcs[len(rpcs)/2])
	}
}

// toFaster carries out the policy's decision.
func (h *handovers) toFaster(plan *health.Handover, to raft.Server) {
	n := h.n
	term := n.term()
	short := func(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }
	text := fmt.Sprintf("%s was slow in term %d and handed over to %s: a commit took %v (fsync %v, round trip %v) instead of %v",
		plan.From.Node, term, plan.To.Node, short(plan.From.Commit), short(plan.From.Fsync), short(plan.From.RoundTrip), short(plan.To.Commit))
	h.handOver(to, term, text, func() (err error) {
		h.own.Store(&ownHandover{time.Now(), plan.Streak, term})
		n.log.Warn("this leader is slow, handing over", "to", plan.To.Node,
			"commit", short(plan.From.Commit), "fsync", short(plan.From.Fsync), "round_trip", short(plan.From.RoundTrip),
			"to_commit", short(plan.To.Commit), "to_fsync", short(plan.To.Fsync), "to_round_trip", short(plan.To.RoundTrip), "in_a_row", plan.Streak)
		for i := 0; i < handoverAttempts && !n.deposed(term); i++ {
			err = n.transfers.attemptWithin(n.ctx, to, term, 3*n.cfg.ElectionTimeout+2*plan.From.Commit)
		}
		return err
	})
}

// handOver runs transfer, unless another is in progress or the term is over. If it succeeds, all voters show text.
func (h *handovers) handOver(to raft.Server, term uint64, text string, transfer func() error) {
	n := h.n
	select {
	case n.transfers.running <- struct{}{}:
		defer func() { <-n.transfers.running }()
	default:
		return
	}
	if n.deposed(term) {
		return
	}
	if err := transfer(); !n.deposed(term) {
		n.log.Warn("failed to hand over", "to", nodeID(to.ID), "error", err)
		return
	}
	h.count.Add(1)
	h.latest.Store(&text)
	for _, l := range n.mesh.snapshot() {
		n.spawn(func() { h.announce(l.Server, text) })
	}
	n.transfers.awaitSuccessor(n.ctx, to)
}

// announce tells another voter, so that the event is shown whichever node an operator asks.
func (h *handovers) announce(to raft.Server, text string) {
	name, peer, err := serverPeer(to)
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(h.n.ctx)
	defer cancel()
	pinger := h.n.stream.NewPinger(ctx, name, peer.Addr)
	for range handoverAttempts {
		if pinger.Ping(pingRequest{Handover: text}, &pingResponse{}) == nil {
			return
		}
	}
}
