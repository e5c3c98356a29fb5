package rotation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// noticeTime is how long an operator has at least to react to a warning that jobs are at risk.
const noticeTime = 5 * time.Second

// Config describes a rotation.
type Config struct {
	Admin    *adminclient.Client
	Patience time.Duration    // for the cluster to become safe for each transfer
	Sample   *renewals.Sample // if not nil, it keeps what is learned about the grants

	Progress func(line string)
	Warn     func(warnings.Warning)
}

// rotation is the state that the voters' turns share.
type rotation struct {
	Config
	sample *renewals.Sample
	mover  *mover
}

// Run tests the voters until one fails, and then returns the leadership to the first leader unless that has failed or
// handed over. An error means that it could not finish. The result is nil if it has not moved the leadership.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	r := &rotation{Config: cfg}
	voters, err := r.prepare(ctx)
	if err != nil {
		return nil, err
	}

	res := newResult(voters, r.sample.Leader)
	r.mover = &mover{admin: r.Admin, voters: res.Voters}
	r.excludeUnfit(ctx, res.Voters, voters)
	err = r.takeTurns(ctx, res)

	// Even if a failover has become unsafe: the reason may be the voter that leads now.
	leader, stuck := r.mover.retreat(ctx, nil)
	if !r.mover.mayMove && errors.Is(stuck, adminclient.ErrForbidden) {
		return nil, errors.Unwrap(stuck)
	}
	res.Leader = leader
	return res, errors.Join(err, stuck)
}

// takeTurns tests the voters until one fails.
func (r *rotation) takeTurns(ctx context.Context, res *Result) error {
	for _, voter := range res.Voters {
		if voter.unfit {
			r.Progress(voter.String())
		}
	}

	for _, voter := range res.Voters {
		if voter.unfit || res.Failure() != nil {
			continue
		}
		if err := newTurn(r, voter).run(ctx); err != nil {
			return fmt.Errorf("%s could not be tested: %w", voter.Node, err)
		}
		r.Progress(voter.String())
	}
	return nil
}

// prepare does all that precedes the first transfer, and returns the statuses of the voters.
func (r *rotation) prepare(ctx context.Context) (voters []adminclient.NodeStatus, err error) {
	r.Admin, err = r.Admin.ForChanges(ctx)
	if err != nil {
		return nil, err
	}

	voters, found, err := r.awaitSafe(ctx)
	for _, w := range found {
		r.Warn(w)
	}
	if err != nil {
		return nil, err
	}

	r.sample = cmp.Or(r.Sample, new(renewals.Sample))
	r.sample.Admin = r.Admin
	return voters, r.learn(ctx)
}

// awaitSafe waits until a failover is safe, and returns the statuses and warnings of its last check.
func (r *rotation) awaitSafe(ctx context.Context) (voters []adminclient.NodeStatus, found []warnings.Warning, err error) {
	end := time.Now().Add(r.Patience)
	for {
		if err := CheckNoDrill(ctx, r.Admin); err != nil {
			return nil, nil, err
		}

		voters, err = r.Admin.VoterStatuses(ctx, warnings.Timeout)
		if err == nil {
			found, err = warnings.CheckFailover(ctx, r.Admin, voters)
		}
		if err == nil {
			return voters, found, nil
		}
		if time.Now().After(end) || !sleep.For(ctx, time.Second) {
			return nil, found, adminclient.Errorf(adminclient.ErrUnavailable, "a failover is not safe: %v", err)
		}
	}
}

// learn finds the grants that renew.
func (r *rotation) learn(ctx context.Context) error {
	if err := r.sample.Read(ctx, maxBlindTime); err != nil {
		return err
	}

	unknown := r.sample.Unknown()
	if count := len(unknown.Pending()); count > 0 {
		r.Progress(fmt.Sprintf("watching %s for about %v, to see which are renewed", plural.Count(count, "grant"), unknown.Expected()))
	}

	noticed := time.Now()
	warnOfRisk := func(jobs string) {
		r.warn("a voter that fails may stop jobs " + jobs)
		r.Progress("press Ctrl-C to spare them")
		noticed = time.Now().Add(noticeTime)
	}
	if r.sample.Partial {
		warnOfRisk("that are not watched, because the cluster has too many grants")
	}
	short := renewals.Select(unknown.Pending(), func(g *renewals.Grant) bool { return g.Lease < client.DefaultLease })
	if len(short) > 0 {
		warnOfRisk(fmt.Sprintf("with a lease below %v, such as %s", client.DefaultLease, renewals.Describe(short)))
	}

	if err := r.sample.Learn(ctx, renewals.MaxInterval); err != nil {
		return err
	}
	if r.sample.HasSilentClients() {
		return r.learnSilentClients(ctx) // this outlasts noticeTime
	}
	return r.sample.Observe(ctx, time.Until(noticed))
}

// learnSilentClients follows the discovery of one such client, because each that stays unknown costs a retreat.
func (r *rotation) learnSilentClients(ctx context.Context) error {
	r.Progress(fmt.Sprintf("watching for %v more, because some clients renew late or never", client.DefaultLease))
	return r.sample.Observe(ctx, client.DefaultLease)
}

func (r *rotation) warn(text string) {
	r.Warn(warnings.Warning{Level: warnings.Ordinary, Text: text})
}
