package systemtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const oncePeriod = time.Minute

func succeed(context.Context) error { return nil }

// lastResult returns the result in the row of the key "job", or "" if it has no row.
func lastResult(c *virtual.Cluster) string {
	time.Sleep(time.Second) // for a release in the background
	var list jobindex.List
	c.WaitLeader().GetJSON("/v1/jobs?key=job", &list)
	if len(list.Jobs) == 0 {
		return ""
	}
	return list.Jobs[0].LastRun.ResultText()
}

// A function that is told to stop returns nil here, which must not count as a success.
func TestOnceMapsEachEndingToItsResult(t *testing.T) {
	type run struct {
		*virtual.Cluster
		ctx    context.Context
		cancel func()
		client *client.Client
	}
	errPanicked := errors.New("panicked")
	for name, tc := range map[string]struct {
		job    func(run) error
		result string
		err    error // of Once
	}{
		"success":      {func(run) error { return nil }, "succeeded", nil},
		"failure":      {func(run) error { return io.EOF }, "failed", io.EOF},
		"panic":        {func(run) error { panic(errPanicked) }, "failed", errPanicked},
		"cancel":       {func(r run) error { r.cancel(); return nil }, "stopped", context.Canceled},
		"maximum hold": {func(r run) error { <-r.ctx.Done(); return nil }, "overran", client.ErrNotHeld},
		"close":        {func(r run) error { r.client.Close(); return nil }, "lost", client.ErrNotHeld},
		"near expiry": {func(r run) error {
			r.Nodes[0].Freeze()
			<-r.ctx.Done()
			r.Nodes[0].Thaw()
			time.Sleep(time.Second) // a renewal saves the lock
			return nil
		}, "lost", client.ErrNotHeld},
	} {
		for _, form := range []string{"Once", "Do"} {
			t.Run(name+"/"+form, func(t *testing.T) {
				virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					cl := c.Client()
					f := func(ctx context.Context) error { return tc.job(run{c, ctx, cancel, cl}) }

					ran := true
					var err error
					func() {
						defer func() {
							if p := recover(); p != nil {
								err = p.(error)
							}
						}()
						if form == "Once" {
							ran, err = cl.Once(ctx, "job", oncePeriod, f, client.WithAtMost(30*time.Second))
						} else {
							_ = cl.Do(ctx, "job", f, client.WithAtMost(30*time.Second), client.WithAtLeast(time.Second), client.WithListing())
						}
					}()
					if got := lastResult(c); got != tc.result {
						t.Errorf("the result is %q", got)
					}
					if form == "Do" {
						return
					}

					if !ran || !errors.Is(err, tc.err) {
						t.Errorf("Once returned %t, %v", ran, err)
					}
					ran, err = c.Client().Once(t.Context(), "job", oncePeriod, succeed, client.WithWait(0))
					if ran != (tc.err != nil) || err != nil {
						t.Errorf("the next caller got %t, %v", ran, err)
					}
				})
			})
		}
	}
}

// A waiter queues behind a run, which ends while the waiter has no leader.
func TestOnceAfterAnAbsence(t *testing.T) {
	for name, tc := range map[string]struct {
		first        error         // the result of the first run
		away, outage time.Duration // of the waiter alone, and of the whole cluster
		runs         bool
		err          error
	}{
		"cut off beyond the period":        {away: 3 * oncePeriod, err: client.ErrUnknownRun},
		"cut off within the period":        {away: oncePeriod / 2},
		"cut off briefly, after a failure": {first: io.EOF, away: oncePeriod / 2, runs: true},
		"the cluster was away":             {first: io.EOF, outage: 3 * oncePeriod, runs: true},
		"a long wait":                      {first: io.EOF, runs: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				var waiter sync.WaitGroup
				wait := func() {
					cl := c.Client(client.WithDialer(c.Net.Host("waiter").Dial))
					if ran, err := cl.Once(t.Context(), "job", oncePeriod, succeed); ran != tc.runs || !errors.Is(err, tc.err) {
						t.Errorf("the waiter got %t, %v", ran, err)
					}
				}
				_, _ = c.Client().Once(t.Context(), "job", oncePeriod, func(context.Context) error {
					waiter.Go(wait)
					time.Sleep(3 * oncePeriod)
					if tc.away > 0 {
						c.Net.Isolate("waiter")
					}
					if tc.outage > 0 {
						c.Nodes[0].Stop()
					}
					return tc.first
				})

				time.Sleep(tc.away + tc.outage)
				c.Net.Heal()
				if tc.outage > 0 {
					c.Nodes[0].Start()
				}
				waiter.Wait()
			})
		})
	}
}

// The leader is away for longer than the lease and the maximum hold.
func TestOnceKeepsItsKeyUntilTheRecord(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		var log clustertest.Log
		var lost atomic.Int32
		cl := c.Client(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))),
			client.WithHooks(client.Hooks{Lost: func(_ *client.Lock, why error) {
				if strings.Contains(why.Error(), "maximum hold") {
					lost.Add(1)
				}
			}}))

		var others sync.WaitGroup
		ran, err := cl.Once(t.Context(), "job", 10*oncePeriod, func(context.Context) error {
			others.Go(func() {
				if ran, err := c.Client().Once(t.Context(), "job", 10*oncePeriod, succeed); ran || err != nil {
					t.Errorf("the waiter got %t, %v", ran, err)
				}
			})
			time.Sleep(time.Second)
			c.Nodes[0].Kill()
			others.Go(func() {
				time.Sleep(2 * oncePeriod)
				c.Nodes[0].Start()
			})
			return nil
		}, client.WithAtMost(5*time.Second))
		others.Wait()

		if !ran || err != nil || lost.Load() != 0 {
			t.Errorf("Once returned %t, %v, after %d losses at the maximum hold", ran, err, lost.Load())
		}
		if text := log.String(); strings.Count(text, "the job has succeeded") != 1 || strings.Contains(text, "still renewed") {
			t.Errorf("the log is:\n%s", text)
		}
	})
}

// No error of a success that is not recorded may pass for a skip, or for a job that has not run.
func TestOnceGivesUpARecord(t *testing.T) {
	for name, tc := range map[string]struct {
		interrupt func(cancel func(), cl *client.Client)
		earliest  time.Duration
	}{
		"end of the time": {func(func(), *client.Client) {}, time.Minute},
		"cancel":          {func(cancel func(), _ *client.Client) { cancel() }, time.Second},
		"close":           {func(_ func(), cl *client.Client) { cl.Close() }, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				cl := c.Client()
				start := time.Now()
				ran, err := cl.Once(ctx, "job", oncePeriod, func(context.Context) error {
					c.Nodes[0].Kill()
					time.AfterFunc(time.Second, func() { tc.interrupt(cancel, cl) })
					return nil
				}, client.WithWait(0))

				took := time.Since(start)
				if !ran || !errors.Is(err, client.ErrNotRecorded) || took < tc.earliest || took > tc.earliest+11*time.Second {
					t.Errorf("Once returned %t, %v after %v", ran, err, took)
				}
				for _, other := range []error{client.ErrTimeout, client.ErrUnavailable, client.ErrRefused, client.ErrClosed, context.Canceled} {
					if errors.Is(err, other) {
						t.Errorf("%v matches %v", err, other)
					}
				}
				t.Log(err)
				c.Nodes[0].Start()
			})
		})
	}
}

// A pause of grants withholds the key for longer than a success is remembered.
func TestOnceDuringAPause(t *testing.T) {
	for _, complete := range []bool{true, false} {
		t.Run(fmt.Sprint("complete=", complete), func(t *testing.T) {
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				cl := c.Client()
				_, _ = cl.Once(t.Context(), "job", oncePeriod, func(context.Context) error {
					if err := c.Leader().Change("/v1/pause", adminapi.Change{PauseMS: new((10 * oncePeriod).Milliseconds())}); err != nil {
						t.Error(err)
					}
					if complete {
						return nil
					}
					return io.EOF
				})
				if ran, err := cl.Once(t.Context(), "job", oncePeriod, succeed); ran == complete || err != nil {
					t.Errorf("the next caller got %t, %v", ran, err)
				}
			})
		})
	}
}

func TestListingIsRefusedWithoutAFunctionOfOneKey(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		cl := c.Client()
		opts := []client.AcquireOption{client.WithAtLeast(time.Second), client.WithListing()}
		_, acquireErr := cl.Acquire(t.Context(), "job", opts...)
		for form, err := range map[string]error{
			"Acquire":  acquireErr,
			"DoAll":    cl.DoAll(t.Context(), []string{"job"}, func(context.Context, *client.Locks) error { return nil }, opts...),
			"Campaign": cl.Campaign(t.Context(), "job", func(context.Context, uint64) error { return nil }, opts...),
			"shared":   cl.Do(t.Context(), "job", succeed, append(opts, client.WithShared())...),
		} {
			if !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), "WithListing") {
				t.Errorf("%s returned %v", form, err)
			}
		}
	})
}

// The job's own lock is safe. Only its caller's context ends, with a cause that is about another lock.
func TestLossOfAnEnclosingLockStopsAJob(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		cl := c.Client()
		_ = cl.Do(t.Context(), "scheduler", func(ctx context.Context) error {
			ran, err := cl.Once(ctx, "job", oncePeriod, func(ctx context.Context) error {
				<-ctx.Done()
				return nil
			})
			if !ran || !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrNotHeld) {
				t.Errorf("Once returned %t, %v", ran, err)
			}
			return nil
		}, client.WithAtMost(time.Second))

		if got := lastResult(c); got != "stopped" {
			t.Errorf("the result is %q", got)
		}
	})
}

// Metrics count the errors of Hooks.Done, and most calls of a healthy job are skips.
func TestSkipIsNoErrorForTheHooks(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		var acquires []error
		cl := c.Client(client.WithHooks(client.Hooks{Done: func(op, _ string, _ time.Duration, err error) {
			if op == "acquire" {
				acquires = append(acquires, err)
			}
		}}))

		_, _ = cl.Once(t.Context(), "job", oncePeriod, func(ctx context.Context) error {
			_, _ = cl.Once(ctx, "job", oncePeriod, succeed, client.WithWait(0))
			return nil
		})
		_, _ = cl.Once(t.Context(), "job", oncePeriod, succeed)
		if len(acquires) != 3 || acquires[0] != nil || !errors.Is(acquires[1], client.ErrTimeout) || acquires[2] != nil {
			t.Errorf("a run, a timeout and a skip were reported as %v", acquires)
		}
	})
}

// A program calls its job every few seconds, so it meets the condition of the warning for a tenth of each period.
func TestSkipsOfTheNextTickWarnOnceAMinute(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		var log clustertest.Log
		cl := c.Client(client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		const period = 25 * time.Minute
		wantAfter := func(d time.Duration, want int) {
			t.Helper()
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(5 * time.Second) {
				if _, err := cl.Once(t.Context(), "job", period, succeed); err != nil {
					t.Fatal(err)
				}
			}
			if got := strings.Count(log.String(), "next scheduled run"); got != want {
				t.Errorf("%d warnings, want %d:\n%s", got, want, &log)
			}
		}
		wantAfter(22*time.Minute, 0)
		wantAfter(time.Minute, 1)
		wantAfter(3*time.Minute, 3)
	})
}

// slowWriter takes a second for each write.
type slowWriter struct{ io.Writer }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Second)
	return w.Writer.Write(p)
}

// A program may exit as soon as Once returns, without closing its client.
func TestWarningOfTheNextTickIsWrittenBeforeTheSkipReturns(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		_, err := c.Client().Once(t.Context(), "job", oncePeriod, succeed)
		check(t, err)
		time.Sleep(oncePeriod - 3*time.Second)

		var log clustertest.Log
		logger := slog.New(slog.NewTextHandler(slowWriter{&log}, &slog.HandlerOptions{Level: slog.LevelWarn}))
		ran, err := c.Client(client.WithLogger(logger)).Once(t.Context(), "job", oncePeriod, succeed)
		if ran || err != nil || !log.Has("was due") {
			t.Errorf("ran %v, error %v, log %q", ran, err, &log)
		}
	})
}
