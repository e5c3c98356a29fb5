package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// onceWait is the shortest default of --wait with --once. A waiter must outlast the runs before its own,
	// but the waiters of a hung job must not pile up in silence for a day.
	onceWait = time.Hour
	// earlierAttempts is how many runs that last until --at-most the default wait covers.
	earlierAttempts = 3
	// minRecordTime is how long a success waits to be recorded if --wait is shorter.
	minRecordTime = time.Minute
	// markerRetryInterval is the pause between two attempts on a marker.
	markerRetryInterval = 250 * time.Millisecond
)

// prepareOnce checks --once against the other arguments, and applies its default wait.
func (c *lockConfig) prepareOnce(env *cli.Env) error {
	const maxKeyLen = wire.MaxKeyLen - len(jobs.MarkerSuffix)
	switch {
	case !c.given("once"):
		return nil
	case len(c.keys) > 1:
		return exit.Usagef(`--once takes one key, which names the job: lock the others with an inner "holdfast lock"`)
	case c.shared || c.limit > 1:
		return exit.Usagef("--once runs one command at a time: remove --shared or --limit")
	case c.atLeast > 0:
		return exit.Usagef("--once repeats a failed run, and --at-least prevents that: remove one of them")
	case c.conflictCode == exit.OK:
		return exit.Usagef("--%s 0 would report a job that never ran as a success: remove it; "+
			"--once already skips a completed job with exit code 0", conflictFlagName)
	case skipsWithZero(c.argv):
		return exit.Usagef("with --%s 0 on the inner lock, --once would record a job that never ran as a success: "+
			"remove that flag, and give the inner lock a --wait that outlasts the other holder", conflictFlagName)
	case len(c.keys[0]) > maxKeyLen:
		return exit.Usagef("the key has %d bytes, and --once appends %q for its marker: use at most %d",
			len(c.keys[0]), jobs.MarkerSuffix, maxKeyLen)
	}

	if !c.given("wait") {
		c.wait = c.defaultOnceWait()
	}
	if err := checkDuration("once", c.once, client.MinLease, client.MaxExtendedLease); err != nil {
		return err
	}

	// A frozen waiter is granted the key after the success, and holds it for a lease. The next waiter checks the
	// marker only after that, when a shorter period has already ended.
	if c.once <= c.lease {
		env.Warnf("warning: --once %s is not above --lease %s, so the job can run twice if a waiting machine freezes; "+
			"raise --once or lower --lease", settings.FormatDuration(c.once), settings.FormatDuration(c.lease))
	}
	return nil
}

// defaultOnceWait returns the default of --wait with --once.
func (c *lockConfig) defaultOnceWait() time.Duration {
	if c.atMost == 0 {
		return onceWait
	}
	const longest = client.MaxExtendedWait
	// At worst an attempt hangs, ignores SIGTERM, and leaves its key to expire. The bounds prevent an overflow.
	attempt := min(c.atMost, longest) + min(c.killAfter, longest) + c.lease
	return min(max(earlierAttempts*attempt, onceWait), longest)
}

// onceLocker is the locker of --once. It grants the key only if the job has no recorded success.
type onceLocker struct {
	*clientLocker
	env    *cli.Env
	cfg    *lockConfig
	marker marker
}

func newOnceLocker(l *clientLocker, env *cli.Env, cfg *lockConfig) *onceLocker {
	m := marker{client: l.Client, key: cfg.keys[0] + jobs.MarkerSuffix, period: cfg.once}
	return &onceLocker{clientLocker: l, env: env, cfg: cfg, marker: m}
}

// Acquire returns an error with exit code 0 if the job is to be skipped. It skips as soon as it has seen a success,
// without waiting for the key: a pause of grants can withhold the key until the record has expired.
func (l *onceLocker) Acquire(ctx context.Context) (heldLock, error) {
	// A short wait could end before the watch has its first answer.
	if done := successIn(lookUpHolders(ctx, l.Client, l.marker.key, 0).Holders); l.marker.covers(done, l.calledAt()) {
		return nil, l.skip(done)
	}

	waiting, stopWaiting := context.WithCancel(ctx)
	seen := make(chan *client.Holder, 1)
	go func() {
		done := l.marker.awaitSuccess(waiting, l.calledAt())
		if done != nil {
			l.cfg.results.recordSkip()
			stopWaiting()
		}
		seen <- done
	}()
	lock, err := l.acquireAndCheck(waiting)
	stopWaiting()

	done := <-seen
	if done == nil {
		return lock, err
	}
	if err == nil {
		_ = lock.ReleaseAfter(context.WithoutCancel(ctx), 0) // a failure only delays the next caller by a lease
	}
	return nil, l.skip(done)
}

// skip returns the result of a caller that has just seen the record of a success.
func (l *onceLocker) skip(done *client.Holder) error {
	return &exit.Error{Code: exit.OK, Text: l.skipNotice(done, time.Since(l.calledAt()))}
}

// acquireAndCheck waits for the key, and returns it only if the marker then proves that the job must run.
func (l *onceLocker) acquireAndCheck(ctx context.Context) (heldLock, error) {
	absence := &absenceWatch{period: l.cfg.once, lastContact: l.calledAt()}
	watchCtx, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go absence.watch(watchCtx, l.Client, l.cfg.keys[0])

	var announceWait sync.Once
	for {
		// If the job succeeds during an outage, the key must keep the waiters out until that is recorded.
		locks, err := l.waiter.acquire(ctx, l.Client, client.WithRenewalUntilRelease())
		if err != nil {
			return nil, err
		}

		waited := time.Since(l.calledAt())
		var done *client.Holder // the record of an earlier success, if any
		err = retryUntil(ctx, l.waiter.until, []int{exit.Refused, exit.Busy}, func() (err error) {
			done, err = l.marker.check(ctx, l.cfg.lease)
			if outdated := l.marker.checkCurrent(done, l.calledAt()); outdated != nil {
				done = nil
				if time.Now().Before(l.waiter.until) {
					announceWait.Do(func() { l.env.Warnf("%q: waiting, because %v", l.cfg.name(), outdated) })
				}
				return outdated
			}
			return err
		})
		if errors.Is(err, client.ErrBusy) {
			err = fmt.Errorf("the marker needs a grant of its own: %w", err)
		}
		absence.recordContact(0) // the previous run has ended
		mayBeDone := absence.mayHaveMissedARun(locks.All()[0].Token())
		mustRun := err == nil && done == nil && !mayBeDone
		if mustRun && locks.Err() == nil {
			return &clientLock{lockSet: locks, client: l.Client, cluster: l.Cluster()}, nil
		}

		if done != nil {
			l.cfg.results.recordSkip()
		}
		_ = locks.Release(context.WithoutCancel(ctx)) // a failure only delays the next caller by a lease
		if err != nil {
			return nil, exit.Errorf(exit.Of(err).Code, "--once %s: the command was not started: %s",
				settings.FormatDuration(l.cfg.once), exit.OneLine(err))
		}
		if done != nil {
			return nil, &exit.Error{Code: exit.OK, Text: l.skipNotice(done, waited)}
		}
		if mayBeDone {
			return nil, exit.Errorf(exit.Indeterminate, "--once %s: the command was not started, because this machine had no contact "+
				"with the leader for that long, and another may have completed the job meanwhile; check that, and run it again if not",
				settings.FormatDuration(l.cfg.once))
		}

		// The key was lost during the check, so another caller may be running the job. Queue again.
		if time.Now().After(l.waiter.until) {
			return nil, notStarted(l.cfg, supervise.Result{Lost: true}, nil)
		}
	}
}

// skipNotice returns the message for a job that is skipped after a wait for its key. It is empty for an ordinary skip
// under cron.
func (l *onceLocker) skipNotice(done *client.Holder, waited time.Duration) string {
	started, startIsKnown := timeIn(done, startedField)
	when := ""
	if startIsKnown {
		when = " (started " + started.Format(time.RFC3339) + ")"
	}
	notice := fmt.Sprintf("%q: skipped, because %q has completed it%s; to run it again within %s: holdfast break -- %s",
		l.cfg.name(), done.Label, when, settings.FormatDuration(max(done.Remaining.Round(time.Second), time.Second)),
		escape.ShellWord(l.marker.key))

	// A caller that starts about a period after the recorded run is probably the schedule's next tick. The machines'
	// wall clocks decide only about this warning.
	gap := l.calledAt().Sub(started).Truncate(time.Second)
	if startIsKnown && gap >= l.cfg.once*9/10 {
		advice := "so if this is the next scheduled run, lower --once below the interval minus the job's duration"
		if done.AgeExact && done.Age < waited { // however short the period, it would cover this caller
			advice = "and succeeded only while this one waited"
		}
		return fmt.Sprintf("warning: %s; that run was due %s earlier, %s", notice, settings.FormatDuration(gap), advice)
	}

	if noticesAreHarmless(l.env) {
		return notice
	}
	return ""
}

// noticesAreHarmless reports whether stderr is known to be a terminal or a log. cron mails any output, and nothing identifies it.
func noticesAreHarmless(env *cli.Env) bool {
	inPod := env.Getenv("KUBERNETES_SERVICE_HOST") != ""
	return cli.IsTerminal(env.RawErr) || inCI(env) || env.InJournal() || inPod
}

// calledAt returns when the wait began. Unlike the time of the grant, it is the schedule's tick on a waiter too.
func (l *onceLocker) calledAt() time.Time { return l.waiter.until.Add(-l.cfg.wait) }

// recordSuccess records this caller's run. It waits through an outage as long as a waiter does.
func (l *onceLocker) recordSuccess(ctx context.Context) error {
	ended := time.Now()
	limit := max(l.cfg.wait, minRecordTime)
	notice := time.AfterFunc(releaseTimeout, func() {
		l.env.Warnf("%q: the command succeeded; trying for up to %s to record that",
			l.cfg.name(), settings.FormatDuration(limit))
	})
	defer notice.Stop()
	return retryUntil(ctx, time.Now().Add(limit), []int{exit.Refused}, func() error {
		return l.marker.record(ctx, l.calledAt(), ended)
	})
}

// retryUntil repeats attempt until it succeeds, its error has one of the final exit codes, the deadline has passed,
// or ctx is done.
func retryUntil(ctx context.Context, deadline time.Time, final []int, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		isFinal := slices.Contains(final, exit.Of(err).Code)
		if isFinal || !time.Now().Before(deadline) {
			return err
		}
		if !cli.Sleep(ctx, markerRetryInterval) {
			return err
		}
	}
}
