package lockcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
)

// fakeLocker delegates Acquire to a test's function.
type fakeLocker struct {
	acquire func(ctx context.Context) (heldLock, error)
}

func (l *fakeLocker) Acquire(ctx context.Context) (heldLock, error) {
	return l.acquire(ctx)
}

func (l *fakeLocker) Cluster() string { return "test" }
func (l *fakeLocker) Close()          {}

// fakeGrant is a lock that never expires.
type fakeGrant struct {
	lost       chan struct{}
	key        string
	releaseErr error
	released   int
	delay      time.Duration // of the last release
}

func newFakeGrant() *fakeGrant { return &fakeGrant{key: "key", lost: make(chan struct{})} }

func (g *fakeGrant) Remaining() time.Duration { return time.Minute }
func (g *fakeGrant) Lost() <-chan struct{}    { return g.lost }
func (g *fakeGrant) Grants() map[string]grantID {
	return map[string]grantID{g.key: {token: 42, owner: 7}}
}

func (g *fakeGrant) ReleaseAfter(_ context.Context, delay time.Duration) error {
	g.released, g.delay = g.released+1, delay
	return g.releaseErr
}

// runLock runs "holdfast lock key -- sh -c SCRIPT" on a fake lock.
func runLock(t *testing.T, locks locker, script string, flags ...string) (code int, stderr string) {
	t.Helper()
	return runLockOpening(t, func(context.Context, *lockConfig) (locker, error) { return locks, nil }, script, flags...)
}

func runLockOpening(t *testing.T, open func(context.Context, *lockConfig) (locker, error), script string, flags ...string) (code int, stderr string) {
	t.Helper()
	var errs bytes.Buffer
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	env := cli.New([]string{"PATH=" + os.Getenv("PATH"), "HOLDFAST_TOKEN=1"}, null, os.Stdout, &errs)
	code = execute(t, env, open, slices.Concat([]string{"lock", "key"}, flags, []string{"--", "sh", "-c", script}))
	return code, errs.String()
}

// TestMain lets the test binary act as the watchdog.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == supervise.WatchdogName {
		if err := newWatchdog().RunE(nil, os.Args[2:]); err != nil {
			panic(err)
		}
		return
	}
	os.Setenv("GORACE", "atexit_sleep_ms=0") // saves a second per watchdog
	m.Run()
}

// execute runs a command line of "holdfast lock" that gets its locks from open. It reaps all children of the test, so
// its callers cannot be parallel.
func execute(t *testing.T, env *cli.Env, open func(context.Context, *lockConfig) (locker, error), args []string) int {
	cmd := lockCommand(env, &lockConfig{
		open:     func(ctx context.Context, _ *cli.Env, cfg *lockConfig) (locker, error) { return open(ctx, cfg) },
		watchdog: watchdogCommand(),
	})
	return cli.Execute(t.Context(), env, cli.Assemble(env, &cobra.Command{Use: "holdfast"}, cmd), args).Code
}

func granted(g *fakeGrant) locker {
	return &fakeLocker{func(context.Context) (heldLock, error) { return g, nil }}
}

func TestLockReleasesAndReturnsExitCode(t *testing.T) {
	out := filepath.Join(t.TempDir(), "out")
	g := newFakeGrant()
	code, stderr := runLock(t, granted(g), "echo $HOLDFAST_KEY $HOLDFAST_TOKEN $HOLDFAST_LEASE > "+out+"; exit 3")
	if code != 3 || g.released != 1 || stderr != "" {
		t.Errorf("code %d, released %d times, stderr %q", code, g.released, stderr)
	}
	if text, _ := os.ReadFile(out); string(text) != "key 42 15\n" {
		t.Errorf("the command saw %q", text)
	}
}

// Only the command gets a typed Ctrl-C. Unless holdfast passes it on, the calling script goes on to its next step.
func TestCtrlCIsPassedOnAfterALostLock(t *testing.T) {
	r := releaser{cfg: &lockConfig{lockRequest: &lockRequest{}}}
	for _, typed := range []bool{false, true} {
		got := exit.Of(r.finish(newFakeGrant(), supervise.Result{Started: true, Lost: true, Typed: typed}, 0))
		if got.Code != exit.Lost || got.Typed != typed {
			t.Errorf("typed %v: code %d, passed on %v", typed, got.Code, got.Typed)
		}
	}
}

func TestLeaveRunningReleasesBesideALeftover(t *testing.T) {
	out := filepath.Join(t.TempDir(), "pid")
	g := newFakeGrant()
	code, stderr := runLock(t, granted(g), "sleep 30 >/dev/null 2>&1 & echo $! >"+out+"; exit 3", "--leave-running")

	var pid int
	text, _ := os.ReadFile(out)
	if _, err := fmt.Sscan(string(text), &pid); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil || code != 3 || g.released != 1 || stderr != "" {
		t.Errorf("code %d, released %d times, stderr %q; kill the leftover: %v", code, g.released, stderr, err)
	}
}

func TestAtLeastCountsFromTheGrant(t *testing.T) {
	g := newFakeGrant()
	var grantedAt time.Time
	locks := &fakeLocker{func(context.Context) (heldLock, error) {
		time.Sleep(200 * time.Millisecond) // the wait does not count
		grantedAt = time.Now()
		return g, nil
	}}
	runLock(t, locks, "sleep 0.1", "--at-least", "1h")
	if used := time.Hour - g.delay; used < 100*time.Millisecond || used > time.Since(grantedAt) {
		t.Errorf("the release was delayed by %v, %v after the grant", g.delay, time.Since(grantedAt))
	}
}

func TestDefaultWaitEndsWithinTheMinimumHold(t *testing.T) {
	for flags, want := range map[string]time.Duration{
		"":                          30 * time.Second,
		"--at-least 30s":            10 * time.Second,
		"--at-least 10m":            30 * time.Second,
		"--at-least 2s":             0,
		"--at-least 30s --wait 30s": 30 * time.Second,
		"--at-least 30s --wait 0s":  0,
	} {
		var wait time.Duration
		runLockOpening(t, func(_ context.Context, cfg *lockConfig) (locker, error) {
			wait = cfg.wait
			return nil, exit.Errorf(exit.Unavailable, "no cluster")
		}, "true", strings.Fields(flags)...)
		if wait != want {
			t.Errorf("%q: the wait is %v, want %v", flags, wait, want)
		}
	}
}

func TestSurvivingProcessIsReportedAndKeepsTheLease(t *testing.T) {
	for _, result := range []supervise.Result{{Code: 3}, {Lost: true, Overran: true}, {Stopped: true}} {
		result.Remains = true
		var warning string
		g := newFakeGrant()
		cfg := &lockConfig{lockRequest: new(lockRequest)}
		r := releaser{cfg: cfg, warn: func(format string, _ ...any) { warning = format }}
		var err error
		if result.Stopped {
			err = r.finishStopped(g, result)
		} else {
			err = r.finish(g, result, 0)
		}
		if exit.Of(err).Code == exit.OK || g.released != 0 || !strings.Contains(warning, "next holder runs beside") {
			t.Errorf("%+v: %v, %d releases, warning %q", result, err, g.released, warning)
		}
	}
}

func TestLockReleaseErrors(t *testing.T) {
	for name, c := range map[string]struct {
		err     client.Error
		code    int
		message string
	}{
		"lost":        {client.Error{Kind: client.ErrNotHeld}, exit.Lost, "lost while the command ran"},
		"unreachable": {client.Error{Kind: client.ErrUnavailable}, 0, "stays held until its lease expires"},
		"repeated":    {client.Error{Kind: client.ErrNotHeld, Cause: client.ErrRepeated}, 0, ""},
	} {
		g := newFakeGrant()
		g.releaseErr = &c.err
		code, stderr := runLock(t, granted(g), "exit 0")
		if code != c.code || !strings.Contains(stderr, c.message) || c.message == "" && stderr != "" {
			t.Errorf("%s: code %d, stderr %q", name, code, stderr)
		}
	}
}

// A shell must turn the printed command back into the same key, whatever the key contains.
func TestFailedReleasePrintsItsCommand(t *testing.T) {
	for _, key := range []string{"key", "two  words", "it's $HOME; `id`", "--wait", `back\slash`, "tab\tand\x1b[31m", "ключ"} {
		for _, kind := range []error{client.ErrUnavailable, client.ErrIndeterminate} {
			var stderr bytes.Buffer
			env := cli.New(nil, nil, os.Stdout, &stderr)
			g := newFakeGrant()
			g.key, g.releaseErr = key, kind
			open := func(context.Context, *cli.Env, *lockConfig) (locker, error) { return granted(g), nil }
			cfg := &lockConfig{open: open, watchdog: watchdogCommand()}
			root := cli.Assemble(env, &cobra.Command{Use: "holdfast"}, lockCommand(env, cfg), newRelease(env))
			cli.Execute(t.Context(), env, root, []string{"lock", "--key=" + key, "--lease", "10m", "--endpoints", "a:1,b:2", "--", "/bin/sh", "-c", ":"})
			_, command, _ := strings.Cut(stderr.String(), "run: ")
			words, err := exec.Command("sh", "-c", `holdfast() { printf '%s|' "$@"; }; `+command).Output()
			if want := "release|--endpoints=a:1,b:2|--|" + key + "|42|"; err != nil || string(words) != want {
				t.Errorf("the shell ran %q, want %q: %v\n%s", words, want, err, &stderr)
			}
		}
	}
}

// TestInterruptWhileWaiting sends the signal while the acquire is in flight, with the grant both
// winning and losing the race.
func TestInterruptWhileWaiting(t *testing.T) {
	for _, grantWins := range []bool{false, true} {
		started := filepath.Join(t.TempDir(), "started")
		g := newFakeGrant()
		locks := &fakeLocker{func(ctx context.Context) (heldLock, error) {
			if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
				return nil, err
			}
			<-ctx.Done()
			if grantWins {
				return g, nil
			}
			return nil, ctx.Err()
		}}
		code, _ := runLock(t, locks, "touch "+started, "--at-least", "1h")
		if code != 128+int(syscall.SIGTERM) {
			t.Errorf("code %d", code)
		}
		if _, err := os.Stat(started); err == nil {
			t.Error("the command was started")
		}
		if grantWins != (g.released == 1) || g.delay != 0 {
			t.Errorf("released %d times, with a delay of %v", g.released, g.delay)
		}
	}
}

// A signal during leader discovery determines the exit code, whether discovery fails or is cancelled. A
// flood of SIGWINCH from a window resize must not displace it.
func TestLockInterruptDuringLeaderDiscovery(t *testing.T) {
	for name, open := range map[string]func(ctx context.Context) error{
		"no leader": func(context.Context) error { return client.ErrUnavailable },
		"cancelled": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		seen := make(chan os.Signal, 1)
		signal.Notify(seen, syscall.SIGTERM)
		code, stderr := runLockOpening(t, func(ctx context.Context, _ *lockConfig) (locker, error) {
			for range 100 {
				if err := syscall.Kill(os.Getpid(), syscall.SIGWINCH); err != nil {
					return nil, err
				}
			}
			if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
				return nil, err
			}
			<-seen // signal delivery is asynchronous
			return nil, open(ctx)
		}, "exit 0")
		signal.Stop(seen)
		if code != 128+int(syscall.SIGTERM) || stderr != "" {
			t.Errorf("%s: code %d, stderr %q", name, code, stderr)
		}
	}
}

func TestExitCodesOfClientErrors(t *testing.T) {
	for kind, want := range map[error]int{
		client.ErrNotHeld: 1, client.ErrUnavailable: 69, client.ErrBusy: 73, client.ErrTimeout: 75,
		client.ErrIndeterminate: 76, client.ErrRefused: 77, client.ErrUnsupported: 77, client.ErrWrongCluster: 77,
	} {
		err := fmt.Errorf("wrapped: %w", &client.Error{Op: "acquire", Key: "key", Kind: kind, Cause: errors.New("two\nlines")})
		e := exit.Of(err)
		if e.Code != want || strings.Contains(e.Text, "\n") {
			t.Errorf("%v: code %d, want %d; %q", kind, e.Code, want, e.Text)
		}
		g := &fakeLocker{func(context.Context) (heldLock, error) { return nil, err }}
		if code, _ := runLock(t, g, "exit 0"); code != want {
			t.Errorf("lock, %v: code %d, want %d", kind, code, want)
		}
	}
}

// suspendedGrant is a client lock on a machine that was suspended.
type suspendedGrant struct {
	*fakeGrant
	left time.Duration
	err  error
}

func (s *suspendedGrant) Expires() time.Time  { return time.Now().Add(s.left) }
func (s *suspendedGrant) All() []*client.Lock { return nil }
func (s *suspendedGrant) Err() error          { return s.err }

// Go's monotonic clock stops during a suspend, so the old lease deadline still appears to be in the
// future.
func TestLockRemainingAfterSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &suspendedGrant{fakeGrant: newFakeGrant(), left: 14 * time.Second}
		l := &clientLock{lockSet: s}
		if got := l.Remaining(); got < 10*time.Second {
			t.Fatalf("held lock: Remaining() = %v", got)
		}
		// A lock that is lost early keeps counting down.
		s.left, s.err = 0, client.ErrLost
		if got := l.Remaining(); got < 10*time.Second {
			t.Errorf("lock lost early: Remaining() = %v", got)
		}
		s.left = -time.Hour
		if got := l.Remaining(); got > 0 {
			t.Errorf("lease expired an hour ago: Remaining() = %v", got)
		}
	})
}
