package drill

import (
	"context"
	"slices"
	"time"
)

// restartInterval is how often the start command is repeated for a node that does not respond. The
// first attempt may have come while the old process was still exiting.
const restartInterval = 500 * time.Millisecond

// lateTime is how long the cleanup watches for a fault whose command failed or was interrupted. Ctrl-C also reaches a
// running ssh, and the remote command goes on without it.
const lateTime = 10 * time.Second

// injector runs the operator's commands, and remembers each fault until the cluster has recovered from it.
type injector struct {
	cfg        *Config
	observer   *observer
	pending    []injection
	revertedAt time.Time // when the latest fault was reverted
}

// injection is a fault that a node may have.
type injection struct {
	*fault
	at     int
	before observation
	due    time.Time // when the command has taken effect, if it ever does
}

// inject runs a fault's command until ctx ends. It records the fault first, because a command that fails may still
// have caused it.
func (in *injector) inject(ctx context.Context, f *fault, at int, before observation) error {
	entry := in.remember(f, at)
	err := in.cfg.executeUntil(ctx, f.inject, at)
	entry.before = before
	entry.due = time.Now().Add(f.delay)
	if err != nil {
		in.expectLate(f, at)
	}
	return err
}

// expectLate makes the cleanup wait for a fault that has not been observed yet.
func (in *injector) expectLate(f *fault, at int) {
	entry := in.remember(f, at)
	entry.due = time.Now().Add(max(f.delay, lateTime))
}

// remember returns the pending entry for a fault, and adds one if necessary.
func (in *injector) remember(f *fault, at int) *injection {
	i := slices.IndexFunc(in.pending, func(p injection) bool { return p.fault == f && p.at == at })
	if i < 0 {
		i = len(in.pending)
		in.setPending(append(in.pending, injection{fault: f, at: at}))
	}
	return &in.pending[i]
}

// setPending replaces the pending faults, and passes the commands that revert them to Config.OnPending.
func (in *injector) setPending(pending []injection) {
	in.pending = pending
	if in.cfg.OnPending == nil {
		return
	}

	var commands []string
	for _, p := range pending {
		commands = append(commands, in.cfg.expand(p.revert, p.at))
	}
	in.cfg.OnPending(commands)
}

// revert reverts the pending faults, and waits until their nodes respond.
func (in *injector) revert(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	for _, p := range in.pending {
		if err := in.cfg.execute(ctx, p.revert, p.at); err != nil {
			return err
		}
	}
	in.revertedAt = time.Now()

	started := in.revertedAt
	var failed error
	_, err := in.observer.until(ctx, in.observer.timeout, "a restarted node to respond", func(seen []observation) bool {
		if time.Since(started) > restartInterval {
			failed = in.startAgain(ctx, seen)
			started = time.Now()
		}
		return failed != nil || in.allBack(seen)
	})
	if failed != nil {
		return failed
	}
	return err
}

// startAgain repeats the start command for the pending nodes that need it.
func (in *injector) startAgain(ctx context.Context, seen []observation) error {
	for _, p := range in.pending {
		if seen[p.at].answers() || !p.endsProcess() {
			continue
		}
		if err := in.cfg.execute(ctx, startCommand, p.at); err != nil {
			return err
		}
	}
	return nil
}

// allBack reports whether the pending nodes answer, and no fault is still on its way to them.
func (in *injector) allBack(seen []observation) bool {
	for _, p := range in.pending {
		now := seen[p.at]
		mayStillAct := time.Now().Before(p.due) && now.survivedSince(p.before)
		if !now.answers() || mayStillAct {
			return false
		}
	}
	return true
}

// cleanUp is revert for a round that has failed or was interrupted: neither a failed command nor ctx ends it. It
// describes the nodes that are still out of service.
func (in *injector) cleanUp(ctx context.Context) (down []string) {
	ctx = context.WithoutCancel(ctx)
	// The commands are repeated below, so print each failure only once.
	reported := map[string]bool{}
	report := func(err error) {
		if err != nil && !reported[err.Error()] {
			reported[err.Error()] = true
			in.cfg.printf("  warning: %v", err)
		}
	}

	for _, p := range in.pending {
		in.cfg.printf("  cleaning up: running %s for %s", p.revert, in.observer.nodes[p.at].Name)
		report(in.cfg.execute(ctx, p.revert, p.at))
	}

	// A fault can land after it was reverted, so go on reverting until the cluster is healthy.
	seen := in.observer.poll(ctx)
	if len(in.pending) > 0 {
		reverted := time.Now()
		seen, _ = in.observer.until(ctx, in.observer.timeout, "", func(seen []observation) bool {
			if time.Since(reverted) > restartInterval {
				in.rememberDead(seen)
				in.revertAgain(ctx, seen, report)
				reverted = time.Now()
			}
			return in.allBack(seen) && healthy(seen)
		})
	}

	for at, one := range seen {
		if !one.hasLeader() {
			down = append(down, in.observer.describe(at, one))
		}
	}
	if len(down) == 0 {
		in.setPending(nil)
	}
	return down
}

// revertAgain reverts each pending fault whose symptom shows on any node, because a name may stand for another node
// than its address does.
func (in *injector) revertAgain(ctx context.Context, seen []observation, report func(error)) {
	for _, p := range in.pending {
		// Comparing an observation with itself ignores restarts: a node that is back needs nothing more.
		if slices.ContainsFunc(seen, func(now observation) bool { return p.shows(now, now) }) {
			report(in.cfg.execute(ctx, p.revert, p.at))
		}
	}
}

// rememberDead adds the nodes that a wrong command may have killed. All were up when the round began.
func (in *injector) rememberDead(seen []observation) {
	for at, one := range seen {
		known := slices.ContainsFunc(in.pending, func(p injection) bool { return p.at == at && p.endsProcess() })
		if !one.answers() && !known {
			in.remember(faultKill, at)
		}
	}
}
