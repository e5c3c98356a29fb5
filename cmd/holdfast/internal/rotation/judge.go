package rotation

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
)

// judgeLate finds out why grants were late. Unless it gives the voter a reason, the turn goes on. The sample must not have
// been read since the retreat.
func (t *turn) judgeLate(ctx context.Context) error {
	t.Progress(fmt.Sprintf("took the leadership from %s, because a renewal is late: %s", t.voter.Node, renewals.Describe(t.late)))
	irregular := renewals.Select(t.late, isIrregular)
	late := t.sample.Watch(t.late)
	if err := late.Await(ctx, resumeTime); err != nil {
		return err
	}

	if len(late.Renewed()) > 0 {
		t.Progress("watching a few more renewals, to see whether they come at equal intervals")
	}
	confirmed, err := t.sample.Confirm(ctx, late)
	if err != nil {
		return err
	}

	proof := t.proof(confirmed)
	if len(proof) == 0 {
		proof = t.proofByPrograms(slices.Concat(late.Renewed(), late.Released()))
	}
	if len(proof) > 0 {
		t.fail(fmt.Sprintf("the holder of %s did not renew until %s took over; %s", renewals.Describe(proof), t.sample.Leader, t.remedy(ctx)))
		return nil
	}
	t.drop(slices.Concat(late.Pending(), late.Expired()))

	// One that has turned out to be steady is waited for in the next attempt.
	irregular = renewals.Select(irregular, isIrregular)
	if len(irregular) > 0 {
		if !t.mayStillProve(irregular) {
			t.giveUp(irregular)
		}
		return nil
	}

	// A holder can seem steady in every attempt without ever confirming its schedule.
	isLastAttempt := t.attempt == maxAttempts-1
	if isLastAttempt && len(late.Renewed()) > 0 {
		t.giveUp(late.Renewed())
		return nil
	}
	return t.judgeDoubtful(ctx, late)
}

// mayStillProve reports whether another attempt is worthwhile, because a steady holder has not followed to the voter yet.
// The retreat for the late holders may have come just before the steady one was overdue. The next attempt must wait for
// all of them again, or the voter could pass without them.
func (t *turn) mayStillProve(late []*renewals.Grant) bool {
	awaited := t.toWatch(t.sample.Punctual())
	missesLate := slices.ContainsFunc(late, func(g *renewals.Grant) bool { return !slices.Contains(awaited, g) })
	hasAttempts := t.attempt+1 < openAttempts
	return hasAttempts && !missesLate && slices.ContainsFunc(awaited, (*renewals.Grant).Steady)
}

func isIrregular(g *renewals.Grant) bool { return g.Renews() && !g.Steady() }

// proof takes late grants whose schedule is confirmed. Equal intervals other than an official client's may be those of
// equal work items, of which one took longer, so such a holder must be late twice.
func (t *turn) proof(confirmed []*renewals.Grant) []*renewals.Grant {
	proof := renewals.Select(confirmed, func(g *renewals.Grant) bool { return g.KeepsUsualInterval() || slices.Contains(t.lateBefore, g) })
	t.lateBefore = append(t.lateBefore, confirmed...)
	return proof
}

// proofByPrograms takes late grants whose holders are alive. Jobs that end too soon to confirm a schedule are proof if their
// programs are steady, and such jobs were late in an earlier attempt too.
func (t *turn) proofByPrograms(alive []*renewals.Grant) []*renewals.Grant {
	repeated := slices.ContainsFunc(t.aliveBefore, (*renewals.Grant).FromSteadyProgram)
	t.aliveBefore = append(t.aliveBefore, alive...)
	if !repeated {
		return nil
	}
	return renewals.Select(alive, (*renewals.Grant).FromSteadyProgram)
}

// judgeDoubtful deals with late holders that are alive, but prove nothing.
func (t *turn) judgeDoubtful(ctx context.Context, late *renewals.Watch) error {
	punctual := renewals.Select(t.sample.Punctual(), (*renewals.Grant).Steady)
	unproven := renewals.Select(late.Renewed(), func(g *renewals.Grant) bool { return !slices.Contains(punctual, g) })
	released := late.Released()
	doubtful := slices.Concat(unproven, released)
	if len(doubtful) == 0 {
		return nil
	}

	t.warnOfDoubt(unproven, "renewed")
	t.warnOfDoubt(released, "released")
	t.doubts++
	if t.doubts == maxDoubts {
		t.giveUp(doubtful)
		return nil
	}
	return t.learnSilentClients(ctx)
}

func (t *turn) warnOfDoubt(grants []*renewals.Grant, action string) {
	if len(grants) > 0 {
		t.addWarning(fmt.Sprintf("the holder of %s %s only after %s took over: it renews irregularly or never, or cannot reach %s",
			renewals.Describe(grants), action, t.sample.Leader, t.voter.Node))
	}
}

// giveUp ends the turn without an outcome.
func (t *turn) giveUp(late []*renewals.Grant) {
	t.warnOfUncheckedAddresses("a holder was late; repeat the test")

	overdue := renewals.Select(late, t.wasOverdue)
	if len(overdue) > 0 {
		t.voter.Reason = fmt.Sprintf("the renewal of %s was overdue, but its holder is not known to renew at equal intervals; check that it reaches %s",
			renewals.Describe(overdue), t.voter.Node)
		return
	}
	t.voter.Reason = fmt.Sprintf("the lease of %s was running out, and its holder has no known schedule; check that it reaches %s",
		renewals.Describe(late), t.voter.Node)
}

// warnOfUncheckedAddresses is for a turn that ends early: a voter's addresses are checked last, and only while it leads.
func (t *turn) warnOfUncheckedAddresses(cause string) {
	t.addWarning(fmt.Sprintf("the addresses of %s were not checked, because %s", t.voter.Node, cause))
}

func (t *turn) wasOverdue(g *renewals.Grant) bool { return slices.Contains(t.overdue, g) }

// drop goes on without grants that have not renewed.
func (t *turn) drop(grants []*renewals.Grant) {
	t.finish(grants)
	stopped := renewals.Select(grants, (*renewals.Grant).HasStopped)
	if len(stopped) > 0 {
		t.voter.Abandoned += len(stopped)
		t.addWarning(fmt.Sprintf("the renewals of %s have ended: the job has crashed, or was stopped because %s did not serve it; see its log",
			renewals.Describe(stopped), t.voter.Node))
	}

	unclear := renewals.Select(grants, func(g *renewals.Grant) bool { return g.Steady() && !g.HasStopped() })
	if len(unclear) > 0 {
		t.addWarning(fmt.Sprintf("the holder of %s has renewed neither under %s nor since: see its log", renewals.Describe(unclear), t.voter.Node))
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
		t.warnOfUncheckedAddresses("it handed over") // it would do so in a repeated test too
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
