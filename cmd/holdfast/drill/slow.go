package drill

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/verify"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	// starvePause is how long a starved node is stopped at a time. It then runs for as long as the stop command
	// takes, which is about 10 ms on this machine.
	starvePause = 90 * time.Millisecond
	// rateWindow is the time over which the callers' rate is measured.
	rateWindow = 300 * time.Millisecond
)

// slowLeader starves the leader until another node leads and the callers have half their earlier rate. It then
// restarts the node, which would otherwise make the next round's handover back off.
func slowLeader(ctx context.Context, r *round) error {
	at, err := r.leader(ctx, -1)
	if err != nil {
		return err
	}
	over, healthy, began := r.during("starved", r.nodes[at].Name, true), r.recentGrants(), time.Now()
	limited, cancel := context.WithTimeout(ctx, time.Duration(r.limits.Recovery))
	starved := make(chan error, 1)
	go func() {
		defer cancel()
		starved <- r.starve(limited, at)
	}()
	_, err = r.leader(limited, at)
	for err == nil && r.recentGrants() < healthy/2 {
		sleep.For(limited, rateWindow/3)
		err = limited.Err()
	}
	r.recovery, r.stayedSlow = Millis(time.Since(began)), err != nil
	cancel()
	err = errors.Join(<-starved, ctx.Err())
	if over(); err != nil {
		return err
	}
	return r.restart(ctx, at)
}

// starve stops and resumes a node until ctx ends, and leaves it running.
func (r *round) starve(ctx context.Context, at int) error {
	whole := context.WithoutCancel(ctx) // an interrupted command could stop the node after the last resume
	for ctx.Err() == nil {
		err := r.signal(whole, at, sigStop)
		if err == nil {
			sleep.For(ctx, starvePause)
		}
		if err := errors.Join(err, r.signal(whole, at, sigCont)); err != nil {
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
		if op := &h.Ops[i]; isCaller(op) && op.Result == verify.Acquired && op.Return >= from {
			count++
		}
	}
	return count
}
