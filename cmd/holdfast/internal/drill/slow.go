package drill

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

const (
	// starvePause is how long a starved node is stopped at a time. It then runs for as long as the stop command
	// takes, which is about 10 ms for a local one.
	starvePause = 90 * time.Millisecond
	// rateWindow is the time over which the callers' rate is measured.
	rateWindow = 300 * time.Millisecond
)

// slowLeader starves the leader until another node leads and the callers have half their earlier rate. It then
// restarts the node, which would otherwise make the next round's handover back off.
func slowLeader(ctx context.Context, r *round) error {
	at, err := r.prepare(ctx)
	if err != nil {
		return err
	}
	if err := r.starveLeader(ctx, at); err != nil {
		return err
	}
	return r.restart(ctx, at)
}

// starveLeader starves a node until the cluster has recovered or Limits.Recovery is over, and records which came first.
func (r *round) starveLeader(ctx context.Context, at int) error {
	over := r.during("starved", r.nodes[at].Name, true)
	defer over()

	usual := r.recentGrants()
	began := time.Now()
	limit := time.Duration(r.limits.Recovery)

	limited, cancel := context.WithTimeout(ctx, limit)
	starved := make(chan error, 1)
	go func() {
		defer cancel()
		starved <- r.starve(limited, at)
	}()

	// The starved node may still claim to lead, so only the others count.
	_, slow := r.until(limited, limit, "another leader", func(seen []observation) bool {
		others := slices.Concat(seen[:at], seen[at+1:])
		return anyLeads(others)
	})
	for slow == nil && r.recentGrants() < usual/2 {
		sleep.For(limited, rateWindow/3)
		slow = limited.Err()
	}

	r.recovery = Millis(time.Since(began))
	cancel()
	if err := <-starved; err != nil {
		return err
	}

	// A probe cannot tell a short pause from a slow network, so the last pause lasts until the drill has seen it.
	if err := r.inject(ctx, faultPause, at); err != nil {
		return err
	}
	r.stayedSlow = slow != nil
	return r.restore(ctx, faultPause)
}

// starve stops and resumes a node until ctx ends.
func (r *round) starve(ctx context.Context, at int) error {
	for ctx.Err() == nil {
		if err := r.runCommand(ctx, faultPause, at); err != nil {
			return err
		}

		sleep.For(ctx, starvePause)
		if err := r.cfg.execute(ctx, faultPause.revert, at); err != nil {
			return err
		}
	}
	return nil
}

// recentGrants counts the grants to callers in the last rateWindow.
func (r *round) recentGrants() (count int) {
	h, _ := r.rec.Since(r.firstOp)
	from := r.rec.Now() - rateWindow
	for i := range h.Ops {
		op := &h.Ops[i]
		if isCaller(op) && op.Result == verify.Acquired && op.Return >= from {
			count++
		}
	}
	return count
}
