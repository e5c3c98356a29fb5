//go:build integration

package tests

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A guardedResource is what the callers of a recipe work on. It fails the test if a job uses it too early or
// beside too many others.
type guardedResource struct {
	t         *testing.T
	limit     int32
	notBefore time.Time
	users     atomic.Int32
	completed atomic.Int32
}

// use occupies the resource until done is closed. It fails if the job is told to stop first.
func (r *guardedResource) use(ctx context.Context, done <-chan struct{}) error {
	users := r.users.Add(1)
	defer r.users.Add(-1)
	if users > r.limit {
		r.t.Errorf("%d jobs overlap, want at most %d", users, r.limit)
	}
	if early := time.Until(r.notBefore); early > 0 {
		r.t.Errorf("a job started %v before the pause of grants ended", early)
	}

	select {
	case <-done:
		r.completed.Add(1)
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A clusterEvent is what happens around the calls of a recipe. Its times count from the start of the test.
type clusterEvent struct {
	name   string
	freeze time.Duration // when the leader freezes; 0 is never
	pause  time.Duration // when the pause of grants ends
}

func (e clusterEvent) config() virtual.Config {
	var config virtual.Config
	if e.freeze == 0 {
		config.Nodes = 1 // heartbeats take most of a test's CPU
	}
	return config
}

const (
	callsStart = 5 * time.Second
	// longJob is how long the first jobs work. It exceeds a lease, and is shorter than the default wait.
	longJob = 20 * time.Second
)

var clusterEvents = [...]clusterEvent{
	{name: "leader freezes before the calls", freeze: callsStart - time.Millisecond},
	{name: "leader freezes before it replies", freeze: callsStart + virtual.DiskLatency},
	{name: "leader freezes during the work", freeze: callsStart + time.Second},
	{name: "short pause", pause: callsStart + 4*time.Second},
	{name: "long pause", pause: callsStart + client.DefaultWait + time.Second},
}

// A contendedRecipe is a function of the manual, which two more callers run than it admits at once.
type contendedRecipe struct {
	name  string
	keys  []string
	limit int32
	run   func(context.Context, *client.Client) error
	want  [len(clusterEvents)]string // how the calls end in each event
}

var contendedRecipes = []contendedRecipe{
	{
		"runReport", []string{"report"}, 1, runReport,
		[...]string{"1 done, 2 skipped", "1 done, 2 skipped", "1 done, 2 skipped", "1 done, 2 skipped", "3 busy"},
	},
	{
		"runLimitedReport", []string{"report"}, 1, runLimitedReport,
		[...]string{"3 done", "3 done", "3 done", "3 done", "3 busy"},
	},
	{
		"runScheduler", []string{"scheduler/leader"}, 1,
		func(ctx context.Context, cl *client.Client) error { return runScheduler(ctx, cl, "10.0.0.5:80") },
		[...]string{"3 done", "3 done", "3 done", "3 done", "3 done"},
	},
	{
		"runTests", []string{"test-databases"}, 8, runTests,
		[...]string{"10 done", "10 done", "10 done", "10 done", "10 done"},
	},
	{
		"transfer", []string{"x", "y"}, 1,
		func(ctx context.Context, cl *client.Client) error { return transfer(ctx, cl, "y", "x") },
		[...]string{"3 done", "3 done", "3 done", "3 done", "3 busy"},
	},
	{
		"work", []string{"jobs/a"}, 1,
		func(ctx context.Context, cl *client.Client) error { return work(ctx, cl, []string{"a"}) },
		[...]string{"3 indeterminate", "1 indeterminate, 2 skipped", "1 done, 2 skipped", "3 busy", "3 busy"},
	},
	{
		"Once", []string{"backup"}, 1,
		func(ctx context.Context, cl *client.Client) error {
			_, err := cl.Once(ctx, "backup", time.Hour, userCode)
			return err
		},
		[...]string{"1 done, 2 skipped", "1 done, 2 skipped", "1 done, 2 skipped", "1 done, 2 skipped", "1 done, 2 skipped"},
	},
}

// TestGoFunctionsThroughFaults checks, in virtual time, that no jobs overlap, that work which was not done is reported,
// and that no key stays held. The subtests share userCode, so they cannot be parallel.
func TestGoFunctionsThroughFaults(t *testing.T) {
	for _, r := range contendedRecipes {
		for i, event := range clusterEvents {
			t.Run(r.name+"/"+event.name, func(t *testing.T) {
				virtual.Run(t, event.config(), func(t *testing.T, c *virtual.Cluster) {
					if got := r.contend(t, c, event); got != r.want[i] {
						t.Errorf("the calls ended with %s, want %s", got, r.want[i])
					}
					requireFree(t, c, r.keys...)
				})
			})
		}
	}
}

// contend runs the recipe in several clients at once, and counts how the calls end.
func (r contendedRecipe) contend(t *testing.T, c *virtual.Cluster, event clusterEvent) string {
	if event.pause != 0 {
		c.PauseGrants(time.Until(bubble.Start.Add(event.pause)))
	}
	resource := &guardedResource{t: t, limit: r.limit, notBefore: bubble.Start.Add(event.pause)}
	firstJobsEnd := bubble.Start.Add(max(callsStart, event.pause) + longJob)
	replaceUserCode(t, func(ctx context.Context) error {
		finished, cancel := context.WithTimeout(t.Context(), max(time.Until(firstJobsEnd), 100*time.Millisecond))
		defer cancel()
		return resource.use(ctx, finished.Done())
	})

	var callers sync.WaitGroup
	errs := make([]error, r.limit+2)
	for i := range errs {
		cl := c.Client()
		callers.Go(func() {
			ctx := context.WithValue(t.Context(), workLog{}, new([]string))
			// An idle client would ping before its acquire, and so never send that to a frozen leader.
			time.Sleep(time.Until(bubble.Start.Add(callsStart - virtual.Prompt)))
			if err := cl.Ping(ctx); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Until(bubble.Start.Add(callsStart)))
			errs[i] = r.run(ctx, cl)
		})
	}

	if event.freeze != 0 {
		time.Sleep(time.Until(bubble.Start.Add(event.freeze)))
		leader := c.Leader()
		leader.Freeze()
		defer leader.Thaw()
	}
	callers.Wait()
	return tally(errs, resource.completed.Load())
}

// tally returns a text such as "1 done, 2 skipped". Calls that succeeded beyond the number of completed jobs were skipped.
func tally(errs []error, completed int32) string {
	counts := map[string]int32{"done": completed, "skipped": -completed}
	for _, err := range errs {
		switch {
		case err == nil:
			counts["skipped"]++
		case errors.Is(err, client.ErrBusy):
			counts["busy"]++
		case errors.Is(err, client.ErrIndeterminate):
			counts["indeterminate"]++
		default:
			counts[fmt.Sprintf("failed (%v)", err)]++
		}
	}

	var parts []string
	for outcome, n := range counts {
		if n != 0 {
			parts = append(parts, fmt.Sprint(n, " ", outcome))
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// requireFree checks that nobody holds or awaits the keys. It first gives requests that are still on their way a second to
// take effect, which is too short for a lease to expire.
func requireFree(t *testing.T, c *virtual.Cluster, keys ...string) {
	t.Helper()
	c.WaitReady()
	time.Sleep(time.Second)
	cl := c.Client()
	for _, key := range keys {
		holders, err := cl.Holders(t.Context(), key)
		if err != nil || len(holders.List) > 0 || holders.Waiters > 0 {
			t.Errorf("%s is left with %+v, error %v", key, holders, err)
		}
	}
}

// TestGoFollowerThroughFaults checks that followScheduler finds a scheduler that is elected after a pause of grants,
// and then a successor that is elected while the cluster's former leader is frozen.
func TestGoFollowerThroughFaults(t *testing.T) {
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		c.PauseGrants(10 * time.Second)
		follower, scheduler := c.Client(), c.Client()
		var found atomic.Value
		go func() { _ = followScheduler(t.Context(), follower, func(addr string) { found.Store(addr) }) }()
		elect := func(addr string) {
			ctx, resign := context.WithCancel(t.Context())
			defer resign()
			go func() { _ = runScheduler(ctx, scheduler, addr) }()
			virtual.Eventually(t, func() error {
				if got := found.Load(); got != addr {
					return fmt.Errorf("the follower has found %v, want %s", got, addr)
				}
				return nil
			})
		}

		elect("10.0.0.5:80")
		leader := c.Leader()
		leader.Freeze()
		elect("10.0.0.6:80")
		leader.Thaw()
		requireFree(t, c, "scheduler/leader")
	})
}

const nightlyReportKey = "nightly-report"

// TestGoProgramsThroughFaults runs the recipes that open their own client, and thus need real nodes.
func TestGoProgramsThroughFaults(t *testing.T) {
	program := buildReadmeProgram(t, `
		request, _ := http.NewRequestWithContext(ctx, "GET", os.Getenv("RESOURCE"), nil)
		_, err := http.DefaultClient.Do(request)
		return err`, "net/http", "os")

	t.Run("frozen leader", func(t *testing.T) {
		c := clustertest.Start(t, 3)
		finish := startNightlyReports(t, c, program)
		before := awaitQueue(t, c)
		c.WaitLeader().Pause()
		if after := awaitQueue(t, c); after != before {
			t.Errorf("the key has passed from token %d to %d during the work", before, after)
		}
		finish()
	})

	t.Run("pause", func(t *testing.T) {
		c := clustertest.Start(t, 1)
		pause := func(length string) {
			if p := c.CLI("pause", length); p.Wait(clustertest.Patience) != 0 {
				t.Fatalf("pause %s: %s", length, p.Err)
			}
		}

		pause("25s") // shorter than the callers' wait, so that they queue
		finish := startNightlyReports(t, c, program)
		clustertest.Eventually(t, func() error {
			if state := c.Query(nightlyReportKey); state.Token != 0 || state.Waiters != 4 {
				return fmt.Errorf("token %d and %d waiters, want only 4 waiters", state.Token, state.Waiters)
			}
			return nil
		})

		pause("end")
		awaitQueue(t, c)
		finish()
	})
}

// awaitQueue waits until one of the nightly reports works and the others wait, and returns the holder's token.
func awaitQueue(t *testing.T, c *clustertest.Cluster) (token uint64) {
	t.Helper()
	clustertest.Eventually(t, func() error {
		state := c.Query(nightlyReportKey)
		token = state.Token
		if token == 0 || state.Waiters != 3 {
			return fmt.Errorf("token %d and %d waiters, want a holder and 3 waiters", token, state.Waiters)
		}
		return nil
	})
	return token
}

// startNightlyReports starts the README's program and the function nightlyReport twice each. Their jobs last until finish
// is called, which checks that all four are done and that the key is free.
func startNightlyReports(t *testing.T, c *clustertest.Cluster, program string) (finish func()) {
	resource := &guardedResource{t: t, limit: 1}
	finished, endJobs := context.WithCancel(t.Context())
	job := func(ctx context.Context) error { return resource.use(ctx, finished.Done()) }
	replaceUserCode(t, job)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _ = job(r.Context()) }))
	t.Cleanup(server.Close)

	endpoints := strings.Split(c.Endpoints(), ",")
	var processes []*clustertest.Process
	var functions sync.WaitGroup
	t.Cleanup(functions.Wait)
	for range 2 {
		env := []string{"RESOURCE=" + server.URL, "HOLDFAST_ENDPOINTS=" + c.Endpoints()}
		processes = append(processes, clustertest.StartProcess(t, env, program))
		functions.Go(func() {
			cl, err := client.Open(t.Context(), endpoints)
			if err == nil {
				defer cl.Close()
				err = nightlyReport(t.Context(), cl)
			}
			if err != nil {
				t.Errorf("nightlyReport: %v", err)
			}
		})
	}

	return func() {
		endJobs()
		functions.Wait()
		for _, p := range processes {
			if code := p.Wait(clustertest.Patience); code != 0 {
				t.Errorf("the program exited with code %d:\n%s", code, p.Err)
			}
		}
		if n := resource.completed.Load(); n != 4 {
			t.Errorf("%d of 4 jobs were done", n)
		}
		if c.Query(nightlyReportKey).Token != 0 {
			t.Error("the key is still taken")
		}
	}
}
