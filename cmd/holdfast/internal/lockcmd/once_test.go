package lockcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestOncePeriodCountsFromTheSuccess(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		first := callerOn(c, "web1")
		lock := first.mustAcquire(t)
		time.Sleep(10 * time.Minute)
		first.mustSucceed(t, lock)

		time.Sleep(first.cfg.once - time.Second)
		callAll(t, threeCallers(c)...)(0, skipped)
		time.Sleep(2 * time.Second)
		callAll(t, threeCallers(c)...)(1, skipped)
	})
}

func TestOnceTakesTwoCommitsAndASkipNone(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		table := c.Leader().Parts().Cluster.Table()
		for _, want := range []uint64{2, 0} {
			l := virtualOnce(c)
			before := table.AppliedIndex()
			l.call(t)
			if commits := table.AppliedIndex() - before; commits != want {
				t.Errorf("%d commits, want %d", commits, want)
			}
		}
	})
}

// The lock is broken between its last renewal and the report.
func TestOnceReportsALockThatWasLost(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		l := callerOn(c, "web1")
		lock := l.mustAcquire(t)
		lock.Remaining() // as the supervisor does
		if err := c.Client().ReleaseToken(t.Context(), "job", lock.Grants()["job"].token); err != nil {
			t.Fatal(err)
		}
		if got := l.finish(t, lock, supervise.Result{}); got.Code != exit.Lost {
			t.Errorf("got %#v", got)
		}
		callAll(t, threeCallers(c)...)(0, skipped)
	})
}

func TestRecordedSuccessOfAJobThatOverran(t *testing.T) {
	for _, remains := range []bool{false, true} {
		virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
			l := callerOn(c, "web1")
			lock := l.mustAcquire(t)
			got := l.finish(t, lock, supervise.Result{Lost: true, Overran: true, Completed: true, Remains: remains})
			if got.Code != exit.Lost || !strings.Contains(got.Text, "success is recorded") {
				t.Errorf("got %#v", got)
			}

			time.Sleep(l.cfg.lease - time.Second)
			if held := c.Leader().Dial().Query("job").Token != 0; held != remains {
				t.Errorf("a process remains: %v, but the key is held: %v", remains, held)
			}
			callAll(t, threeCallers(c)...)(0, skipped)
			_ = lock.ReleaseAfter(t.Context(), 0) // the command exits instead
		})
	}
}

func TestBreakOfTheMarkerForcesARerun(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		callAll(t, virtualOnce(c))(1, skipped)
		token := c.Leader().Locks("").Locks[0].Token
		if err := c.Leader().Change("/v1/locks/break", adminapi.Change{Key: "job.holdfast-once", Token: token}); err != nil {
			t.Fatal(err)
		}

		// Even a caller that is cut off for a period has not missed that marker.
		time.Sleep(time.Second)
		l := callerOn(c, "web1")
		c.Net.Isolate("web1")
		want := callAll(t, l)
		time.Sleep(3 * time.Minute)
		c.Net.Heal()
		want(1, skipped)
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
		l := &onceLocker{&clientLocker{cfg: cfg}, env}
		if notice := exit.Of(l.skip(new(jobs.Done))).Text; (notice != "") != want {
			t.Errorf("%s: notice %q", variable, notice)
		}
	}
}

// A run takes an hour. The next one is due a little before or after its success, and is skipped with a warning.
func TestOnceAdvisesAShorterPeriodOnlyIfThatHelps(t *testing.T) {
	for _, due := range []time.Duration{-30 * time.Second, -time.Second, time.Second, 30 * time.Second} {
		virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
			first := callerOn(c, "web1")
			first.cfg.calledAt -= time.Hour - time.Minute
			lock := first.mustAcquire(t)

			skip := make(chan error)
			go func() {
				time.Sleep(time.Minute + due)
				_, err := callerOn(c, "web2").Acquire(t.Context())
				skip <- err
			}()
			time.Sleep(time.Minute)
			first.mustSucceed(t, lock)

			text := exit.Of(<-skip).Text
			if !strings.HasPrefix(text, "warning: ") || strings.Contains(text, "lower --once") != (due > 0) {
				t.Errorf("due %v after the success: %s", due, text)
			}
		})
	}
}

func TestOnceDefaultWait(t *testing.T) {
	for flags, want := range map[string]time.Duration{
		"--once 10m":               time.Hour,
		"--once 10m --at-most 15m": time.Hour,
		"--once 10m --at-most 1h":  3*time.Hour + 75*time.Second,
		"--once 1h --at-most 10m --kill-after 20m --lease 30m": 3 * time.Hour,
		"--once 10m --at-most 1h --wait 5s":                    5 * time.Second,
		"--once 10m --at-most 9h":                              24 * time.Hour,
		"--once 10m --at-most 1000000h":                        24 * time.Hour,
		"--once 1m --lease 5m":                                 time.Hour,
		"--at-most 1h":                                         client.DefaultWait,
	} {
		var stderr strings.Builder
		env := cli.New(nil, nil, io.Discard, &stderr)
		var wait time.Duration
		open := func(_ context.Context, cfg *lockConfig) (locker, error) {
			wait = cfg.wait
			return nil, client.ErrUnavailable
		}
		execute(t, env, open, strings.Fields("lock job "+flags+" -- true"))
		if wait != want || strings.Contains(stderr.String(), "warning") {
			t.Errorf("%s: wait %v, stderr %q; want %v", flags, wait, &stderr, want)
		}
	}
}

func TestOnceClaimsNoSuccessAfterALateSignal(t *testing.T) {
	r := releaser{cfg: &lockConfig{lockRequest: new(lockRequest)}, warn: t.Logf}
	err := exit.Of(r.finishOnce(newFakeGrant(), supervise.Result{}, false, exit.BySignal(syscall.SIGTERM)))
	if err.Code != exit.Indeterminate || strings.Contains(err.Text, "succeeded") {
		t.Errorf("%#v", err)
	}
}

// The job's other processes reach --at-most after its command has exited with 0, or the job succeeds. Before that, its
// lock may be broken, so that no release carries its result.
func TestCheckPassesOnlyForARunThatDidNotOverrun(t *testing.T) {
	overran := supervise.Result{Lost: true, Overran: true, Completed: true}
	for name, breakPath := range map[string]string{"held": "", "broken": "/v1/locks/break", "gracefully broken": "/v1/locks/break-graceful"} {
		for run, want := range map[supervise.Result]jobindex.Verdict{overran: jobindex.NoSuccess, {}: jobindex.Success} {
			t.Run(fmt.Sprint(name, " overran=", run.Overran), func(t *testing.T) {
				virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
					callAll(t, virtualOnce(c))(1, skipped)
					time.Sleep(10 * time.Minute)
					l := virtualOnce(c)
					lock := l.mustAcquire(t)
					if breakPath != "" {
						token := fmt.Sprint(lock.Grants()["job"].token)
						if err := c.Leader().Change(breakPath, adminapi.Change{Key: "job", Token: token}); err != nil {
							t.Fatal(err)
						}
					}
					l.finish(t, lock, run)
					callAll(t, threeCallers(c)...)(0, skipped)

					var list jobindex.List
					c.Leader().GetJSON("/v1/jobs?key=job", &list)
					if got := list.Check(time.Minute); got != want {
						t.Errorf("the verdict is %d, want %d: %+v", got, want, list.Jobs)
					}
					if list.Check(time.Hour) != jobindex.Success {
						t.Error("the earlier success is lost")
					}
				})
			})
		}
	}
}
