package lockcmd

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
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

// Under a leader of 0.19, a waiter can learn of the success before its grant, with it, or in its own check. If it gets the
// key, it reports a skip. Any other leader grants it nothing.
func TestWaitersReportSkips(t *testing.T) {
	underBothLeaders(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster, r *release) {
		first := r.caller(c, "web1")
		lock := first.mustAcquire(t)
		want := callAll(t, r.callers(c)...)
		time.Sleep(time.Second)

		// A slow link keeps the waiters from seeing the marker before the key is released.
		for _, host := range []string{"web2", "web3"} {
			c.Net.Isolate(host)
		}
		first.mustSucceed(t, lock)
		c.Net.Heal()
		want(0, skipped)

		got := reported(c, "key=job")
		skips := got[1:]
		if got[0] != "succeeded" || (len(skips) > 0) != r.isOld.Load() || slices.ContainsFunc(skips, func(result string) bool { return result != "skipped" }) {
			t.Errorf("the results are %q", got)
		}
		if got := reported(c, "key=job"+jobs.MarkerSuffix); slices.Max(got) != "" {
			t.Errorf("the marker has the results %q", got)
		}
	})
}

func TestRefusedMarkerIsNoSkip(t *testing.T) {
	underBothLeaders(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster, r *release) {
		c.Leader().Dial().Lock("job"+jobs.MarkerSuffix, 200) // as an ordinary key
		callAll(t, r.caller(c, "web1"))(0, exit.Refused)
		if got := reported(c, "key=job"); slices.ContainsFunc(got, func(result string) bool { return result != "not-started" }) {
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
		l := clientLocker{Client: c.Client(), waiter: newWaiter(env, cfg.lockRequest), cfg: cfg}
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
