package rotation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
)

const (
	// maxBlindTime is how long a voter may lead while its locks cannot be read.
	maxBlindTime = 2 * time.Second
	// resumeTime is how long an overdue grant has to renew after the retreat. A default lease has expired by then.
	resumeTime = 8 * time.Second

	// A turn is given up after maxMishaps attempts that have ended for an unknown reason, or maxAttempts in all.
	maxMishaps  = 2
	maxAttempts = 10
	// New grants are watched too in the first openAttempts. After those each attempt has fewer grants, so that a turn
	// ends even where jobs crash all the time, or locks are left to expire.
	openAttempts = 4
)

// errOverdue ends an attempt in which a grant is overdue.
var errOverdue = errors.New("a grant is overdue")

// turn tests one voter. That takes several attempts if jobs crash meanwhile.
type turn struct {
	*rotation
	voter *Voter

	attempt int
	watched map[*renewals.Grant]bool // in any attempt
	pending []*renewals.Grant        // those of them that have yet to follow
	overdue []*renewals.Grant        // those of them that have ended the last attempt
}

// run sets the voter's outcome, or returns an error.
func (t *turn) run(ctx context.Context) error {
	mishaps := 0
	for t.attempt = range maxAttempts {
		before, err := t.prepareAttempt(ctx)
		if err != nil {
			return err
		}
		t.addNewGrants()
		if t.attempt == openAttempts {
			t.addWarning(fmt.Sprintf("so many renewals were overdue that jobs which start from now on are not watched under %s", t.voter.Node))
		}

		cause := t.lead(ctx, before)
		if cause == nil || errors.Is(cause, adminclient.ErrForbidden) {
			return cause
		}
		if _, err := t.mover.retreat(ctx, t.voter); err != nil {
			return errors.Join(cause, err)
		}

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(cause, errOverdue):
			err = t.judgeOverdue(ctx)
		case !t.judgeHandover(ctx, before.Term):
			mishaps++
			if mishaps == maxMishaps {
				return cause
			}
			t.Progress(fmt.Sprintf("trying %s again: %v", t.voter.Node, cause))
		}
		if err != nil || t.voter.Outcome != NotTested {
			return err
		}
	}
	return errors.New(`one renewal after another is overdue, as when jobs keep crashing: see "holdfast history --ended expired"`)
}

// prepareAttempt waits until a transfer is safe, reads the sample, and returns the voter's status.
func (t *turn) prepareAttempt(ctx context.Context) (before adminclient.NodeStatus, err error) {
	voters, _, err := t.awaitSafe(ctx)
	if err != nil {
		return before, err
	}

	i := slices.IndexFunc(voters, func(s adminclient.NodeStatus) bool { return s.Node == t.voter.Node })
	if i < 0 {
		return before, errors.New("it is no longer a voter")
	}
	return voters[i], t.sample.Read(ctx, maxBlindTime)
}

func (t *turn) addNewGrants() {
	if t.attempt >= openAttempts {
		return
	}
	for _, g := range t.sample.Punctual() {
		if !t.watched[g] {
			t.watched[g] = true
			t.pending = append(t.pending, g)
		}
	}
}

// lead makes the voter the leader and sets its outcome. After an error, the leadership must be taken from it.
func (t *turn) lead(ctx context.Context, before adminclient.NodeStatus) error {
	if err := t.mover.transfer(ctx, t.voter); err != nil {
		return err
	}
	if err := t.checkLeads(t.sample.Read(ctx, maxBlindTime)); err != nil {
		return err
	}
	if err := t.awaitGrants(ctx); err != nil {
		return err
	}

	wrong, unreachable := checkAddresses(ctx, t.Admin, before)
	if err := t.checkLeads(t.sample.Read(ctx, maxBlindTime)); err != nil { // or its own addresses lead to a follower
		return err
	}
	for _, text := range unreachable {
		t.addWarning(text)
	}

	t.voter.Outcome = Passed
	if wrong != "" {
		t.fail(wrong)
	}
	return nil
}

// checkLeads takes the result of a read of the sample.
func (t *turn) checkLeads(err error) error {
	if err == nil && t.sample.Leader != t.voter.Node {
		return fmt.Errorf("the leadership has moved to %s: see the log of %s, and check that no other command moves it",
			t.sample.Leader, t.voter.Node)
	}
	return err
}

// awaitGrants waits until the pending grants have renewed or ended under the voter.
func (t *turn) awaitGrants(ctx context.Context) error {
	t.addNewGrants() // from during the transfer
	watch := t.sample.Watch(t.pending)
	t.pending = watch.Pending()
	if len(t.pending) > 0 {
		t.Progress(fmt.Sprintf("%s leads; waiting about %v for %s", t.voter.Node, watch.Expected(), countGrants(len(t.pending))))
	}

	earlier := *t.voter
	end := time.Now().Add(watch.Expected() + resumeTime) // no grant becomes overdue while the cluster clock stands still
	for len(t.pending) > 0 && len(watch.Overdue()) == 0 {
		if time.Now().After(end) {
			return errors.New("it commits nothing: see its log")
		}
		// The counts are taken only while the voter leads, because a renewal under its successor says nothing for it.
		if err := t.checkLeads(t.sample.Next(ctx, maxBlindTime)); err != nil {
			return err
		}
		t.pending = watch.Pending()
		t.voter.Renewed = earlier.Renewed + len(watch.Renewed())
		t.voter.Released = earlier.Released + len(watch.Released())
	}

	t.drop(watch.Expired())
	t.overdue = watch.Overdue()
	if len(t.overdue) > 0 {
		return errOverdue
	}
	return nil
}

// judgeOverdue fails the voter if the holder of an overdue grant turns out to be alive. The sample must not have been read
// since the retreat.
func (t *turn) judgeOverdue(ctx context.Context) error {
	t.Progress(fmt.Sprintf("took the leadership from %s, because a renewal is %v overdue: %s", t.voter.Node, renewals.MaxDelay, renewals.Describe(t.overdue)))
	known := t.sample.Watch(slices.DeleteFunc(slices.Clone(t.overdue), func(g *renewals.Grant) bool { return !g.Renews() }))
	all := t.sample.Watch(t.overdue)
	if err := all.Await(ctx, resumeTime); err != nil {
		return err
	}

	if resumed := append(known.Renewed(), known.Released()...); len(resumed) > 0 {
		t.fail(fmt.Sprintf("the holder of %s did not renew until %s took over; %s", renewals.Describe(resumed), t.sample.Leader, t.remedy(ctx)))
		return nil
	}

	if late := all.Released(); len(late) > 0 {
		t.addWarning(fmt.Sprintf("the holder of %s released only after %s took over: it does not renew its locks, or cannot reach %s",
			renewals.Describe(late), t.sample.Leader, t.voter.Node))
	}

	// A first renewal may be late by habit. The next one tells, and the grant then stays pending.
	newcomers := all.Renewed()
	for _, g := range newcomers {
		g.Forget()
	}
	t.drop(slices.DeleteFunc(t.overdue, func(g *renewals.Grant) bool { return slices.Contains(newcomers, g) }))
	return t.sample.Watch(newcomers).Await(ctx, renewals.MaxInterval)
}

// drop goes on without grants that are no longer renewed.
func (t *turn) drop(grants []*renewals.Grant) {
	t.pending = slices.DeleteFunc(t.pending, func(g *renewals.Grant) bool { return slices.Contains(grants, g) })
	stopped := slices.DeleteFunc(grants, func(g *renewals.Grant) bool { return !g.Renews() })
	if len(stopped) > 0 {
		t.voter.Abandoned += len(stopped)
		t.addWarning(fmt.Sprintf("the renewals of %s have ended: the job has crashed, or was stopped because %s did not serve it; see its log",
			renewals.Describe(stopped), t.voter.Node))
	}
}

// judgeHandover sets the outcome if the voter has given up a term after the given one, and reports whether it has.
func (t *turn) judgeHandover(ctx context.Context, after uint64) bool {
	h := findHandover(ctx, t.Admin, t.voter.Node, after)
	switch h.reason {
	case "":
		return false
	case reasonSlow:
		t.voter.Outcome = HandedOver
		t.voter.Reason = h.text
	case reasonStranded:
		t.fail("it " + h.reason + ", and handed over; " + t.remedy(ctx))
	default:
		t.fail("it " + h.reason + ", and handed over; check its disk and its links to the other nodes")
	}
	return true
}

// remedy is for a voter that clients do not reach.
func (t *turn) remedy(ctx context.Context) string {
	member, _ := memberState(ctx, t.Admin, t.voter.Node)
	return fmt.Sprintf("check the clients' path to %s, its TLS settings, and its --advertise-client-addr %s", t.voter.Node, member.ClientAddr)
}

func (t *turn) fail(reason string) {
	t.voter.Outcome = Failed
	t.voter.Reason = reason
}

func (t *turn) addWarning(text string) {
	t.voter.Warnings = append(t.voter.Warnings, text)
	t.warn(text)
}
