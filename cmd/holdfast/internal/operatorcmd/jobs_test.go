package operatorcmd

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// runJob holds a key for a second, and reports a result.
func (o operator) runJob(key string, result jobs.Result, delay time.Duration) {
	o.t.Helper()
	conn, _ := o.c.WaitReady().Dial2()
	token := conn.Lock(key, 10)
	time.Sleep(time.Second)
	request := wire.Request{Op: wire.OpReport, Text: []byte(key), Token: token, Result: result.Pack(), DelayMS: uint32(delay.Milliseconds())}
	if reply := conn.Ask(request); reply.Op != wire.OpReleased {
		o.t.Fatalf("the report was answered %q", reply.Op)
	}
}

// startRun starts a run under --once, which never reports a result.
func (o operator) startRun(key string, lease time.Duration) {
	o.t.Helper()
	conn, _ := o.c.WaitReady().Dial2()
	request := wire.Request{Op: wire.OpRun, Text: []byte(key), PeriodMS: 1000, LeaseMS: uint32(lease.Milliseconds())}
	if reply := conn.Ask(request); reply.Op != wire.OpGranted {
		o.t.Fatalf("the run was answered %q", reply.Op)
	}
}

// compactEarly lets compactLog get by with few entries.
func compactEarly(cfg *node.Config) {
	cfg.Cluster.SnapshotThreshold = 16
	cfg.Cluster.SnapshotInterval = time.Second
	cfg.Cluster.TrailingLogs = 64
}

func (o operator) compactLog() {
	conn := o.c.WaitReady().Dial()
	for i := range 40 {
		conn.Release(fmt.Sprint("other", i), conn.Lock(fmt.Sprint("other", i), 10))
	}
	time.Sleep(5 * time.Second)
}

// replaceAndLead gives n an empty disk, lets it catch up from a snapshot, and makes it the leader.
func (o operator) replaceAndLead(n *virtual.Node) {
	n.Kill()
	n.WipeDisk()
	o.compactLog()
	n.Start()
	o.c.WaitReady()
	time.Sleep(time.Second)
	o.c.Transfer(n)
}

var (
	succeeded = jobs.Result{Kind: jobs.Succeeded}
	failed    = jobs.Result{Kind: jobs.Failed, ExitCode: 3}
)

func TestJobsCommand(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		const date = `\d{4}-\d\d-\d\d [\d:]{8}`
		all.exits(0, "jobs report", `found no results for the key "report"`, "the records are complete since "+date)
		all.exits(exit.Indeterminate, "jobs report --max-age 1m", `\Aunknown: "report": no success is known within 1m, but the records are complete only since .*; no result is recorded\n\z`)

		all.runJob("report", succeeded, 0)
		all.runJob("report", failed, 0)
		all.runJob("report", jobs.Result{Kind: jobs.Skipped}, 0)
		all.runJob("digest\x1b[2J", succeeded, time.Hour)
		c.Leader().Dial().Lock("report", 250) // it hangs
		time.Sleep(2 * time.Minute)

		for _, o := range []operator{all, all.at(c.Others(c.Leader())[0])} {
			o.exits(0, "jobs", `\AKEY +NOW +LAST-RUN +RESULT +DURATION +HOLDER +LAST-SUCCESS\n`+
				`digest\\u\{1b\}\[2J +idle +`+date+` +succeeded +1s +web1/test/1 \S+ +`+date+`\n`+
				`report +running for 2m0s on [\d.:]+ +`+date+` +failed with exit code 3 +1s +web1/test/1 .* `+date+`\n\z`)
			o.exits(0, "jobs --prefix rep -o json", `"running": true`, `"exit_code": 3`)
			o.exits(0, "jobs report --max-age 1h", `\Aok: "report": last success 2m3s ago; last run 2m2s ago: failed with exit code 3; running for 2m0s\n\z`)
			o.exits(1, "jobs report --max-age 1m", `\Aoverdue: "report": no success within 1m; last success 2m3s ago`)
			o.exits(1, "jobs report --max-age 1m -o json", `"status": "overdue"`, `"last_success_at": "`)
			o.exits(1, "jobs misspelled --max-age 1m", "no result is recorded")
		}

		all.exits(0, "history --prefix rep", `RESULT\n.*still held +-\n.*released +failed with exit code 3\n.*released +succeeded\n\z`)
		all.exits(0, "history report --all", `still held +-\n.*released +skipped\n`)

		conn := c.Leader().Dial()
		conn.Release("library", conn.Lock("library", 10))
		all.exits(exit.Indeterminate, "jobs library --max-age 1m", "a result may be missing up to "+date)

		all.exits(exit.Usage, "jobs --forget", "name its KEY")
		all.exits(exit.Usage, "jobs report --forget --max-age 1h", "give no --max-age")
		all.exits(exit.Usage, "jobs report --max-age 0s", "--max-age is 0")
		all.exits(exit.Usage, "jobs report --prefix r", "not both")
	})
}

func TestCheckOfAllJobs(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		scheduled := func(r jobs.Result) jobs.Result {
			r.Scheduled = true
			return r
		}
		const check = "jobs --prefix billing/ --max-age 1m"
		all.exits(1, check, `\Aoverdue: prefix "billing/": no job under --once or --at-least is recorded\n\z`)

		// The cluster is younger than a minute, and yet lacks no job.
		all.runJob("billing/report", scheduled(succeeded), 0)
		all.runJob("billing/by-hand", failed, 0)
		all.runJob("mail/digest", scheduled(failed), 0)
		all.exits(0, check, `\Aok: prefix "billing/": 1 of 1 job succeeded within 1m\n\z`)
		all.exits(exit.Indeterminate, "jobs --max-age 1m", `\Aunknown: prefix "": the records cannot tell for "mail/digest"; 1 of 2 jobs`)

		time.Sleep(2 * time.Minute)
		all.runJob("billing/report", succeeded, 0) // a plain lock
		all.runJob("billing/backup", scheduled(succeeded), 0)
		all.exits(1, check, `\Aoverdue: prefix "billing/": no success within 1m for "billing/report"; 1 of 2 jobs succeeded within 1m\n\z`)
		all.exits(1, check+" -o json", `"overdue": \[\s+"billing/report"\s+\]`, `"jobs": 2`, `"unknown": \[\]`)

		follower := all.at(c.Others(c.Leader())[0])
		follower.exits(0, "jobs billing/report --forget", `forgot job billing/report`)
		follower.exits(0, "jobs billing/report --forget", `lists no job billing/report`)
		c.Transfer(c.Others(c.Leader())[1])
		all.exits(0, check, `1 of 1 job succeeded`)
		all.runJob("billing/report", scheduled(failed), 0)
		all.exits(1, "jobs billing/report --max-age 1m -o json", `"last_success_at": null`)
	})
}

func TestCheckOfAllJobsAwaitsAFirstRun(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		healthy := func() { all.runJob("billing/report", jobs.Result{Kind: jobs.Succeeded, Scheduled: true}, 0) }
		const check = "jobs --prefix billing/ --max-age 1m"
		time.Sleep(2 * time.Minute)

		all.startRun("billing/hangs", time.Hour)
		all.exits(0, check, `\Aok: prefix "billing/": the first run has not ended for "billing/hangs"\n\z`)
		healthy()
		all.startRun("billing/crashes", 10*time.Second)
		all.exits(0, check, `1 of 1 job succeeded within 1m; the first run has not ended for "billing/crashes", "billing/hangs"`)
		if _, metrics := c.Leader().Get("/v1/jobs/metrics"); strings.Count(metrics, "holdfast_job_first_run_age_seconds{") != 2 {
			t.Errorf("the metrics do not have the two first runs:\n%s", metrics)
		}

		time.Sleep(20 * time.Second)
		all.startRun("billing/crashes", time.Hour) // its second run
		all.exits(1, check, `no success within 1m for "billing/crashes"; 1 of 2 jobs`)

		time.Sleep(time.Minute)
		healthy()
		all.exits(1, check, `no success within 1m for "billing/crashes", "billing/hangs"; 1 of 3 jobs succeeded within 1m\n`)
	})
}

// A node that was down may lack a failing job. An election is no reason for an alert, but the lack of a leader is.
func TestCheckOfAllJobsNeedsALeader(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		const check = "jobs --prefix billing/ --max-age 1h"
		all.runJob("billing/report", jobs.Result{Kind: jobs.Succeeded, Scheduled: true}, 0)
		time.Sleep(time.Second)

		first := c.WaitReady()
		first.Kill()
		all.exits(0, check, `\Aok: `)

		c.WaitLeader(first).Kill()
		all.exits(exit.Indeterminate, check, `\Aunknown: .* is not the leader, and may lack the latest jobs`)
	})
}

// A leader that loses its power or its network refuses no connection, so the check's first request takes seconds.
func TestCheckOutlastsASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, timeout := range []time.Duration{0, time.Second, 4 * time.Second} {
			electedAt := time.Now().Add(timeout + 2*time.Second)
			waitForOldLeader := sync.OnceFunc(func() { time.Sleep(timeout) })
			list, err := fetchCurrent(t.Context(), func() (jobindex.List, error) {
				waitForOldLeader()
				return jobindex.List{Stale: time.Now().Before(electedAt)}, nil
			})
			if err != nil || list.Stale {
				t.Errorf("after a first request of %v: stale %t, error %v", timeout, list.Stale, err)
			}
		}
	})
}

// A node that has caught up from a snapshot has not seen the grant of a run.
func TestFirstRunKeepsItsAgeOnAReplacedNode(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Tune: compactEarly}, func(t *testing.T, c *virtual.Cluster) {
		all := operator{t, c, []string{c.Nodes[0].Admin, c.Nodes[1].Admin, c.Nodes[2].Admin}}
		all.startRun("billing/new", time.Hour)
		time.Sleep(30 * time.Second)

		for _, n := range c.Nodes {
			all.replaceAndLead(n)
			all.exits(0, "jobs --prefix billing/ --max-age 1h", `the first run has not ended for "billing/new"`)
			all.exits(1, "jobs --prefix billing/ --max-age 30s", `no success within 30s for "billing/new"`)
			if _, metrics := n.Get("/v1/jobs/metrics"); !strings.Contains(metrics, "holdfast_job_first_run_age_seconds{") {
				t.Errorf("the metrics of %s lack the first run:\n%s", n.ID, metrics)
			}
		}
	})
}

// Under a leader whose clock is days behind, an old success is recent by that clock.
func TestCheckUsesTheLaterClock(t *testing.T) {
	then := time.Now().Add(-72 * time.Hour)
	list := jobindex.List{Now: then, CompleteSince: new(then.Add(-time.Hour)), Jobs: []jobindex.Job{{Key: "job", Scheduled: true, LastSuccessAt: &then}}}
	for _, q := range []adminclient.Query{{Key: "job"}, {Prefix: "j"}} {
		if _, code := printedCheck(q, list, nil); code != exitNoSuccess {
			t.Errorf("%+v: exit code %d", q, code)
		}
	}
}

func TestCheckPrintsALineAtEveryExitCode(t *testing.T) {
	for fetchErr, want := range map[error]int{
		adminclient.Errorf(adminclient.ErrUnavailable, "no node answered"): exit.Unavailable,
		adminclient.Errorf(adminclient.ErrRefused, "no permission"):        exit.Refused,
	} {
		for _, q := range []adminclient.Query{{Key: "job"}, {Prefix: "j"}} {
			if line, code := printedCheck(q, jobindex.List{}, fetchErr); code != want || !strings.HasPrefix(line, "unknown: ") || !strings.Contains(line, fetchErr.Error()) {
				t.Errorf("%+v: exit code %d, %q", q, code, line)
			}
		}
	}
}

func TestMissingJobsAreNoSuccess(t *testing.T) {
	now := time.Now()
	healthy := jobindex.Job{Key: "job", Scheduled: true, LastSuccessAt: &now}
	for name, tc := range map[string]struct {
		list jobindex.List
		want int
	}{
		"a recent loss":   {jobindex.List{UnrecordedAt: &now, Jobs: []jobindex.Job{healthy}}, exit.Indeterminate},
		"a loss long ago": {jobindex.List{UnrecordedAt: new(now.Add(-2 * time.Hour)), Jobs: []jobindex.Job{healthy}}, exit.OK},
	} {
		if line, code := printedCheck(adminclient.Query{}, tc.list, nil); code != tc.want {
			t.Errorf("%s: exit code %d, %q", name, code, line)
		}
	}
}

// printedCheck returns the stdout and the exit code of a check with --max-age 1h.
func printedCheck(q adminclient.Query, list jobindex.List, fetchErr error) (line string, code int) {
	var stdout strings.Builder
	out := cli.OutputFlag(cli.New(nil, nil, &stdout, io.Discard), new(cobra.Command))
	err := printCheck(out, q, time.Hour, list, fetchErr)
	return stdout.String(), exit.Of(err).Code
}

// More jobs than the index holds, and than fit in one response.
func TestEvictedJobsAreReported(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		conn, _ := c.WaitReady().Dial2()
		const total, batch = jobindex.MaxScheduled + 1000, 1000
		for first := 0; first < total; first += batch {
			var reports []wire.Request
			for i := range batch {
				reports = append(reports, wire.Request{Op: wire.OpNotStarted, Owner: uint64(i + 1), Text: fmt.Append(nil, "customers/", first+i)})
			}
			conn.Send(reports...)
			for range batch {
				conn.Next()
			}
		}
		time.Sleep(2 * time.Minute)

		all.at(c.Others(c.Leader())[0]).exits(1, "jobs --max-age 1m", "and 29990 more; 0 of 30000 jobs")
		all.exits(0, "jobs --prefix customers/999", "jobs may be missing, because the index was full at")
		all.exits(0, "status", "the index of jobs on n1 was full at")
		if _, metrics := c.Leader().Get("/metrics"); !strings.Contains(metrics, "holdfast_jobs_evicted_total 1000\n") {
			t.Error("the metric does not count the evictions")
		}
		if log := c.Leader().Log(); !strings.Contains(log, "the index of jobs is full") || !strings.Contains(log, "customers/") {
			t.Error("the log does not name an evicted job")
		}
	})
}

// The index keeps a job's success through all that happens to a cluster, or else says that it does not know.
func TestJobsOutliveTheirNodes(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Tune: compactEarly}, func(t *testing.T, c *virtual.Cluster) {
		all := operator{t, c, []string{c.Nodes[0].Admin, c.Nodes[1].Admin, c.Nodes[2].Admin}}
		began := time.Now()
		expectTruth := func() {
			t.Helper()
			c.WaitReady()
			all.exits(0, "jobs monthly --max-age 31d")
			all.exits(1, "jobs monthly --max-age 5s")
			all.exits(1, fmt.Sprint("jobs failing --max-age ", time.Since(began)), "failed with exit code 3")
		}
		all.runJob("monthly", succeeded, 0)
		all.runJob("failing", failed, 0)
		all.compactLog()

		for _, n := range c.Nodes {
			n.Kill()
		}
		all.exits(exit.Unavailable, "jobs monthly --max-age 31d", "no node is reachable")
		c.Nodes[0].Start()
		all.exits(0, "jobs monthly --max-age 31d")
		all.exits(exit.Indeterminate, "jobs failing --max-age 5s", "n1 is not the leader")
		all.exits(0, "jobs", `^failing +unknown `, "reported by n1, which is not the leader")
		c.Nodes[1].Start()
		c.Nodes[2].Start()
		expectTruth()

		for _, n := range c.Nodes {
			all.replaceAndLead(n)
			expectTruth()
		}

		for _, n := range c.Nodes {
			n.Kill()
		}
		c.Nodes[0].Recover()
		c.Nodes[0].Start()
		c.WaitLeader()
		all.exits(exit.Indeterminate, "jobs monthly --max-age 31d", "the records are complete only since")
	})
}

func TestJobsOnNodesWithoutAHistory(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		all.runJob("report", succeeded, 0)
		for i, n := range c.Nodes {
			n.Stop()
			n.Config.Cluster.HistoryBytes = 0
			n.Start()
			c.WaitReady()
			c.Transfer(n)
			if i < len(c.Nodes)-1 {
				all.at(n).exits(0, "jobs report --max-age 1h")
				all.at(n).exits(exit.Indeterminate, "jobs other --max-age 1s", "is not the leader") // a follower learns of a commit later
			}
		}
		all.exits(exit.Indeterminate, "jobs report --max-age 1h", `\Aunknown: .*--history-bytes above 0\n\z`)
		all.exits(exit.Unavailable, "jobs", "--history-bytes above 0")
	})
}
