package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// prepareOnce checks --once against the other arguments, and applies its default wait.
func (c *lockConfig) prepareOnce() error {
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
	case len(c.keys[0]) > jobs.MaxOnceKeyLen:
		return exit.Usagef("the key has %d bytes, and --once appends %q for its marker: use at most %d",
			len(c.keys[0]), jobs.MarkerSuffix, jobs.MaxOnceKeyLen)
	}

	if !c.given("wait") {
		c.wait = clientconf.OnceWait(c.atMost, c.killAfter, c.lease)
	}
	return checkDuration("once", c.once, client.MinLease, client.MaxExtendedLease)
}

// onceLocker is the locker of --once. The leader grants it the key only if the job has no recorded success.
type onceLocker struct {
	*clientLocker
	env *cli.Env
}

// Acquire returns an error with exit code 0 if the job is to be skipped.
func (l *onceLocker) Acquire(ctx context.Context) (heldLock, error) {
	// If the job succeeds during an outage, the key must keep the waiters out until that is recorded, so it is renewed until
	// its release.
	locks, err := l.waiter.acquire(ctx, l.Client, client.WithRenewalUntilRelease(), withRun(l.cfg.run()), l.cfg.withResults())
	done, isDone := errors.AsType[*jobs.Done](err)
	refusal, isRefusal := errors.AsType[*wire.Refusal](err)
	switch {
	case err == nil:
		return &clientLock{lockSet: locks}, nil
	case isDone:
		return nil, l.skip(done)
	case isRefusal && refusal.Code == wire.CodeUnknownRun:
		return nil, l.notStarted(exit.Indeterminate, refusal.Reason+"; check whether the job is complete, and run it again if not")
	case isRefusal && (refusal.Code == wire.CodeBadKey || refusal.Code == wire.CodeBadDelay): // no success could be recorded
		return nil, l.notStarted(exit.Refused, refusal.Reason)
	}
	return nil, err
}

func (l *onceLocker) notStarted(code int, why string) error {
	return exit.Errorf(code, "--once %s: the command was not started: %s", duration.Format(l.cfg.once), why)
}

// skip returns the result of a caller that a success covers. Its text is empty for an ordinary skip under cron.
func (l *onceLocker) skip(done *jobs.Done) error {
	when := ""
	if done.CallAge > 0 {
		when = " (started " + time.Now().Add(-done.CallAge).Round(time.Second).UTC().Format(time.RFC3339) + ")"
	}
	notice := fmt.Sprintf("%q: skipped, because %q has completed it%s", l.cfg.name(), cmp.Or(done.Label, "another client"), when)
	// A rerun under --once would record a success, which would skip a tick that comes within the period.
	const rerun = "to run it again, replace --once with --wait 1h"

	warning := done.NextTickWarning(l.cfg.now()-l.cfg.calledAt, l.cfg.once, "--once")
	switch {
	case warning != "":
		notice = fmt.Sprintf("warning: %s; %s; %s", notice, warning, rerun)
	case noticesAreHarmless(l.env):
		notice += "; " + rerun
	default:
		notice = ""
	}
	return &exit.Error{Code: exit.OK, Text: notice}
}

// noticesAreHarmless reports whether stderr is known to be a terminal or a log. cron mails any output, and nothing identifies it.
func noticesAreHarmless(env *cli.Env) bool {
	inPod := env.Getenv("KUBERNETES_SERVICE_HOST") != ""
	return cli.IsTerminal(env.RawErr) || inCI(env) || env.InJournal() || inPod
}

// recordSuccess records this caller's run, and releases its key. lost is set if the key had been taken away before.
func (l *onceLocker) recordSuccess(ctx context.Context, lock heldLock, run supervise.Result) (lost bool, err error) {
	success := jobs.Success{Run: l.cfg.run(), At: l.cfg.now(), Limit: clientconf.RecordTime(l.cfg.wait)}
	if run.Remains { // the key protects a surviving process for one more lease
		success.Delay = l.cfg.lease
	}

	notice := time.AfterFunc(releaseTimeout, func() {
		l.env.Warnf("%q: the command succeeded; trying for up to %s to record that",
			l.cfg.name(), duration.Format(success.Limit))
	})
	defer notice.Stop()
	return clienthook.RecordSuccess(ctx, lock.(*clientLock).All()[0], success)
}
