package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
)

// handovers carries out the decisions of health.Policy and progressWatch, and remembers them.
type handovers struct {
	cfg       *Config
	log       *slog.Logger
	transfers *transfers
	announce  func(text string) // to the other voters

	count   atomic.Uint64               // from this node
	counted atomic.Uint64               // the term of the last one
	own     atomic.Pointer[ownHandover] // the last one that this node made because it was slow
	failed  atomic.Pointer[ownHandover] // the same, because it made no progress
	latest  atomic.Pointer[string]      // describes the last one of any node
}

type ownHandover struct {
	at     time.Time
	streak int
}

// pauseLeft returns what remains of the pause after a handover, which may be nil.
func (o *ownHandover) pauseLeft() time.Duration {
	if o == nil {
		return 0
	}
	return max(health.Pause(o.streak)-time.Since(o.at), 0)
}

// pause returns how much longer this node should not be handed the leadership. The pause belongs to the node and not
// to the cluster: a fault that follows the leader runs out of targets, but a successor that fails is replaced at once.
func (h *handovers) pause() time.Duration { return h.failed.Load().pauseLeft() }

// pausing reports whether the pause after any handover by this node still lasts.
func (h *handovers) pausing() bool { return h.pause() > 0 || h.own.Load().pauseLeft() > 0 }

// forProgress replaces this node as a leader that serves no client.
func (h *handovers) forProgress(ctx context.Context, term uint64, v *verdict) {
	streak := 1
	if last := h.failed.Load(); last != nil {
		streak = health.NextStreak(last.streak, time.Since(last.at))
	}
	h.failed.Store(&ownHandover{time.Now(), streak})
	h.log.Warn("this leader makes no progress, handing over", "to", v.to.node, "reason", "it "+v.reason)
	var drain time.Duration
	if v.commits {
		drain = h.transfers.drainTime()
	}
	h.handOver(ctx, term, v.to.Server, drain, v.reason, "")
}

// forSpeed replaces this node as a slow leader.
func (h *handovers) forSpeed(ctx context.Context, term uint64, plan *health.Handover, to raft.Server) {
	h.own.Store(&ownHandover{time.Now(), plan.Streak})
	short := func(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }
	h.log.Warn("this leader is slow, handing over", "to", plan.To.Node,
		"commit", short(plan.From.Commit), "fsync", short(plan.From.Fsync), "round_trip", short(plan.From.RoundTrip),
		"to_commit", short(plan.To.Commit), "to_fsync", short(plan.To.Fsync), "to_round_trip", short(plan.To.RoundTrip),
		"in_a_row", plan.Streak)
	evidence := fmt.Sprintf(": a commit took %v (fsync %v, round trip %v) instead of %v",
		short(plan.From.Commit), short(plan.From.Fsync), short(plan.From.RoundTrip), short(plan.To.Commit))
	drain := 3*h.cfg.ElectionTimeout + 2*plan.From.Commit // allows for the packet loss that may be the cause
	h.handOver(ctx, term, to, drain, "was slow", evidence)
}

// handOver steps down, and has all voters show the event. reason completes a sentence about this node.
func (h *handovers) handOver(ctx context.Context, term uint64, to raft.Server, drain time.Duration, reason, evidence string) {
	action := "stepped down"
	if h.transfers.stepDown(ctx, term, to, drain) {
		action = "handed over to " + nodeID(to.ID)
	}
	if h.counted.Swap(term) == term { // both rules have applied at once
		return
	}
	text := fmt.Sprintf("%s %s in term %d and %s%s", h.cfg.NodeID, reason, term, action, evidence)
	h.count.Add(1)
	h.latest.Store(&text)
	h.announce(text)
	h.transfers.awaitSuccessor(ctx)
}
