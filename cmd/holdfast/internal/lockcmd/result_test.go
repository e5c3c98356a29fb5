package lockcmd

import (
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// reported returns the results in the leader's history, oldest first.
func reported(c *virtual.Cluster, query string) (results []string) {
	time.Sleep(time.Second) // for the releases in the background
	var list history.List
	c.WaitLeader().GetJSON("/v1/history?"+query, &list)
	for _, row := range slices.Backward(list.Rows) {
		results = append(results, row.Result)
	}
	return results
}

// A waiter can learn of the success before its grant, with it, or in its own check. If it gets the key, it reports a skip.
func TestWaitersReportSkips(t *testing.T) {
	skips := 0
	for gap := time.Duration(0); gap < 12*time.Millisecond; gap += time.Millisecond {
		virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
			first := virtualOnce(c)
			lock, err := first.Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			var waiters sync.WaitGroup
			for _, l := range []*onceLocker{virtualOnce(c), virtualOnce(c)} {
				waiters.Go(func() {
					if _, err := l.Acquire(t.Context()); err == nil {
						t.Error("the job ran again")
					}
				})
			}
			time.Sleep(time.Second)

			first.cfg.results.recordRun(lock, jobs.Result{Kind: jobs.Succeeded})
			waiters.Go(func() { _ = first.recordSuccess(t.Context()) })
			time.Sleep(gap)
			if err := lock.ReleaseAfter(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			waiters.Wait()

			got := reported(c, "key=job")
			skips += len(got) - 1
			if got[0] != "succeeded" || slices.ContainsFunc(got[1:], func(result string) bool { return result != "skipped" }) {
				t.Errorf("with a gap of %v, the results are %q", gap, got)
			}
			if got := reported(c, "key=job"+jobs.MarkerSuffix); slices.Max(got) != "" {
				t.Errorf("the marker has the results %q", got)
			}
		})
	}
	if skips == 0 {
		t.Error("no waiter got the key")
	}
}

func TestRefusedMarkerIsNoSkip(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		c.Leader().Dial().Lock("job"+jobs.MarkerSuffix, 200) // as an ordinary key
		if _, err := virtualOnce(c).Acquire(t.Context()); err == nil {
			t.Fatal("the job was started")
		}
		if got := reported(c, "key=job"); !slices.Equal(got, []string{"not-started"}) {
			t.Errorf("the results are %q", got)
		}
	})
}

func TestFirstOfSeveralKeysReportsNoStart(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		c.Leader().Dial().Lock("b", 200)
		env := cli.New(nil, nil, io.Discard, io.Discard)
		cfg := new(lockConfig)
		lockCommand(env, cfg)
		cfg.keys = []string{"a", "b"}
		l := clientLocker{Client: c.Client(cfg.reportResults()), waiter: newWaiter(env, cfg.lockRequest)}
		if _, err := l.Acquire(t.Context()); err == nil {
			t.Fatal("got a key that is held")
		}
		if got := reported(c, "key=a"); !slices.Equal(got, []string{"not-started"}) {
			t.Errorf("the results are %q", got)
		}
	})
}

func TestResultOf(t *testing.T) {
	for run, want := range map[supervise.Result]jobs.Result{
		{}:                          {Kind: jobs.Succeeded},
		{Code: 3}:                   {Kind: jobs.Failed, ExitCode: 3},
		{Stopped: true}:             {Kind: jobs.Stopped},
		{Stopped: true, Code: 143}:  {Kind: jobs.Stopped},
		{Lost: true}:                {Kind: jobs.Lost},
		{Lost: true, Overran: true}: {Kind: jobs.Overran},
		{Lost: true, Overran: true, Completed: true}: {Kind: jobs.Overran, Completed: true},
	} {
		if got := resultOf(run); got != want {
			t.Errorf("%+v is reported as %+v, want %+v", run, got, want)
		}
	}
}
