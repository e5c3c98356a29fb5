package lockcmd

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// TestOnceThroughOutages stops all nodes at each stage of three callers' checks and of the record.
func TestOnceThroughOutages(t *testing.T) {
	for at := time.Duration(0); at < 30*time.Millisecond; at += 2 * time.Millisecond {
		t.Run(at.String(), func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
				var runs atomic.Int32
				var callers sync.WaitGroup
				for _, l := range []*onceLocker{virtualOnce(c), virtualOnce(c), virtualOnce(c)} {
					callers.Go(func() {
						lock, err := l.Acquire(t.Context())
						if err == nil {
							runs.Add(1)
							r := releaser{env: l.env, cfg: l.cfg, warn: t.Logf}
							err = r.finishOnce(lock, supervise.Result{}, l.recordSuccess(t.Context()))
						}
						if exit.Of(err).Code != exit.OK {
							t.Error(err)
						}
					})
				}
				time.Sleep(at)
				outage(c)
				callers.Wait()
				if runs.Load() != 1 {
					t.Errorf("the job ran %d times", runs.Load())
				}
			})
		})
	}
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

// The record may be slow after an outage, for example at a full cluster. No waiter may start meanwhile.
func TestOnceKeepsItsKeyAfterAnOutage(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		l := virtualOnce(c)
		lock, err := l.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer releaser{env: l.env, cfg: l.cfg, warn: t.Logf}.bestEffort(lock, 0)
		outage(c)
		time.Sleep(3 * l.cfg.lease)
		if state, err := l.Query(t.Context(), "job"); err != nil || state.Token == 0 {
			t.Errorf("the key is not held: %+v, %v", state, err)
		}
	})
}

// A waiter queues behind a run, which ends while the waiter has no leader. The period is a minute.
func TestOnceWaiterThatWasAbsent(t *testing.T) {
	const skips, runs = exit.OK, -1
	for name, tc := range map[string]struct {
		succeeds     bool          // the first run
		away, outage time.Duration // the waiter alone, and then the whole cluster
		earlier      time.Duration // the waiter alone, while the first run goes on
		want         int
	}{
		"cut off beyond the period":         {succeeds: true, away: 3 * time.Minute, want: exit.Indeterminate},
		"cut off within the period":         {succeeds: true, away: 40 * time.Second, want: skips},
		"cut off briefly, after a failure":  {away: 40 * time.Second, want: runs},
		"the cluster was away":              {outage: 3 * time.Minute, want: runs},
		"a long wait with a healthy leader": {want: runs},
		"back before the run fails":         {earlier: 3 * time.Minute, want: runs},
		"back, and cut off again":           {earlier: 3 * time.Minute, succeeds: true, away: 3 * time.Minute, want: exit.Indeterminate},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
				first := virtualOnce(c)
				lock, err := first.Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}

				waiter := virtualOnce(c, client.WithDialer(c.Net.Host("waiter").Dial))
				got := make(chan int)
				go func() {
					lock, err := waiter.Acquire(t.Context())
					if err != nil {
						waiter.Close() // as the command does, which awaits the release of a grant that crossed its cancel
						got <- exit.Of(err).Code
						return
					}
					_ = lock.ReleaseAfter(t.Context(), 0)
					got <- runs
				}()
				time.Sleep(3 * time.Minute)

				if tc.earlier > 0 {
					c.Net.Isolate("waiter")
					time.Sleep(tc.earlier)
					c.Net.Heal()
					time.Sleep(20 * time.Second)
				}
				if tc.outage > 0 {
					stopFor(c, tc.outage)
					time.Sleep(3 * time.Minute) // the new leader grows older than the period
				}
				if tc.away > 0 {
					c.Net.Isolate("waiter")
				}
				if tc.succeeds {
					if err := first.recordSuccess(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
				_ = lock.ReleaseAfter(t.Context(), 0)
				time.Sleep(tc.away)
				c.Net.Heal()

				if code := <-got; code != tc.want {
					t.Errorf("got %d, want %d", code, tc.want)
				}
				if state, err := first.Query(t.Context(), "job"); err != nil || state.Token != 0 {
					t.Errorf("the key is still held: %+v, %v", state, err)
				}
			})
		})
	}
}

func TestOncePeriodCountsFromTheSuccess(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		l := virtualOnce(c)
		l.waiter.until = time.Now().Add(l.cfg.wait - time.Hour) // it was called an hour ago
		if err := l.recordSuccess(t.Context()); err != nil {
			t.Fatal(err)
		}
		l = virtualOnce(c)
		time.Sleep(l.cfg.once - time.Second)
		if _, err := l.Acquire(t.Context()); err == nil || exit.Of(err).Code != exit.OK {
			t.Fatalf("within the period: got %v, want a skip", err)
		}
		time.Sleep(2 * time.Second)
		l = virtualOnce(c)
		lock, err := l.Acquire(t.Context())
		if err != nil {
			t.Fatalf("after the period: %#v", err)
		}
		if err := lock.ReleaseAfter(t.Context(), 0); err != nil {
			t.Error(err)
		}
	})
}

func TestOnceReportsASkipExceptUnderCron(t *testing.T) {
	for variable, want := range map[string]bool{
		"CI=true": true, "KUBERNETES_SERVICE_HOST=10.0.0.1": true,
		"CI=false": false, "MAILTO=root": false, "JOURNAL_STREAM=8:1": false, // cron passes on its own stream's name
	} {
		env := cli.New([]string{variable}, nil, io.Discard, io.Discard)
		cfg := new(lockConfig)
		lockCommand(env, cfg)
		cfg.keys = []string{"job"}
		l := newOnceLocker(&clientLocker{waiter: newWaiter(env, cfg.lockRequest)}, env, cfg)
		if notice := l.skipNotice(&client.Holder{Value: jobs.MarkerDone}, 0); (notice != "") != want {
			t.Errorf("%s: notice %q", variable, notice)
		}
	}
}

// A run takes an hour. The next one is due a little before or after its success, and is skipped with a warning.
func TestOnceAdvisesAShorterPeriodOnlyIfThatHelps(t *testing.T) {
	for _, due := range []time.Duration{-30 * time.Second, -time.Second, time.Second, 30 * time.Second} {
		virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
			first := virtualOnce(c)
			first.waiter.until = time.Now().Add(first.cfg.wait - time.Hour)
			lock, err := first.Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			skipped := make(chan error)
			go func() {
				time.Sleep(time.Minute + due)
				_, err := virtualOnce(c).Acquire(t.Context())
				skipped <- err
			}()
			time.Sleep(time.Minute)
			r := releaser{env: first.env, cfg: first.cfg, warn: t.Logf}
			if err := r.finishOnce(lock, supervise.Result{}, first.recordSuccess(t.Context())); exit.Of(err).Code != exit.OK {
				t.Error(err)
			}

			text := exit.Of(<-skipped).Text
			if !strings.HasPrefix(text, "warning: ") || strings.Contains(text, "lower --once") != (due > 0) {
				t.Errorf("due %v after the success: %s", due, text)
			}
		})
	}
}

func TestOnceDefaultWaitAndWarning(t *testing.T) {
	for flags, want := range map[string]struct {
		wait    time.Duration
		warning bool
	}{
		"--once 10m":               {wait: time.Hour},
		"--once 10m --at-most 15m": {wait: time.Hour},
		"--once 10m --at-most 1h":  {wait: 3*time.Hour + 75*time.Second},
		"--once 1h --at-most 10m --kill-after 20m --lease 30m": {wait: 3 * time.Hour},
		"--once 10m --at-most 1h --wait 5s":                    {wait: 5 * time.Second},
		"--once 10m --at-most 9h":                              {wait: 24 * time.Hour},
		"--once 10m --at-most 1000000h":                        {wait: 24 * time.Hour},
		"--once 16s":                                           {wait: time.Hour},
		"--once 15s":                                           {wait: time.Hour, warning: true},
		"--once 1m --lease 5m":                                 {wait: time.Hour, warning: true},
		"--at-most 1h":                                         {wait: client.DefaultWait},
	} {
		var stderr strings.Builder
		env := cli.New(nil, nil, io.Discard, &stderr)
		var wait time.Duration
		open := func(_ context.Context, cfg *lockConfig) (locker, error) {
			wait = cfg.wait
			return nil, client.ErrUnavailable
		}
		execute(t, env, open, strings.Fields("lock job "+flags+" -- true"))
		warned := strings.Contains(stderr.String(), "can run twice")
		if wait != want.wait || warned != want.warning {
			t.Errorf("%s: wait %v, stderr %q; want %+v", flags, wait, &stderr, want)
		}
	}
}

func TestOnceClaimsNoSuccessAfterALateSignal(t *testing.T) {
	r := releaser{cfg: &lockConfig{lockRequest: new(lockRequest)}, warn: t.Logf}
	err := exit.Of(r.finishOnce(newFakeGrant(), supervise.Result{}, exit.BySignal(syscall.SIGTERM)))
	if err.Code != exit.Indeterminate || strings.Contains(err.Text, "succeeded") {
		t.Errorf("%#v", err)
	}
}

// virtualOnce returns the locker of "holdfast lock job --once 1m".
func virtualOnce(c *virtual.Cluster, options ...client.Option) *onceLocker {
	env := cli.New(nil, nil, io.Discard, io.Discard)
	cfg := new(lockConfig)
	lockCommand(env, cfg) // sets the defaults
	cfg.keys = []string{"job"}
	cfg.once = time.Minute
	cfg.wait = onceWait
	return newOnceLocker(&clientLocker{Client: c.Client(append(options, cfg.reportResults())...), waiter: newWaiter(env, cfg.lockRequest)}, env, cfg)
}

func pauseGrants(t *testing.T, c *virtual.Cluster, d time.Duration) {
	t.Helper()
	if err := c.WaitLeader().Change("/v1/pause", adminapi.Change{PauseMS: new(d.Milliseconds())}); err != nil {
		t.Fatal(err)
	}
}

// Three callers cannot get the key for ten periods. They skip if the marker records a success at any time meanwhile.
// Otherwise one of them runs the job.
func TestOnceWhileTheKeyIsWithheld(t *testing.T) {
	const withheld = 10 * time.Minute
	for name, tc := range map[string]struct {
		value    string        // of the marker, which lasts for a period
		markedAt time.Duration // after the callers' start, or before it if 0
		held     bool          // another caller holds the key, and grants are not paused
		outage   bool          // the callers start without a leader
		wait     time.Duration
		runs     int32
	}{
		"success":                    {value: jobs.MarkerDone, wait: time.Hour},
		"success, short wait":        {value: jobs.MarkerDone},
		"success, then an outage":    {value: jobs.MarkerDone, outage: true, wait: time.Hour},
		"success during the wait":    {value: jobs.MarkerDone, markedAt: time.Minute, held: true, wait: time.Hour},
		"no success":                 {wait: time.Hour, runs: 1},
		"no success, then an outage": {outage: true, wait: time.Hour, runs: 1},
		"probe":                      {value: probeValue, wait: time.Hour, runs: 1},
		"probe during the wait":      {value: probeValue, markedAt: time.Minute, held: true, wait: time.Hour, runs: 1},
		"ordinary key":               {value: "not once: done", wait: time.Hour, runs: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				other := c.Client()
				take := func(key, value string, lease time.Duration) {
					if _, err := (marker{client: other, key: key}).take(t.Context(), value, lease); err != nil {
						t.Fatal(err)
					}
				}
				if tc.value != "" && tc.markedAt == 0 {
					take("job"+jobs.MarkerSuffix, tc.value, time.Minute)
				}
				if tc.held {
					take("job", "", withheld)
				} else {
					pauseGrants(t, c, withheld)
				}

				lockers := []*onceLocker{virtualOnce(c), virtualOnce(c), virtualOnce(c)}
				if tc.outage {
					c.Nodes[0].Kill()
				}
				var runs atomic.Int32
				var callers sync.WaitGroup
				for _, l := range lockers {
					l.cfg.wait = tc.wait
					l.waiter.until = time.Now().Add(tc.wait)
					callers.Go(func() {
						lock, err := l.Acquire(t.Context())
						if err == nil {
							runs.Add(1)
							r := releaser{env: l.env, cfg: l.cfg, warn: t.Logf}
							err = r.finishOnce(lock, supervise.Result{}, l.recordSuccess(t.Context()))
						}
						if exit.Of(err).Code != exit.OK {
							t.Error(err)
						}
					})
				}
				if tc.outage {
					time.Sleep(20 * time.Second)
					c.Nodes[0].Start()
				}
				if tc.markedAt > 0 {
					time.Sleep(tc.markedAt)
					take("job"+jobs.MarkerSuffix, tc.value, time.Minute)
				}

				callers.Wait()
				if runs.Load() != tc.runs {
					t.Errorf("the job ran %d times, want %d", runs.Load(), tc.runs)
				}
			})
		})
	}
}

// A recovery gives each marker its whole time again, as a restore does, and may pause grants. The period is a minute.
func TestOnceWithAMarkerFromOldData(t *testing.T) {
	const pause, due, noWait = 10 * time.Minute, 3 * time.Minute, time.Nanosecond
	for name, tc := range map[string]struct {
		took, down, pause, wait time.Duration
		runs                    int32
		code                    int
	}{
		"due":                              {down: due, pause: pause, runs: 1},
		"due, without a pause":             {down: due, runs: 1},
		"due, after a short pause":         {down: due, pause: 10 * time.Second, runs: 1},
		"due, with a short wait":           {down: due, wait: 5 * time.Second, code: exit.Timeout},
		"due, with no wait":                {down: due, wait: noWait, code: exit.Timeout},
		"within the period":                {pause: pause},
		"within the period, with no pause": {},
		"just after a long run":            {took: 5 * time.Minute, pause: pause},
		"after a long run, with no pause":  {took: 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				first := virtualOnce(c)
				time.Sleep(tc.took)
				if err := first.recordSuccess(t.Context()); err != nil {
					t.Fatal(err)
				}
				n := c.Nodes[0]
				n.Stop()
				time.Sleep(tc.down)
				n.RecoverWithPause(tc.pause)
				n.Start()
				c.WaitReady()

				var runs atomic.Int32
				var callers sync.WaitGroup
				var stderr clustertest.Log
				for _, l := range []*onceLocker{virtualOnce(c), virtualOnce(c), virtualOnce(c)} {
					l.env = cli.New(nil, nil, io.Discard, &stderr)
					if tc.wait > 0 {
						l.cfg.wait = tc.wait
						l.waiter.until = time.Now().Add(tc.wait)
					}
					callers.Go(func() {
						lock, err := l.Acquire(t.Context())
						if err == nil {
							runs.Add(1)
							err = errors.Join(l.recordSuccess(t.Context()), lock.ReleaseAfter(t.Context(), 0))
						}
						if exit.Of(err).Code != tc.code {
							t.Errorf("got %v, want exit code %d", err, tc.code)
						}
					})
				}
				callers.Wait()
				if runs.Load() != tc.runs {
					t.Errorf("the job ran %d times, want %d", runs.Load(), tc.runs)
				}
				waitsForMarker := tc.down == due && tc.pause != pause && tc.wait != noWait
				if stderr.Has("waiting, because the marker") != waitsForMarker {
					t.Errorf("stderr is %q", &stderr)
				}
			})
		})
	}
}
