package drill

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestOutageJobs(t *testing.T) {
	for name, tc := range map[string]struct {
		fault   func(*virtual.Cluster, *outageJobs)
		verdict Verdict
		summary string
	}{
		"no quorum": {func(c *virtual.Cluster, jobs *outageJobs) {
			c.Nodes[0].Kill()
			c.Nodes[1].Kill()
			jobs.outageBegan()
			time.Sleep(outageLength)
			c.Nodes[0].Start()
			c.WaitLeader()
		}, Passed, "0 of 4 jobs that outlasted an outage overlapped another, and finished jobs' keys were free"},
		"a grant ends under its job": {func(c *virtual.Cluster, jobs *outageJobs) {
			jobs.outageBegan()
			state, _ := jobs.cl.Query(jobs.ctx, "running0")
			_ = c.Client().ReleaseToken(jobs.ctx, "running0", state.Token)
		}, Unavailable, "1 of 4 jobs"},
		"no release": {func(_ *virtual.Cluster, jobs *outageJobs) {
			jobs.served = jobs.waitFor("free")
		}, Unavailable, "the keys of 4 of 4 finished jobs stayed taken"},
		"a late release": {func(_ *virtual.Cluster, jobs *outageJobs) {
			jobs.served = jobs.waitFor("free")
			time.AfterFunc(3*time.Second, jobs.finish)
		}, Slow, "would have passed with --allow"},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
				jobs, err := startOutageJobs(t.Context(), c.Client(), "")
				if err != nil {
					t.Fatal(err)
				}
				defer jobs.stop()
				tc.fault(c, jobs)
				res := &Result{Limits: Limits{KeysFree: 2000 * ms}, jobs: jobs.tally(time.Second)}
				res.evaluate(history().History(), 0)
				rep := &Report{Scenarios: []*Result{res}}
				if rep.Verdict() != tc.verdict || !strings.Contains(rep.Summary(), tc.summary) {
					t.Errorf("%v: %s", rep.Verdict(), rep.Summary())
				}
			})
		})
	}
}
