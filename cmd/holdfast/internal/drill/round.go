package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

const (
	// catchUp is how long a restarted follower may still lag behind the leader.
	catchUp = 200 * time.Millisecond
	// wrongSymptomTime is how long the wrong symptom must last before the drill stops waiting for the right one. An
	// election or a lost probe is shorter.
	wrongSymptomTime = 3 * time.Second
)

// round is one run of a scenario. Each of its faults takes the steps prepare, inject and restore.
type round struct {
	*runner
	rec     *verify.Recorder
	number  int
	limits  Limits
	firstOp int // of the history, shortly before this round

	before  []observation     // the healthy cluster, from prepare
	targets map[int]*evidence // the nodes with a fault since then

	leaderless time.Time // since when watch has seen no leader; zero if it saw one last

	faults     []verify.Fault
	evidence   []*evidence
	recovery   Millis // see Round.Recovery
	stayedSlow bool   // for all of Limits.Recovery
	jobs       outageTally
}

// during records a fault on a node that lasts until the returned function is called.
func (r *round) during(kind, node string, stalls bool) (over func()) {
	from := r.rec.Now()
	return func() {
		r.faults = append(r.faults, verify.Fault{Kind: kind, Node: node, From: from, To: r.rec.Now(), Stalls: stalls})
	}
}

// prepare waits until the cluster can take a fault, and returns the index of its leader.
func (r *round) prepare(ctx context.Context) (leader int, err error) {
	if err := r.others.awaitRecovery(ctx); err != nil {
		return 0, err
	}
	if err := r.awaitSafeFailover(ctx); err != nil {
		return 0, err
	}
	if err := r.lock.checkHeld(ctx); err != nil {
		return 0, err
	}

	r.targets = map[int]*evidence{}
	r.before, err = r.waitHealthy(ctx)
	return slices.IndexFunc(r.before, observation.leads), err
}

// inject causes a fault on a node, and waits until that node shows it.
func (r *round) inject(ctx context.Context, f *fault, at int) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	// Add the evidence first, so that the report has it however the round ends.
	e := &evidence{Round: r.number, Fault: f.name, Node: r.nodes[at].Name, Time: time.Now(), Text: "the drill ended first"}
	r.evidence = append(r.evidence, e)
	if err := r.runCommand(ctx, f, at); err != nil {
		return err
	}

	seen := r.awaitSymptom(ctx, f, at)
	if err := ctx.Err(); err != nil {
		r.injector.expectLate(f, at)
		return err
	}

	r.targets[at] = e
	if !f.shows(r.before[at], seen[at]) {
		return r.unobserved(f, at, seen)
	}
	e.Observed = true
	e.Text = fmt.Sprintf("after %v, %s", Millis(time.Since(e.Time)), r.change(at, seen))
	return nil
}

// runCommand runs a fault's command, which an interrupt does not end. A production drill abandons it if the failover
// fails meanwhile: a command that hangs after it has acted must not prolong an outage.
func (r *round) runCommand(ctx context.Context, f *fault, at int) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if !r.cfg.Production {
		return r.injector.inject(ctx, f, at, r.before[at])
	}

	result := make(chan error, 1)
	go func() {
		defer cancel()
		result <- r.injector.inject(ctx, f, at, r.before[at])
	}()

	// The end of the command cancels the watch. Any other error of the watch is the cluster's.
	_, outage := r.watch(ctx, 2*commandTimeout, func([]observation) bool { return false })
	cancel()
	err := <-result
	if errors.Is(outage, context.Canceled) {
		return err
	}
	return outage
}

// watch polls like until, but fails as soon as the cluster has had no leader for the failover limit.
func (r *round) watch(ctx context.Context, limit time.Duration, done func([]observation) bool) ([]observation, error) {
	failed := false
	seen, err := r.until(ctx, limit, "a leader", func(seen []observation) bool {
		switch {
		case anyLeads(seen):
			r.leaderless = time.Time{}
		case r.leaderless.IsZero():
			r.leaderless = time.Now()
		default:
			failed = time.Since(r.leaderless) > r.failoverLimit()
		}
		return failed || done(seen)
	})

	if failed {
		return seen, r.timedOut(r.failoverLimit(), "a leader", seen)
	}
	return seen, err
}

// awaitSymptom polls until a node shows a fault, the command has evidently done something else, or r.timeout is over.
func (r *round) awaitSymptom(ctx context.Context, f *fault, at int) []observation {
	began := time.Now()
	undisturbed := began
	announced := false
	seen, _ := r.until(ctx, r.timeout, "", func(seen []observation) bool {
		if len(r.disturbed(f, seen)) == 0 {
			undisturbed = time.Now()
		}

		if !announced && undisturbed.Sub(began) > wrongSymptomTime {
			announced = true
			r.cfg.printf("  waiting up to %v (--patience) for %s to %s %s", r.timeout, f.inject.flag, f.effect, r.nodes[at].Name)
		}

		wrongSymptom := time.Since(undisturbed) > wrongSymptomTime
		return f.shows(r.before[at], seen[at]) || wrongSymptom
	})
	return seen
}

// disturbed returns the nodes, other than the targets so far, that show a fault or have ended.
func (r *round) disturbed(f *fault, seen []observation) (nodes []int) {
	for at, now := range seen {
		affected := f.shows(r.before[at], now) || ended(r.before[at], now)
		if affected && r.targets[at] == nil {
			nodes = append(nodes, at)
		}
	}
	return nodes
}

// change describes a node in comparison with the time before the fault.
func (r *round) change(at int, seen []observation) string {
	if seen[at].restartedSince(r.before[at]) {
		return fmt.Sprintf("%s at %s has restarted", r.nodes[at].Name, r.nodes[at].Addr)
	}
	return r.describe(at, seen[at])
}

// unobserved records that a target does not show its fault, and returns the error that blames the command.
func (r *round) unobserved(f *fault, at int, seen []observation) error {
	e := r.targets[at]
	e.Observed = false
	e.Text = r.change(at, seen)

	remedy := "check the command"
	for _, other := range r.disturbed(f, seen) {
		e.Text += ", and " + r.change(other, seen)
		remedy = "check the command, and that each name in --nodes has the right address"
	}
	return &unobservedError{fmt.Sprintf("%s did not %s %s: %s; %s", f.inject.flag, f.effect, e.Node, e.Text, remedy)}
}

// runWithout waits for a leader while a node has a fault, and then lets the cluster run for a time.
func (r *round) runWithout(ctx context.Context, f *fault, at int, length time.Duration) error {
	seen, err := r.watch(ctx, r.timeout, anyLeads)
	if err != nil {
		return err
	}
	leader := slices.IndexFunc(seen, observation.leads)
	r.targets[at].Text += "; " + r.nodes[leader].Name + " leads"

	// A node leads for a moment after it has lost its quorum, so there must be a leader at the end too.
	end := time.Now().Add(length)
	_, err = r.watch(ctx, length+r.timeout, func(seen []observation) bool {
		return time.Now().After(end) && anyLeads(seen)
	})
	if err != nil || f.endsProcess() {
		return err
	}

	// A lost probe or an election shows the same symptom as a pause or a partition, but only briefly.
	seen, err = r.until(ctx, settleTime, "", func(seen []observation) bool { return f.shows(r.before[at], seen[at]) })
	if err != nil && ctx.Err() == nil {
		return r.unobserved(f, at, seen)
	}
	r.targets[at].Text += fmt.Sprintf("; the fault is still there %v later", length)
	return err
}

// restore reverts a fault on all targets, and waits until the cluster is healthy.
func (r *round) restore(ctx context.Context, f *fault) error {
	if err := r.injector.revert(ctx); err != nil {
		return err
	}
	if _, err := r.waitHealthy(ctx); err != nil {
		return err
	}

	// A follower receives the entries it missed only after it has replayed its own log. The next node
	// must not be stopped before then.
	sleep.For(ctx, catchUp)
	seen, err := r.waitHealthy(ctx)
	if err != nil {
		return err
	}

	r.injector.setPending(nil)
	return r.checkProcesses(f, seen)
}

// checkProcesses returns an error unless just those processes have been replaced that the fault should have ended.
func (r *round) checkProcesses(f *fault, seen []observation) error {
	for at, now := range seen {
		before := r.before[at]
		intended := r.targets[at] != nil && f.endsProcess()
		switch {
		case intended && now.survivedSince(before): // it was only unreachable for a while
			return r.unobserved(f, at, seen)
		case intended && now.restartedSince(before):
			r.targets[at].Text += "; a new process answers afterwards"
		case now.restartedSince(before):
			return &unobservedError{fmt.Sprintf("%s, which the drill did not ask for: check %s and that node's log",
				r.change(at, seen), f.inject.flag)}
		}
	}
	return nil
}
