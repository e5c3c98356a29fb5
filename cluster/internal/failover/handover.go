package failover

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Handovers carries out the verdicts of a [ProgressWatch] and a [SpeedWatch], and remembers them beyond the term. It is
// safe for concurrent use.
type Handovers struct {
	env       *Env
	transfers *Transfers

	progressPause atomic.Pointer[pause] // nil before the first ForProgress
	speedPause    atomic.Pointer[pause] // nil before the first ForSpeed

	count       atomic.Uint64
	countedTerm atomic.Uint64
	latest      atomic.Pointer[string]
}

// A pause is the state of the pause rule: a node that has handed over is avoided as a successor for a while.
type pause struct {
	began  time.Time
	streak int // of handovers in quick succession, each of which doubles the pause
}

// left returns what remains of the pause, which may be nil.
func (p *pause) left() time.Duration {
	if p == nil {
		return 0
	}
	return max(health.Pause(p.streak)-time.Since(p.began), 0)
}

// next returns a pause that begins now and follows p, which may be nil.
func (p *pause) next() *pause {
	if p == nil {
		return &pause{began: time.Now(), streak: 1}
	}
	return &pause{began: time.Now(), streak: health.NextStreak(p.streak, time.Since(p.began))}
}

// NewHandovers returns the Handovers of a node.
func NewHandovers(env *Env, transfers *Transfers) *Handovers {
	return &Handovers{env: env, transfers: transfers}
}

// ForProgress replaces this node as a leader that serves no client.
func (h *Handovers) ForProgress(ctx context.Context, term uint64, v *ProgressVerdict) {
	h.progressPause.Store(h.progressPause.Load().next())
	h.env.Log.Warn("this leader makes no progress, handing over", "to", v.to.Node, "reason", "it "+v.reason)
	tr := transfer{term: term, to: v.to.Server, stuck: v.stuck}
	if !v.stuck {
		tr.drain = h.transfers.drainTime()
	}
	h.handOver(ctx, tr, v.reason, "")
}

// ForSpeed replaces this node as a slow leader.
func (h *Handovers) ForSpeed(ctx context.Context, term uint64, v *SpeedVerdict) {
	h.speedPause.Store(&pause{began: time.Now(), streak: v.evidence.Streak})
	from := rounded(v.evidence.From)
	to := rounded(v.evidence.To)
	h.env.Log.Warn("this leader is slow, handing over", "to", to.Node,
		"commit", from.Commit, "fsync", from.Fsync, "round_trip", from.RoundTrip,
		"to_commit", to.Commit, "to_fsync", to.Fsync, "to_round_trip", to.RoundTrip,
		"in_a_row", v.evidence.Streak)
	details := fmt.Sprintf(": a commit took %v (fsync %v, round trip %v) instead of %v",
		from.Commit, from.Fsync, from.RoundTrip, to.Commit)
	drain := 3*h.env.ElectionTimeout + 2*v.evidence.From.Commit // allows for the packet loss that may be the cause
	h.handOver(ctx, transfer{term: term, to: v.to, drain: drain}, "was slow", details)
}

// rounded returns an estimate as messages show it.
func rounded(e health.Estimate) health.Estimate {
	const precision = 10 * time.Microsecond
	e.Commit = e.Commit.Round(precision)
	e.Fsync = e.Fsync.Round(precision)
	e.RoundTrip = e.RoundTrip.Round(precision)
	return e
}

// handOver steps down, and has all voters show the event. reason completes a sentence about this node.
func (h *Handovers) handOver(ctx context.Context, tr transfer, reason, details string) {
	transferred := h.transfers.stepDown(ctx, tr)
	previous := h.countedTerm.Swap(tr.term)
	if previous == tr.term { // both watches have reached a verdict at once
		return
	}
	action := "stepped down"
	if transferred {
		action = "handed over to " + serverid.NodeOf(tr.to.ID)
	}
	// Released commands parse this text. See TestEventTextsThatCommandsParse.
	text := fmt.Sprintf("%s %s in term %d and %s%s", h.env.Self.Node, reason, tr.term, action, details)
	h.count.Add(1)
	h.SetLatest(text)
	h.env.Peers.Announce(text)
	h.transfers.successors.awaitTakeover(ctx)
}

// Pause returns how much longer this node should not be handed the leadership, having made no progress with it. The
// pause belongs to the node and not to the cluster: a fault that follows the leader runs out of targets, but a
// successor that fails is replaced at once.
func (h *Handovers) Pause() time.Duration { return h.progressPause.Load().left() }

// IsLastChoice reports whether transfers, and elections after a crash, should prefer another voter to this node. fsync
// is its latest.
func (h *Handovers) IsLastChoice(fsync time.Duration) bool {
	return fsync > slowFsync || h.Pause() > 0 || h.speedPause.Load().left() > 0
}

// AddPauses completes this node's report for the leader's [SpeedWatch].
func (h *Handovers) AddPauses(r *health.Report) {
	if h.Pause() > 0 {
		r.UpToDate = false // which rules it out as a successor
	}
	if p := h.speedPause.Load(); p != nil { // the whole cluster keeps this pause, so the leader must learn of it
		r.Streak = p.streak
		r.Since = time.Since(p.began)
	}
}

// Count returns the number of handovers from this node.
func (h *Handovers) Count() uint64 { return h.count.Load() }

// Latest describes the last handover from any node, or returns "" if none is known.
func (h *Handovers) Latest() string {
	if text := h.latest.Load(); text != nil {
		return *text
	}
	return ""
}

// SetLatest records the description of a handover, such as one that a peer has announced.
func (h *Handovers) SetLatest(text string) { h.latest.Store(&text) }
