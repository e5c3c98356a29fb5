package drill

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// productionFailover is how long a production drill waits for a leader before it reverts the fault. A job with the
// default lease is stopped after 6.5 s without service at the earliest, which leaves time for the node to return.
const productionFailover = 2 * time.Second

// failoverLimit returns how long the cluster may have no leader while one node has a fault.
func (r *runner) failoverLimit() time.Duration {
	if r.cfg.Production {
		return min(productionFailover+r.cfg.Allow, r.timeout)
	}
	return r.timeout
}

// warnOfLongFailover warns if --allow leaves a node too little time to return before jobs stop.
func (r *runner) warnOfLongFailover() {
	if r.cfg.Production && r.failoverLimit() > 2*productionFailover {
		r.cfg.printf("warning: a failover that fails is reverted only after %v, which can stop jobs with the default lease; "+
			"to protect them, press Ctrl-C and lower --allow to %v or less", r.failoverLimit(), productionFailover)
	}
}

// awaitSafeFailover waits, in production, until the cluster can lose a node.
func (r *runner) awaitSafeFailover(ctx context.Context) error {
	if !r.cfg.Production {
		return nil
	}

	limit := 2 * r.timeout // by default, that outlasts the --ready-delay of a minute that large fleets use
	deadline := time.Now().Add(limit)
	for attempt := 0; ; attempt++ {
		err := r.cfg.Inspector.CheckFailover(ctx, r.clusterID)
		switch {
		case err == nil || ctx.Err() != nil:
			return ctx.Err()
		case time.Now().After(deadline):
			return &unhealthyError{"a failover is not safe: " + err.Error()}
		case attempt == 1: // a node that has just restarted often fails the first attempt
			r.cfg.printf("  waiting up to %v until a failover is safe: %v", limit, err)
		}
		sleep.For(ctx, settleTime)
	}
}
