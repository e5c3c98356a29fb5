package rotation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// noticeTime is how long an operator has at least to react to a warning that jobs are at risk.
const noticeTime = 5 * time.Second

// Config describes a rotation.
type Config struct {
	Admin    *adminclient.Client
	Patience time.Duration // for the cluster to become safe for each transfer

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
	for i, voter := range res.Voters {
		t := &turn{rotation: r, voter: voter, watched: map[*renewals.Grant]bool{}}
		err = t.run(ctx)
		if i == 0 && errors.Is(err, adminclient.ErrForbidden) {
			return nil, err
		}
		if err != nil {
			err = fmt.Errorf("%s could not be tested: %w", voter.Node, err)
			break
		}

		r.Progress(voter.String())
		if voter.Outcome == Failed {
			break
		}
	}

	// Even if a failover has become unsafe: the reason may be the voter that leads now.
	leader, stuck := r.mover.retreat(ctx, nil)
	res.Leader = leader
	return res, errors.Join(err, stuck)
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

	r.sample = &renewals.Sample{Admin: r.Admin}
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
		r.Progress(fmt.Sprintf("watching %s for about %v, to see which are renewed", countGrants(count), unknown.Expected()))
	}

	noticed := time.Now()
	warnOfRisk := func(jobs string) {
		r.warn("a voter that fails may stop jobs " + jobs + "; press Ctrl-C to spare them")
		noticed = time.Now().Add(noticeTime)
	}
	if r.sample.Partial {
		warnOfRisk("that are not watched, because the cluster has too many grants")
	}
	short := slices.DeleteFunc(unknown.Pending(), func(g *renewals.Grant) bool { return g.Lease >= client.DefaultLease })
	if len(short) > 0 {
		warnOfRisk(fmt.Sprintf("with a lease below %v, such as %s", client.DefaultLease, renewals.Describe(short)))
	}

	err := unknown.Await(ctx, renewals.MaxInterval)
	for err == nil && time.Now().Before(noticed) {
		err = r.sample.Next(ctx, maxBlindTime)
	}
	return err
}

func (r *rotation) warn(text string) {
	r.Warn(warnings.Warning{Level: warnings.Ordinary, Text: text})
}

// countGrants does without package cli, which would add the command's dependencies to the public package drill.
func countGrants(n int) string {
	if n == 1 {
		return "1 grant"
	}
	return fmt.Sprint(n, " grants")
}
