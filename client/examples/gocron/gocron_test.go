//go:build integration

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/jonboulle/clockwork"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/examples/internal/trial"
	"github.com/holdfast-lock/holdfast/client/gocronlock"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const period = 10 * time.Second

// lateClock is the clock of a machine that is behind.
type lateClock struct {
	clockwork.Clock
	behind time.Duration
}

func (c lateClock) Now() time.Time { return time.Now().Add(-c.behind) }

// schedulers are three copies of the example. The first has the earliest clock, and is the first to campaign.
// They fail the test if two runs overlap or belong to the same tick.
type schedulers struct {
	*testing.T
	cluster *virtual.Cluster
	workers []*trial.Worker

	mu      sync.Mutex
	next    time.Duration // how long the next run takes
	running int
	ticks   []time.Time
}

// withEachAdapter runs a test with the locker and with the elector. It begins a second before a tick.
func withEachAdapter(t *testing.T, test func(s *schedulers)) {
	for _, name := range []string{"locker", "elector"} {
		run := runWithLocker
		if name == "elector" {
			run = runWithElector
		}
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
				s := &schedulers{T: t, cluster: c}
				sleepUntil(period / 2)
				for i := range 3 {
					clock := lateClock{clockwork.NewRealClock(), time.Duration(i) * 700 * time.Millisecond}
					s.workers = append(s.workers, trial.Start(t, c, fmt.Sprint("worker", i), func(ctx context.Context, w *trial.Worker) error {
						return run(ctx, w.Client, w.Log, s.job, gocron.WithClock(clock), gocron.WithStopTimeout(time.Hour))
					}))
					time.Sleep(virtual.Prompt)
				}
				sleepUntil(period - time.Second)
				test(s)
			})
		})
	}
}

// sleepUntil sleeps until the next time that is offset after a tick.
func sleepUntil(offset time.Duration) {
	time.Sleep(time.Until(time.Now().Add(-offset).Truncate(period).Add(period + offset)))
}

// job cannot be interrupted, like most jobs.
func (s *schedulers) job(context.Context) error {
	s.mu.Lock()
	tick := time.Now().Truncate(period)
	if s.running > 0 || slices.Contains(s.ticks, tick) {
		s.Errorf("a run began at %v beside %d others, after runs for %v", time.Now(), s.running, s.ticks)
	}
	s.ticks = append(s.ticks, tick)
	s.running++
	duration := s.next
	s.next = 0
	s.mu.Unlock()

	time.Sleep(duration)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	return nil
}

// beginRun returns just after the next tick, whose run takes the given time.
func (s *schedulers) beginRun(duration time.Duration) {
	s.mu.Lock()
	s.next = duration
	s.mu.Unlock()
	sleepUntil(100 * time.Millisecond)
}

func (s *schedulers) runs() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.ticks)
}

// wantRuns requires a run for each of the next n ticks.
func (s *schedulers) wantRuns(n int) {
	s.Helper()
	sleepUntil(period - time.Millisecond)
	before := s.runs()
	time.Sleep(time.Duration(n) * period)
	if got := s.runs() - before; got != n {
		s.Errorf("%d runs in %d ticks", got, n)
	}
}

func TestOncePerTick(t *testing.T) {
	withEachAdapter(t, func(s *schedulers) {
		s.wantRuns(10)
		for _, w := range s.workers {
			if text := w.Warnings.String(); text != "" {
				s.Errorf("%s warned in a healthy cluster:\n%s", w.Name, text)
			}
		}
		s.beginRun(0)
		trial.CrashLeader(s.cluster)
		s.wantRuns(3)
	})
}

func TestLongestMinHold(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		const minHold = 10 * time.Minute
		cl := c.Client()
		locker, err := gocronlock.NewLocker(cl, gocronlock.LockerConfig{MinHold: minHold})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			lock, err := locker.Lock(t.Context(), "weekly")
			if err != nil {
				t.Fatal(err)
			}
			if err := lock.Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(minHold - time.Second)
			if _, err := locker.Lock(t.Context(), "weekly"); !errors.Is(err, client.ErrTimeout) {
				t.Fatalf("got %v within MinHold, want ErrTimeout", err)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestOutageIsReported(t *testing.T) {
	withEachAdapter(t, func(s *schedulers) {
		trial.Outage(s.cluster)
		for _, w := range s.workers[1:] { // an elected leader goes on while its lease lasts
			if text := w.Warnings.String(); strings.Count(text, "skipped a tick") < 2 {
				s.Errorf("%s did not report both ticks:\n%s", w.Name, text)
			}
		}
		time.Sleep(period)
		s.wantRuns(3)
	})
}

func TestRunOutlastsOutage(t *testing.T) {
	withEachAdapter(t, func(s *schedulers) {
		s.beginRun(75 * time.Second)
		trial.Outage(s.cluster)
		time.Sleep(time.Minute)
		s.wantRuns(3)
	})
}

func TestSchedulerStops(t *testing.T) {
	for _, duration := range []time.Duration{0, 25 * time.Second} {
		t.Run(fmt.Sprint("run of ", duration), func(t *testing.T) {
			withEachAdapter(t, func(s *schedulers) {
				s.beginRun(duration)
				s.workers[0].Stop()
				s.wantRuns(3)
			})
		})
	}
}

func TestSchedulerIsCutOff(t *testing.T) {
	withEachAdapter(t, func(s *schedulers) {
		s.cluster.Net.Isolate(s.workers[0].Name)
		time.Sleep(client.DefaultLease)
		s.wantRuns(3)
	})
}

// The request of the last scheduler arrives when the first one's minimum hold has ended.
func TestSlowRequestDoesNotRepeatTick(t *testing.T) {
	withEachAdapter(t, func(s *schedulers) {
		s.beginRun(0)
		late := s.cluster.Net.Host(s.workers[2].Name)
		late.Freeze()
		time.Sleep(5200 * time.Millisecond)
		late.Thaw()
		time.Sleep(period)
		s.wantRuns(3)
	})
}

func TestLockerReportsResults(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		next := make(chan func(context.Context) error, 1)
		var workers []*trial.Worker
		for i := range 3 {
			workers = append(workers, trial.Start(t, c, fmt.Sprint("worker", i), func(ctx context.Context, w *trial.Worker) error {
				return runWithLocker(ctx, w.Client, w.Log, func(ctx context.Context) error { return (<-next)(ctx) })
			}))
		}
		want := func(result string) {
			t.Helper()
			if got := trial.LastResult(c, "cron/report"); got != result {
				t.Errorf("the result is %q, want %q", got, result)
			}
		}

		next <- func(context.Context) error { return errors.New("no space left") }
		sleepUntil(time.Second)
		want("failed")

		next <- func(context.Context) error { time.Sleep(period / 2); return nil } // longer than the time limit of Lock
		time.Sleep(period + period/2)
		want("succeeded")

		next <- func(ctx context.Context) error { <-ctx.Done(); return nil }
		sleepUntil(time.Second)
		for _, w := range workers {
			w.Stop()
		}
		want("stopped")
	})
}

// A locker without a monitor lists nothing, and one whose monitor gocron lacks reports no success.
func TestRunWithoutAStatus(t *testing.T) {
	runTick(t, time.Second, 1, func(k *tick) {
		k.begin(k.machine("a"), 0)
		time.Sleep(period)
		if got := trial.LastResult(k.cluster, "job"); (got == "failed") != k.monitored || (got == "") == k.monitored {
			k.Errorf("the result is %q", got)
		}
	})
}

// The monitor also hears of jobs that use another locker or none, which may have the same name.
func TestEarlierStatusIsNoResult(t *testing.T) {
	runTick(t, time.Second, 1, func(k *tick) {
		m := k.machine("a")
		m.locker.Monitor().RecordJobTimingWithStatus(time.Now(), time.Now(), [16]byte{}, "job", nil, gocron.Success, nil)
		k.begin(m, 0)
		time.Sleep(period)
		if got := trial.LastResult(k.cluster, "job"); got != "failed" {
			k.Errorf("the result is %q", got)
		}
	})
}
