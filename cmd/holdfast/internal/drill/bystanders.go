package drill

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// renewalHorizon covers every lease of up to a minute. A grant whose renewal is further away has missed none, and to wait
// for it before each fault would make a drill last up to an hour.
const renewalHorizon = 21 * time.Second

// bystanders watches the cluster's other clients during a drill.
type bystanders struct {
	cfg       *Config
	clusterID string
	since     time.Time
	sample    renewals.Sample // the test of the voters starts it
	faulted   bool            // the wait before the first fault is over
	expired   int             // the highest count so far
}

// held returns the number of grants that other clients are known to hold.
func (b *bystanders) held(ctx context.Context) int {
	if b.cfg.Inspector == nil {
		return 0
	}
	count, _ := b.cfg.Inspector.OtherGrants(ctx, b.clusterID, keyPrefix) // an ordinary drill needs no admin port
	return count
}

// awaitRecovery keeps the faults of a production drill from adding up, and ends it once too many grants have expired.
func (b *bystanders) awaitRecovery(ctx context.Context) error {
	if err := b.awaitRenewals(ctx); err != nil && ctx.Err() == nil {
		b.cfg.printf("  warning: cannot wait for other clients' renewals: %v", err)
	}
	if b.cfg.MaxExpired == nil {
		return nil
	}

	expired, _ := b.cfg.Inspector.OtherExpiries(ctx, keyPrefix, b.since) // a lower bound is enough to stop
	b.expired = max(b.expired, expired)
	if expired > *b.cfg.MaxExpired {
		return &expiredError{expired, *b.cfg.MaxExpired}
	}
	return nil
}

// awaitRenewals waits until the sampled grants have renewed or ended.
func (b *bystanders) awaitRenewals(ctx context.Context) error {
	if !b.cfg.Production {
		return nil
	}

	first := !b.faulted
	b.faulted = true
	learned := b.sample.Leader != ""
	b.sample.Admin = b.cfg.Inspector.Admin
	b.sample.ExcuseAll() // for the last fault
	if err := b.sample.Read(ctx, b.cfg.Patience); err != nil {
		return err
	}

	switch {
	case !learned:
		return b.sample.Learn(ctx, renewalHorizon)
	case first:
		return nil
	}

	due := b.sample.Due(renewalHorizon)
	if err := due.Await(ctx, due.Expected()+renewals.MaxDelay+time.Second); err != nil {
		return err
	}
	overdue := renewals.Select(due.Overdue(), (*renewals.Grant).Steady)
	if len(overdue) > 0 {
		b.cfg.printf("  warning: while %s leads, a renewal is overdue: %s", b.sample.Leader, renewals.Describe(overdue))
	}
	return due.Await(ctx, renewals.MaxInterval)
}

// countExpiries reads the cluster's history at the end of a drill.
func (b *bystanders) countExpiries(ctx context.Context, heldBefore int) *otherClients {
	if b.held(ctx) > 0 {
		b.cfg.printf("waiting at least %v, in which a grant with the default lease expires if its holder has lost the cluster", client.DefaultLease)
		end := time.Now().Add(client.DefaultLease)
		if b.faulted {
			_ = b.awaitRenewals(ctx) // for longer leases; an outage shows in the history's error
		}
		sleep.For(ctx, time.Until(end))
	}

	others := &otherClients{Held: heldBefore}
	expired, err := b.cfg.Inspector.OtherExpiries(context.WithoutCancel(ctx), keyPrefix, b.since)
	expired = max(expired, b.expired)
	switch {
	case err != nil:
		others.Incomplete = err.Error()
	case ctx.Err() != nil:
		others.Incomplete = "the drill was interrupted, and more may expire within a lease"
	}

	// With an error the count is a lower bound, and a lower bound of 0 says nothing.
	if err == nil || expired > 0 {
		others.Expired = &expired
	}
	return others
}

// expiredError reports that Config.MaxExpired is exceeded.
type expiredError struct{ expired, limit int }

func (e *expiredError) Error() string {
	return fmt.Sprintf("%s of other clients expired, and --max-expired is %d", plural.Count(e.expired, "grant"), e.limit)
}

// otherClients says how the cluster's other clients fared in a production drill.
type otherClients struct {
	Held       int    `json:"held_before"`
	Expired    *int   `json:"expired"`              // nil if unknown
	Incomplete string `json:"incomplete,omitempty"` // why more may have expired
}

// check applies Config.MaxExpired.
func (o *otherClients) check(limit *int) []verify.Violation {
	switch {
	case limit == nil:
	case o.Expired != nil && *o.Expired > *limit:
		return []verify.Violation{{Check: checkExpired, Text: (&expiredError{*o.Expired, *limit}).Error()}}
	case o.Incomplete != "":
		return []verify.Violation{{Check: checkFinished, Text: "--max-expired cannot be checked: " + o.Incomplete}}
	}
	return nil
}

// Headline returns what stands beside the verdict, or "" if no grant is known to have expired.
func (o *otherClients) Headline() string {
	if o.Expired == nil || *o.Expired == 0 {
		return ""
	}
	return plural.Count(*o.Expired, "grant") + " of other clients expired"
}

func (o *otherClients) String() string {
	held := "other clients held " + plural.Count(o.Held, "grant") + " before the drill"
	switch {
	case o.Expired == nil:
		return fmt.Sprintf("%s; how many expired during it is unknown: %s", held, o.Incomplete)
	case o.Incomplete != "":
		return fmt.Sprintf("%s; at least %d expired during it: %s", held, *o.Expired, o.Incomplete)
	case *o.Expired > 0:
		return fmt.Sprintf("%s; %d expired during it: see holdfast history --ended expired", held, *o.Expired)
	}
	return held + "; 0 expired during it"
}
