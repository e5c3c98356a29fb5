package lockcmd

import (
	"io"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// onceWait is the default of --wait with --once.
const onceWait = time.Hour

// virtualOnce returns the locker of "holdfast lock job --once 1m", whose call begins now.
func virtualOnce(c *virtual.Cluster, options ...client.Option) *onceLocker {
	env := cli.New(nil, nil, io.Discard, io.Discard)
	cfg := new(lockConfig)
	lockCommand(env, cfg) // sets the defaults
	cfg.keys = []string{"job"}
	cfg.once = time.Minute
	cfg.wait = onceWait
	cfg.results = jobs.Reporter{Key: "job", Scheduled: true}
	cfg.now = virtual.ClientClock
	cfg.calledAt = cfg.now()
	cl := c.Client(options...)
	return &onceLocker{&clientLocker{Client: cl, waiter: newWaiter(env, cfg.lockRequest), cfg: cfg}, env}
}

func (l *onceLocker) setWait(wait time.Duration) {
	l.cfg.wait = wait
	l.waiter.until = time.Now().Add(wait)
}

func (l *onceLocker) mustAcquire(t *testing.T) heldLock {
	t.Helper()
	lock, err := l.Acquire(t.Context())
	if err != nil {
		t.Fatalf("the job was not started: %#v", err)
	}
	return lock
}

// finish ends a run as the command does after exit code 0.
func (l *onceLocker) finish(t *testing.T, lock heldLock, run supervise.Result) *exit.Error {
	r := releaser{env: l.env, cfg: l.cfg, warn: t.Logf}
	l.cfg.recordRun(lock, resultOf(run))
	lost, err := l.recordSuccess(t.Context(), lock, run)
	return new(exit.Of(r.finishOnce(lock, run, lost, err)))
}

func (l *onceLocker) mustSucceed(t *testing.T, lock heldLock) {
	t.Helper()
	if got := l.finish(t, lock, supervise.Result{}); got.Code != exit.OK {
		t.Errorf("the success was not recorded: %#v", got)
	}
}

// ran stands for the exit code of a caller that has run the job, and skipped for that of one that has skipped it.
const ran, skipped = -1, exit.OK

// call runs a job that succeeds at once, unless the caller is not to run it.
func (l *onceLocker) call(t *testing.T) int {
	defer l.Close() // as the command does, which awaits the release of a grant that crossed its cancel
	lock, err := l.Acquire(t.Context())
	if err != nil {
		return exit.Of(err).Code
	}
	l.mustSucceed(t, lock)
	return ran
}

// callAll starts the callers. The function that it returns waits for them, and checks that the given number has run the
// job, and that the others have exited with code.
func callAll(t *testing.T, callers ...*onceLocker) (want func(runs int32, code int)) {
	var wg sync.WaitGroup
	codes := make([]int, len(callers))
	for i, l := range callers {
		wg.Go(func() { codes[i] = l.call(t) })
	}

	return func(runs int32, code int) {
		t.Helper()
		wg.Wait()
		for _, got := range codes {
			if got == ran {
				runs--
			} else if got != code {
				t.Errorf("the exit codes are %v, want %d", codes, code)
			}
		}
		if runs != 0 {
			t.Errorf("%d runs too few: %v", runs, codes)
		}
	}
}

// callerOn is virtualOnce on the given host.
func callerOn(c *virtual.Cluster, host string) *onceLocker {
	return virtualOnce(c, client.WithDialer(c.Net.Host(host).Dial))
}

func threeCallers(c *virtual.Cluster) []*onceLocker {
	return []*onceLocker{callerOn(c, "web1"), callerOn(c, "web2"), callerOn(c, "web3")}
}

// outage stops all nodes for longer than the default lease.
func outage(c *virtual.Cluster) { stopFor(c, 20*time.Second) }

func stopFor(c *virtual.Cluster, d time.Duration) {
	for _, n := range c.Nodes {
		n.Kill()
	}
	time.Sleep(d)
	for _, n := range c.Nodes {
		n.Start()
	}
}

func pauseGrants(t *testing.T, c *virtual.Cluster, d time.Duration) {
	t.Helper()
	if err := c.WaitLeader().Change("/v1/pause", adminapi.Change{PauseMS: new(d.Milliseconds())}); err != nil {
		t.Fatal(err)
	}
}
