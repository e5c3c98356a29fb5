package rotation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/warnings"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// noticeTime is how long an operator has at least to react to a warning of short leases.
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
		t := &turn{rotation: r, voter: voter}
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
		r.Progress(fmt.Sprintf("watching %s for about %v, to see which are renewed", cli.Count(count, "grant"), unknown.Expected()))
	}
	if r.sample.Partial {
		r.warnf(warnings.Note, "the cluster has too many grants to watch them all, so some clients may not be tested")
	}

	noticed := time.Now()
	short := slices.DeleteFunc(unknown.Pending(), func(g *renewals.Grant) bool { return g.Lease >= client.DefaultLease })
	if len(short) > 0 {
		r.warnf(warnings.Ordinary, "a voter that fails may stop jobs with a lease below %v, such as %s; press Ctrl-C to spare them",
			client.DefaultLease, describe(short))
		noticed = noticed.Add(noticeTime)
	}

	err := unknown.Await(ctx, renewals.MaxInterval)
	for err == nil && time.Now().Before(noticed) {
		err = r.sample.Next(ctx, maxBlindTime)
	}
	return err
}

func (r *rotation) warnf(level warnings.Level, format string, args ...any) {
	r.Warn(warnings.Warning{Level: level, Text: fmt.Sprintf(format, args...)})
}

// describe names the first of some grants, and counts the rest.
func describe(grants []*renewals.Grant) string {
	if len(grants) == 1 {
		return grants[0].String()
	}
	return fmt.Sprintf("%v and %d more", grants[0], len(grants)-1)
}
