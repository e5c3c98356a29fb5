package drill

import (
	"strings"
	"sync"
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

func TestOutageThatIsCutShort(t *testing.T) {
	for _, restart := range []time.Duration{0, 2 * time.Second, runningLease, outageLength + time.Second} {
		virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
			jobs, err := startOutageJobs(t.Context(), c.Client(), "")
			if err != nil {
				t.Fatal(err)
			}
			defer jobs.stop()
			c.Nodes[0].Kill()
			c.Nodes[1].Kill()
			jobs.outageBegan()
			var drill sync.WaitGroup
			drill.Go(jobs.awaitOutageEnd)
			time.Sleep(restart)
			c.Nodes[0].Start()
			drill.Wait()

			res := &Result{Limits: Limits{KeysFree: 2000 * ms}, jobs: jobs.tally(time.Second)}
			res.evaluate(history().History(), 0)
			var page strings.Builder
			if err := (&Report{Scenarios: []*Result{res}}).WriteHTML(&page); err != nil {
				t.Fatal(err)
			}
			early := restart < outageLength
			onPage := strings.Contains(page.String(), "did not test its outage in 1 round")
			shownAsTested := strings.Contains(page.String(), "overlapped another") || !strings.Contains(page.String(), ">not tested<")
			if shownAsTested == early || strings.HasPrefix(res.progress(), "passed") == early {
				t.Errorf("restart after %v: %s; shown as tested: %v", restart, res.progress(), shownAsTested)
			}
			if !res.OK || onPage != early || strings.Contains(res.progress(), "cut short") != early {
				t.Errorf("restart after %v: %s; warning on the page: %v", restart, res.progress(), onPage)
			}
		})
	}
}
