package drill

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Inspector tells a drill what the client ports do not show. Grants on keys with the prefix own are the drill's.
// clusterID is what the client ports tell, and is empty if they speak only protocol version 1.
type Inspector interface {
	// CheckFailover returns nil if the cluster can lose any one node now.
	CheckFailover(ctx context.Context, clusterID string) error
	// OtherGrants counts the grants that other clients hold.
	OtherGrants(ctx context.Context, clusterID, own string) (int, error)
	// OtherExpiries counts other clients' grants that have expired. With an error, the count is a lower bound.
	OtherExpiries(ctx context.Context, own string, since time.Time) (int, error)
}

// productionAdmin returns the client of the admin API, or nil outside production. Only the command's Inspector has one.
func (c *Config) productionAdmin() *adminclient.Client {
	inspector, ok := c.Inspector.(interface{ AdminClient() *adminclient.Client })
	if !ok || !c.Production {
		return nil
	}
	return inspector.AdminClient()
}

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
