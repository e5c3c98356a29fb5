package lockcmd

import (
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// In all these tests the period is a minute.

func withoutHistory(cfg *node.Config) { cfg.Cluster.HistoryBytes = 0 }

// Each fault strikes at each stage of three callers' requests. An upgrade or a downgrade changes the revision in an outage.
func TestOnceThroughFaults(t *testing.T) {
	step := time.Millisecond
	if testing.Short() {
		step *= 3
	}
	for name, fault := range map[string]func(*virtual.Cluster, *release){
		"leader's crash": func(c *virtual.Cluster, _ *release) { c.Leader().Kill() },
		"outage":         func(c *virtual.Cluster, _ *release) { outage(c) },
		"other release": func(c *virtual.Cluster, r *release) {
			r.isOld.Store(!r.isOld.Load())
			stopFor(c, time.Second)
		},
	} {
		for at := time.Duration(0); at < 30*time.Millisecond; at += step {
			t.Run(fmt.Sprint(name, " at ", at), func(t *testing.T) {
				t.Parallel()
				underBothLeaders(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster, r *release) {
					want := callAll(t, r.callers(c)...)
					time.Sleep(at)
					fault(c, r)
					want(1, skipped)
				})
			})
		}
	}
}

// The record may be slow after an outage, for example at a full cluster. No waiter may start meanwhile.
func TestOnceKeepsItsKeyAfterAnOutage(t *testing.T) {
	underBothLeaders(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster, r *release) {
		l := r.caller(c, "web1")
		lock := l.mustAcquire(t)
		outage(c)
		time.Sleep(3 * l.cfg.lease)
		if state, err := l.Query(t.Context(), "job"); err != nil || state.Token == 0 {
			t.Errorf("the key is not held: %+v, %v", state, err)
		}
		l.mustSucceed(t, lock)
	})
}

// An outage prolongs the marker of the previous run. The callers start during that outage, or just after it.
func TestOnceRunsWhenItIsDueAfterAnOutage(t *testing.T) {
	for name, tune := range map[string]func(*node.Config){"history": nil, "no history": withoutHistory} {
		for _, tc := range []struct {
			calledAfter, down time.Duration
			runs              int32
		}{
			{5 * time.Minute, 10 * time.Minute, 1},
			{10 * time.Minute, 10 * time.Minute, 1},
			{30 * time.Second, 10 * time.Minute, 0},
			{30 * time.Second, 30 * time.Second, 0},
		} {
			t.Run(fmt.Sprint(name, tc), func(t *testing.T) {
				t.Parallel()
				virtual.Run(t, virtual.Config{Nodes: 1, Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
					callAll(t, virtualOnce(c))(1, skipped)
					stopFor(c, tc.down)
					callers := new(release).callers(c)
					for _, l := range callers {
						l.cfg.calledAt -= tc.down - tc.calledAfter
					}
					callAll(t, callers...)(tc.runs, skipped)
				})
			})
		}
	}
}

// The job succeeds during an outage, which lasts until just before the next run is due.
func TestLateSuccessDoesNotSwallowTheNextRun(t *testing.T) {
	for name, tune := range map[string]func(*node.Config){"history": nil, "no history": withoutHistory} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{Nodes: 1, Tune: tune}, func(t *testing.T, c *virtual.Cluster) {
				first := virtualOnce(c)
				lock := first.mustAcquire(t)
				wantWaiters := callAll(t, new(release).callers(c)...)
				time.Sleep(time.Second)

				recorded := make(chan struct{})
				go func() {
					defer close(recorded)
					time.Sleep(time.Second)
					first.mustSucceed(t, lock)
				}()
				stopFor(c, 10*time.Minute)
				<-recorded
				wantWaiters(0, skipped)
				callAll(t, new(release).callers(c)...)(1, skipped)
			})
		})
	}
}

// The machine is cut off as its job succeeds, so that its lock expires.
func TestSuccessAfterTheLockHasExpired(t *testing.T) {
	for away, want := range map[time.Duration]struct {
		code int
		runs int32
	}{30 * time.Second: {exit.OK, 0}, 2 * time.Minute: {exit.Indeterminate, 1}} {
		virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
			l := new(release).caller(c, "web1")
			lock := l.mustAcquire(t)
			c.Net.Isolate("web1")
			time.AfterFunc(away, c.Net.Heal)
			if got := l.finish(t, lock, supervise.Result{}); got.Code != want.code {
				t.Errorf("after %v: got %#v", away, got)
			}

			callAll(t, virtualOnce(c))(want.runs, skipped)
			time.Sleep(30 * time.Second)
			callAll(t, virtualOnce(c))(1-want.runs, skipped)
		})
	}
}

// A waiter queues behind a run, which ends while the waiter has no leader.
func TestOnceWaiterThatWasAbsent(t *testing.T) {
	const unknown, long = exit.Indeterminate, 3 * time.Minute
	for name, tc := range map[string]struct {
		succeeds       bool          // the first run
		away, outage   time.Duration // the waiter alone, and before that the whole cluster
		earlier        time.Duration // the waiter alone, while the first run goes on
		newLeader      bool          // it takes over just before the waiter returns
		noHistory      bool
		want, under019 int
	}{
		"cut off beyond the period":         {succeeds: true, away: long, want: unknown, under019: unknown},
		"and back under a new leader":       {succeeds: true, away: long, newLeader: true, want: unknown, under019: ran},
		"cut off within the period":         {succeeds: true, away: 40 * time.Second, want: skipped, under019: skipped},
		"cut off briefly, after a failure":  {away: 40 * time.Second, want: ran, under019: ran},
		"cut off for long, after a failure": {away: long, want: ran, under019: unknown},
		"the cluster was away":              {outage: long, want: ran, under019: ran},
		"a long wait with a healthy leader": {want: ran, under019: ran},
		"back before the run fails":         {earlier: long, want: ran, under019: ran},
		"back, and cut off again":           {earlier: long, succeeds: true, away: long, want: unknown, under019: unknown},
		"no history, cut off":               {noHistory: true, succeeds: true, away: long, want: unknown, under019: unknown},
		"no history, cut off briefly":       {noHistory: true, succeeds: true, away: 40 * time.Second, want: skipped, under019: skipped},
		"no history, the cluster was away":  {noHistory: true, outage: long, want: ran, under019: ran},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := virtual.Config{Nodes: 1}
			if tc.newLeader {
				cfg.Nodes = 3
			}
			if tc.noHistory {
				cfg.Tune = withoutHistory
			}
			underBothLeaders(t, cfg, func(t *testing.T, c *virtual.Cluster, r *release) {
				first := r.caller(c, "web1")
				lock := first.mustAcquire(t)
				waiter := r.caller(c, "waiter")
				got := make(chan int)
				go func() { got <- waiter.call(t) }()
				time.Sleep(long)

				if tc.earlier > 0 {
					c.Net.Isolate("waiter")
					time.Sleep(tc.earlier)
					c.Net.Heal()
					time.Sleep(20 * time.Second)
				}
				if tc.outage > 0 {
					stopFor(c, tc.outage)
					time.Sleep(long) // the new leader grows older than the period
				}
				if tc.away > 0 {
					c.Net.Isolate("waiter")
				}
				if tc.succeeds {
					first.mustSucceed(t, lock)
				} else {
					_ = lock.ReleaseAfter(t.Context(), 0)
				}
				time.Sleep(tc.away)
				if tc.newLeader {
					c.Transfer(c.Others(c.Leader())[0])
				}
				c.Net.Heal()

				want := tc.want
				if r.isOld.Load() {
					want = tc.under019
				}
				if code := <-got; code != want {
					t.Errorf("got %d, want %d", code, want)
				}
				if state, err := first.Query(t.Context(), "job"); err != nil || state.Token != 0 {
					t.Errorf("the key is still held: %+v, %v", state, err)
				}
			})
		})
	}
}

// A waiter that reads nothing must not be granted the key after the success.
func TestFrozenWaiterBlocksNothing(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		first := virtualOnce(c)
		lock := first.mustAcquire(t)
		want := callAll(t, new(release).caller(c, "waiter"))
		time.Sleep(time.Second)

		c.Net.Isolate("waiter")
		first.mustSucceed(t, lock)
		if token := c.Leader().Dial().Query("job").Token; token != 0 {
			t.Errorf("the key is held with token %d", token)
		}
		c.Net.Heal()
		want(0, skipped)
	})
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
		"probe":                      {value: jobs.MarkerProbe, wait: time.Hour, runs: 1},
		"probe during the wait":      {value: jobs.MarkerProbe, markedAt: time.Minute, held: true, wait: time.Hour, runs: 1},
		"ordinary key meanwhile":     {value: "not once: done", markedAt: time.Minute, held: true, wait: time.Hour, runs: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			underBothLeaders(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster, r *release) {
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

				callers := r.callers(c)
				for _, l := range callers {
					l.setWait(tc.wait)
				}
				if tc.outage {
					c.Nodes[0].Kill()
				}
				want := callAll(t, callers...)
				if tc.outage {
					time.Sleep(20 * time.Second)
					c.Nodes[0].Start()
				}
				if tc.markedAt > 0 {
					time.Sleep(tc.markedAt)
					take("job"+jobs.MarkerSuffix, tc.value, time.Minute)
				}
				want(tc.runs, skipped)
			})
		})
	}
}

// A recovery gives each marker its whole time again, as a restore does, and may pause grants. Under a leader of 0.19, a
// run that is due must wait for that marker to expire.
func TestOnceWithAMarkerFromOldData(t *testing.T) {
	const pause, due, noWait = 10 * time.Minute, 3 * time.Minute, time.Nanosecond
	for name, tc := range map[string]struct {
		took, down, pause, wait time.Duration
		runs                    int32
	}{
		"due":                              {down: due, pause: pause, runs: 1},
		"due, without a pause":             {down: due, runs: 1},
		"due, after a short pause":         {down: due, pause: 10 * time.Second, runs: 1},
		"due, with a short wait":           {down: due, wait: 5 * time.Second, runs: 1},
		"within the period":                {pause: pause},
		"within the period, with no pause": {},
		"within the period, with no wait":  {pause: pause, wait: noWait},
		"just after a long run":            {took: 5 * time.Minute, pause: pause},
		"after a long run, with no pause":  {took: 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			underBothLeaders(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster, r *release) {
				first := r.caller(c, "web1")
				lock := first.mustAcquire(t)
				time.Sleep(tc.took)
				first.mustSucceed(t, lock)
				recoverAfter(c, tc.down, tc.pause)

				var stderr clustertest.Log
				callers := r.callers(c)
				for _, l := range callers {
					l.env = cli.New(nil, nil, io.Discard, &stderr)
					if tc.wait > 0 {
						l.setWait(tc.wait)
					}
				}
				waitsForMarker := r.isOld.Load() && tc.down == due && tc.pause != pause
				if waitsForMarker && tc.wait > 0 {
					callAll(t, callers...)(0, exit.Timeout)
				} else {
					callAll(t, callers...)(tc.runs, skipped)
				}
				if stderr.Has("waiting, because the marker") != waitsForMarker {
					t.Errorf("stderr is %q", &stderr)
				}
			})
		})
	}
}

func recoverAfter(c *virtual.Cluster, down, pause time.Duration) {
	n := c.Nodes[0]
	n.Stop()
	time.Sleep(down)
	n.RecoverWithPause(pause)
	n.Start()
	c.WaitReady()
}

// The key was granted beside an outdated marker, which a leader of 0.19 cannot replace.
func TestSuccessBesideAnOutdatedMarkerAfterADowngrade(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		r := new(release)
		callAll(t, r.caller(c, "web1"))(1, skipped)
		recoverAfter(c, 3*time.Minute, 0)
		l := r.caller(c, "web1")
		lock := l.mustAcquire(t)

		r.isOld.Store(true)
		stopFor(c, time.Second)
		l.mustSucceed(t, lock)
		callAll(t, r.callers(c)...)(0, skipped)
	})
}

// A leader of 0.19 takes over while a success is reported. If that report has released the key, the lock was not lost.
func TestReportThatCrossesADowngrade(t *testing.T) {
	for name, tc := range map[string]struct {
		outage time.Duration
		broken bool
		code   int
	}{
		"within one attempt": {outage: time.Second},
		"between attempts":   {outage: 7 * time.Second},
		"after a break":      {outage: time.Second, broken: true, code: exit.Lost},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				r := new(release)
				l := r.caller(c, "web1")
				l.cfg.lease = time.Minute
				lock := l.mustAcquire(t)
				lock.Remaining() // as the supervisor does, which notes the lease deadline
				downgrade := func() {
					r.isOld.Store(true)
					c.Nodes[0].Kill()
					c.Net.Reset(c.Nodes[0].Host, "web1")
					c.Net.Heal()
					time.Sleep(tc.outage)
					c.Nodes[0].Start()
				}

				var background sync.WaitGroup
				if tc.broken {
					if err := c.Client().ReleaseToken(t.Context(), "job", lock.Grants()["job"].token); err != nil {
						t.Fatal(err)
					}
					downgrade()
				} else {
					c.Net.Cut(c.Nodes[0].Host, "web1") // the report is committed, and its reply is lost
					background.Go(func() {
						time.Sleep(virtual.Prompt)
						downgrade()
					})
				}

				if got := l.finish(t, lock, supervise.Result{}); got.Code != tc.code {
					t.Errorf("got %#v", got)
				}
				background.Wait()
				callAll(t, r.callers(c)...)(0, skipped)
			})
		})
	}
}

func TestSignalEndsTheRecordingAtOnce(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		l := virtualOnce(c)
		lock := l.mustAcquire(t)
		c.Nodes[0].Freeze()

		r := releaser{env: l.env, cfg: l.cfg, warn: t.Logf}
		untilSignal, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := l.recordSuccess(untilSignal, r, lock, supervise.Result{})
		if took := time.Since(start); err == nil || took != time.Second {
			t.Errorf("got %v after %v", err, took)
		}

		c.Nodes[0].Thaw()
		r.bestEffort(lock, 0)
	})
}
