package rotation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// trial is the part of an attempt in which the voter leads.
type trial struct {
	*turn
	awaited *renewals.Watch // the grants with a schedule
	guarded *renewals.Watch // the grants that end the attempt if their lease is nearly over
	all     *renewals.Watch
}

// newTrial takes the grants from before the transfer, which may have delayed them, and adds those from during it.
func newTrial(t *turn, punctual, unsteady []*renewals.Grant) *trial {
	awaited := t.toWatch(slices.Concat(renewals.Select(punctual, t.sample.HasSchedule), t.sample.Punctual()))
	all := slices.Concat(awaited, t.toWatch(unsteady), t.toWatch(t.sample.Unsteady()))
	for _, g := range all {
		t.watched[g] = true
	}

	guarded := renewals.Select(all, func(g *renewals.Grant) bool {
		// An irregular holder is guarded even if it is awaited, because a short lease can be nearly over before its renewal is overdue.
		needsGuard := isIrregular(g) || !slices.Contains(awaited, g)
		// The holders have worked under the first leader, so a guess is no reason to leave it.
		return needsGuard && !t.isFirstLeader()
	})
	return &trial{turn: t, awaited: t.sample.Watch(awaited), guarded: t.sample.Watch(guarded), all: t.sample.Watch(all)}
}

func (t *turn) isFirstLeader() bool { return t.voter == t.mover.firstLeader() }

// run sets the voter's outcome, or returns an error.
func (t *trial) run(ctx context.Context, status adminclient.NodeStatus) error {
	if err := t.awaitGrants(ctx); err != nil {
		return err
	}
	wrong, unreachable, err := t.checkAddresses(ctx, status)
	if err != nil {
		return err
	}
	for _, text := range unreachable {
		t.addWarning(text)
	}

	t.voter.Unknown = len(t.all.Pending())
	t.voter.Outcome = Passed
	if wrong != "" {
		t.fail(wrong)
	}
	return nil
}

// awaitGrants waits until the grants with a schedule have renewed or ended under the voter.
func (t *trial) awaitGrants(ctx context.Context) error {
	if count := len(t.awaited.Pending()); count > 0 {
		t.Progress(fmt.Sprintf("%s leads; waiting about %v for %s", t.voter.Node, t.awaited.Expected(), plural.Count(count, "grant")))
	}

	end := time.Now().Add(t.awaited.Expected() + resumeTime) // no grant becomes overdue while the cluster clock stands still
	for len(t.awaited.Pending()) > len(t.awaited.Overdue()) {
		if time.Now().After(end) {
			return errors.New("it commits nothing: see its log")
		}
		if err := t.review(t.sample.Next(ctx, maxBlindTime)); err != nil {
			return err
		}
	}
	return nil
}

// checkAddresses can take seconds, so it starts again whenever a guarded grant needs a look.
func (t *trial) checkAddresses(ctx context.Context, status adminclient.NodeStatus) (wrong string, unreachable []string, err error) {
	for end := time.Now().Add(renewals.MaxInterval); time.Now().Before(end); {
		limited, cancel := context.WithTimeout(ctx, t.guarded.Leeway())
		wrong, unreachable = checkAddresses(limited, t.Admin, status)
		complete := limited.Err() == nil
		cancel()

		err = t.review(t.sample.Read(ctx, maxBlindTime)) // if it no longer leads, its own addresses lead to a follower
		if err != nil || complete {
			return wrong, unreachable, err
		}
	}
	return "", []string{fmt.Sprintf("the addresses of %s were not checked in time", t.voter.Node)}, nil
}

// review takes the result of a read of the sample. It counts the grants that have followed, and finds the late ones.
func (t *trial) review(readErr error) error {
	if err := t.checkLeads(readErr); err != nil { // a renewal under its successor says nothing for the voter
		return err
	}

	renewed := t.toWatch(t.all.Renewed())
	released := t.toWatch(t.all.Released())
	t.voter.Renewed += len(renewed)
	t.voter.Released += len(released)
	t.finish(slices.Concat(renewed, released))
	t.drop(t.toWatch(t.all.Expired()))

	t.overdue = renewals.Select(t.awaited.Overdue(), t.justifiesRetreat)
	nearlyOver := renewals.Select(t.guarded.NearlyOver(), func(g *renewals.Grant) bool { return !t.wasOverdue(g) })
	t.late = slices.Concat(t.overdue, nearlyOver)
	if len(t.late) > 0 {
		return errLate
	}
	return nil
}

// justifiesRetreat takes an overdue grant. The first leader is left only for a steady one, and only for a voter under which
// the other holders are safe while the cause is sought.
func (t *trial) justifiesRetreat(g *renewals.Grant) bool {
	hasRefuge := slices.ContainsFunc(t.mover.voters, (*Voter).servesAll)
	return !t.isFirstLeader() || (g.Steady() && hasRefuge)
}

// excuse keeps a voter that has delayed renewals from making their holders look unsteady.
func (t *trial) excuse() {
	for _, g := range t.all.Pending() {
		g.Excuse()
	}
}
