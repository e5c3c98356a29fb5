package lockcmd

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// In all these tests the period is a minute.

func withoutHistory(cfg *node.Config) { cfg.Cluster.HistoryBytes = 0 }

// Each fault strikes at each stage of three callers' requests.
func TestOnceThroughFaults(t *testing.T) {
	step := time.Millisecond
	if testing.Short() {
		step *= 3
	}
	for name, fault := range map[string]func(*virtual.Cluster){
		"leader's crash": func(c *virtual.Cluster) { c.Leader().Kill() },
		"short outage":   func(c *virtual.Cluster) { stopFor(c, time.Second) },
		"outage":         outage,
	} {
		for at := time.Duration(0); at < 30*time.Millisecond; at += step {
			t.Run(fmt.Sprint(name, " at ", at), func(t *testing.T) {
				t.Parallel()
				virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
					want := callAll(t, threeCallers(c)...)
					time.Sleep(at)
					fault(c)
					want(1, skipped)
				})
			})
		}
	}
}

// The record may be slow after an outage, for example at a full cluster. No waiter may start meanwhile.
func TestOnceKeepsItsKeyAfterAnOutage(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		l := callerOn(c, "web1")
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
					callers := threeCallers(c)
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
				wantWaiters := callAll(t, threeCallers(c)...)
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
				callAll(t, threeCallers(c)...)(1, skipped)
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
			l := callerOn(c, "web1")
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
		succeeds     bool          // the first run
		away, outage time.Duration // the waiter alone, and before that the whole cluster
		earlier      time.Duration // the waiter alone, while the first run goes on
		newLeader    bool          // it takes over just before the waiter returns
		noHistory    bool
		want         int
	}{
		"cut off beyond the period":         {succeeds: true, away: long, want: unknown},
		"and back under a new leader":       {succeeds: true, away: long, newLeader: true, want: unknown},
		"cut off within the period":         {succeeds: true, away: 40 * time.Second, want: skipped},
		"cut off briefly, after a failure":  {away: 40 * time.Second, want: ran},
		"cut off for long, after a failure": {away: long, want: ran},
		"the cluster was away":              {outage: long, want: ran},
		"a long wait with a healthy leader": {want: ran},
		"back before the run fails":         {earlier: long, want: ran},
		"back, and cut off again":           {earlier: long, succeeds: true, away: long, want: unknown},
		"no history, cut off":               {noHistory: true, succeeds: true, away: long, want: unknown},
		"no history, cut off briefly":       {noHistory: true, succeeds: true, away: 40 * time.Second, want: skipped},
		"no history, the cluster was away":  {noHistory: true, outage: long, want: ran},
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
			virtual.Run(t, cfg, func(t *testing.T, c *virtual.Cluster) {
				first := callerOn(c, "web1")
				lock := first.mustAcquire(t)
				waiter := callerOn(c, "waiter")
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

// A waiter that reads nothing must not be granted the key after the success.
func TestFrozenWaiterBlocksNothing(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		first := virtualOnce(c)
		lock := first.mustAcquire(t)
		want := callAll(t, callerOn(c, "waiter"))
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
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				other := c.Client()
				take := func(key, value string, lease time.Duration) {
					_, err := other.TryAcquire(t.Context(), key, client.WithValue(value), client.WithLease(lease), client.WithoutRenewal())
					if err != nil {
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

				callers := threeCallers(c)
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

// A recovery gives each marker its whole time again, as a restore does, and may pause grants.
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
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				first := callerOn(c, "web1")
				lock := first.mustAcquire(t)
				time.Sleep(tc.took)
				first.mustSucceed(t, lock)
				recoverAfter(c, tc.down, tc.pause)

				callers := threeCallers(c)
				for _, l := range callers {
					if tc.wait > 0 {
						l.setWait(tc.wait)
					}
				}
				callAll(t, callers...)(tc.runs, skipped)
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

func TestSignalEndsTheRecordingAtOnce(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		l := virtualOnce(c)
		lock := l.mustAcquire(t)
		c.Nodes[0].Freeze()

		r := releaser{env: l.env, cfg: l.cfg, warn: t.Logf}
		untilSignal, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := l.recordSuccess(untilSignal, lock, supervise.Result{})
		if took := time.Since(start); err == nil || took != time.Second {
			t.Errorf("got %v after %v", err, took)
		}

		c.Nodes[0].Thaw()
		r.bestEffort(lock, 0)
	})
}
