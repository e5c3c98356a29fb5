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

// A waiter gets no grant after the success, so it leaves no row.
func TestSkipsLeaveNoRows(t *testing.T) {
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		first := callerOn(c, "web1")
		lock := first.mustAcquire(t)
		want := callAll(t, threeCallers(c)...)
		time.Sleep(time.Second)

		// A slow link keeps the waiters from seeing the marker before the key is released.
		for _, host := range []string{"web2", "web3"} {
			c.Net.Isolate(host)
		}
		first.mustSucceed(t, lock)
		c.Net.Heal()
		want(0, skipped)

		if got := reported(c, "key=job"); !slices.Equal(got, []string{"succeeded"}) {
			t.Errorf("the results are %q", got)
		}
		if got := reported(c, "key=job"+jobs.MarkerSuffix); slices.Max(got) != "" {
			t.Errorf("the marker has the results %q", got)
		}
	})
}

func TestRefusedMarkerIsNoSkip(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		c.Leader().Dial().Lock("job"+jobs.MarkerSuffix, 200) // as an ordinary key
		callAll(t, callerOn(c, "web1"))(0, exit.Refused)
		if got := reported(c, "key=job"); len(got) > 0 {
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
