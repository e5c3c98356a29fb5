package rotation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
)

const (
	// maxBlindTime is how long a voter may lead while its locks cannot be read.
	maxBlindTime = 2 * time.Second
	// resumeTime is how long an overdue grant has to renew after the retreat. A default lease has expired by then.
	resumeTime = 9 * time.Second

	// A turn is given up after maxMishaps attempts that have ended for an unknown reason, or maxAttempts in all.
	maxMishaps  = 2
	maxAttempts = 10
	// After maxDoubts retreats for live holders that prove nothing, the voter is left untested.
	maxDoubts = 2
	// New grants are watched too in the first openAttempts. After those each attempt has fewer grants, so that a turn
	// ends even where jobs crash all the time, or locks are left to expire.
	openAttempts = 4
)

// errLate ends an attempt in which a grant is overdue, or its lease is nearly over.
var errLate = errors.New("a renewal is late")

// turn tests one voter. That takes several attempts if jobs crash meanwhile.
type turn struct {
	*rotation
	voter *Voter

	attempt     int
	doubts      int
	watched     map[*renewals.Grant]bool // in any attempt
	finished    map[*renewals.Grant]bool // they have followed, or were dropped
	late        []*renewals.Grant        // they have ended the last attempt
	overdue     []*renewals.Grant        // those of late that missed their schedule; the leases of the others were nearly over
	lateBefore  []*renewals.Grant        // see proof
	aliveBefore []*renewals.Grant        // see proofByPrograms
}

func newTurn(r *rotation, voter *Voter) *turn {
	return &turn{rotation: r, voter: voter, watched: map[*renewals.Grant]bool{}, finished: map[*renewals.Grant]bool{}}
}

// run sets the voter's outcome or the reason why it has none, or returns an error.
func (t *turn) run(ctx context.Context) error {
	mishaps := 0
	for t.attempt = range maxAttempts {
		before, err := t.prepareAttempt(ctx)
		if err != nil {
			return err
		}
		if t.attempt == openAttempts {
			t.addWarning(fmt.Sprintf("so many renewals were overdue that jobs which start from now on are not watched under %s", t.voter.Node))
		}

		cause := t.lead(ctx, before)
		if cause == nil {
			return t.leave(ctx)
		}
		if errors.Is(cause, adminclient.ErrForbidden) {
			return cause
		}
		if _, err := t.mover.retreat(ctx, t.voter); err != nil {
			return errors.Join(cause, err)
		}

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(cause, errLate):
			err = t.judgeLate(ctx)
		case !t.judgeHandover(ctx, before.Term):
			mishaps++
			if mishaps == maxMishaps {
				return cause
			}
			t.Progress(fmt.Sprintf("trying %s again: %v", t.voter.Node, cause))
		}
		if err != nil || t.voter.Reason != "" {
			return err
		}
	}
	return errors.New(`one renewal after another is overdue, as when jobs keep crashing: see "holdfast history --ended expired"`)
}

// leave takes the leadership from a voter that some holders may not reach, because nothing guards them between turns.
func (t *turn) leave(ctx context.Context) error {
	if t.voter.Unknown == 0 {
		return nil
	}
	_, err := t.mover.retreat(ctx, nil)
	return err
}

// prepareAttempt waits until a transfer is safe, reads the sample, and returns the voter's status.
func (t *turn) prepareAttempt(ctx context.Context) (before adminclient.NodeStatus, err error) {
	voters, _, err := t.awaitSafe(ctx)
	if err != nil {
		return before, err
	}

	before = statusOf(voters, t.voter.Node)
	if !before.Responded() {
		return before, errors.New("it is no longer a voter")
	}
	return before, t.sample.Read(ctx, maxBlindTime)
}

// toWatch returns those of the grants that this attempt watches.
func (t *turn) toWatch(grants []*renewals.Grant) []*renewals.Grant {
	return renewals.Select(grants, func(g *renewals.Grant) bool {
		admitted := t.attempt < openAttempts || t.watched[g]
		return admitted && !t.finished[g]
	})
}

func (t *turn) finish(grants []*renewals.Grant) {
	for _, g := range grants {
		t.finished[g] = true
	}
}

// lead makes the voter the leader and sets its outcome. After an error, the leadership must be taken from it.
func (t *turn) lead(ctx context.Context, before adminclient.NodeStatus) error {
	t.sample.OnTrial = true
	defer func() { t.sample.OnTrial = false }()

	punctual := t.sample.Punctual()
	unsteady := t.sample.Unsteady()
	if err := t.mover.transfer(ctx, t.voter); err != nil {
		return err
	}
	if err := t.checkLeads(t.sample.Read(ctx, maxBlindTime)); err != nil {
		return err
	}

	tr := newTrial(t, punctual, unsteady)
	err := tr.run(ctx, before)
	if err != nil {
		tr.excuse()
	}
	return err
}

// checkLeads takes the result of a read of the sample.
func (t *turn) checkLeads(err error) error {
	if err == nil && t.sample.Leader != t.voter.Node {
		return fmt.Errorf("the leadership has moved to %s: see the log of %s, and check that no other command moves it",
			t.sample.Leader, t.voter.Node)
	}
	return err
}
