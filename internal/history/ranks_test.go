package history

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// Each step takes a second, except a crash, which takes a minute.
func TestRanksOfRuns(t *testing.T) {
	further := func(r jobs.Result) jobs.Result {
		r.Further = true
		return r
	}
	take := func(n *node, limit uint32) uint64 {
		op := grant("job")
		op.Limit = limit
		return n.apply(op)[0].Token
	}
	finish := func(n *node, token uint64, r jobs.Result) {
		time.Sleep(time.Second)
		n.report("job", token, r, 0)
	}
	crash := func(n *node, token uint64) {
		time.Sleep(time.Minute)
		n.apply(end(fsm.KindExpire, "job", token))
	}
	steps := map[string]func(*node){
		"ok":             func(n *node) { finish(n, n.startRun(), scheduled(succeeded)) },
		"fail":           func(n *node) { finish(n, n.startRun(), scheduled(failed)) },
		"crash":          func(n *node) { crash(n, n.startRun()) },
		"start":          func(n *node) { n.startRun() },
		"plain-ok":       func(n *node) { n.run("job", succeeded) },
		"plain-fail":     func(n *node) { n.run("job", failed) },
		"plain-crash":    func(n *node) { crash(n, take(n, 1)) },
		"library":        func(n *node) { n.hold("job", time.Second) },
		"reader-ok":      func(n *node) { finish(n, take(n, fsm.Unlimited), succeeded) },
		"reader-crash":   func(n *node) { crash(n, take(n, fsm.Unlimited)) },
		"further-ok":     func(n *node) { n.run("job", further(scheduled(succeeded))) },
		"unannounced-ok": func(n *node) { finish(n, take(n, 1), scheduled(succeeded)) },
		"semaphore-ok":   func(n *node) { finish(n, take(n, 2), scheduled(succeeded)) },
		"semaphore-fail": func(n *node) { finish(n, take(n, 2), scheduled(failed)) },
		"semaphore-dies": func(n *node) { crash(n, take(n, 2)) },
		"plain-slot-ok":  func(n *node) { finish(n, take(n, 2), succeeded) },
		"library-slot": func(n *node) {
			n.apply(end(fsm.KindRelease, "job", take(n, 2)))
		},
		"library-hold": func(n *node) {
			n.apply(fsm.Op{Kind: fsm.KindRelease, Key: "job", Token: n.acquire("job"), Delay: time.Millisecond})
			time.Sleep(time.Second)
		},
		"probe-crash": func(n *node) {
			token := n.acquire("job")
			n.apply(end(fsm.KindRelease, markerKey, n.mark(jobs.MarkerProbe)))
			crash(n, token)
		},
		"missing": func(n *node) { n.reportNotStarted() },
		"library-beside-overran": func(n *node) { // the report of an earlier run arrives late
			token := n.startRun()
			n.mark(jobs.Completion{Overran: true}.MarkerValue())
			n.apply(end(fsm.KindRelease, "job", token))
		},
		"overran": func(n *node) { // as a leader of 0.20 records it
			token := n.startRun()
			n.markFor(0)
			finish(n, token, jobs.Result{Kind: jobs.Overran, Completed: true, Scheduled: true})
		},
	}

	const failure = "job: failed with exit code 3 at 1s"
	for script, want := range map[string]string{
		"fail plain-ok":                      failure,
		"fail reader-ok":                     failure,
		"fail further-ok":                    failure,
		"fail library":                       failure,
		"fail plain-crash":                   failure,
		"fail library-hold":                  "job: unknown at 1s",
		"plain-fail reader-ok":               failure,
		"plain-fail further-ok":              failure,
		"plain-fail reader-crash":            failure,
		"plain-fail plain-ok":                "job: succeeded at 2s success at 2s",
		"reader-ok":                          "job: succeeded at 1s success at 1s",
		"reader-ok reader-crash":             "job: expired at 1m1s success at 1s",
		"further-ok library reader-ok":       "job: succeeded at 3s success at 3s",
		"reader-ok plain-fail":               "job: failed with exit code 3 at 2s",
		"reader-ok start":                    "job:",
		"plain-ok start":                     "job: succeeded at 1s success at 1s",
		"plain-ok fail":                      "job: failed with exit code 3 at 2s",
		"ok crash":                           "job: expired at 1m1s success at 1s",
		"ok start":                           "job: succeeded at 1s success at 1s",
		"probe-crash":                        "job: expired at 1m0s",
		"missing plain-crash":                "job: not-started at 0s",
		"missing semaphore-dies":             "job: expired at 1m0s",
		"missing unannounced-ok plain-crash": "job: expired at 1m1s success at 1s",
		"ok plain-crash":                     "job: succeeded at 1s success at 1s",
		"unannounced-ok plain-crash":         "job: expired at 1m1s success at 1s",
		"unannounced-ok plain-fail":          "job: succeeded at 1s success at 1s",
		"unannounced-ok reader-crash":        "job: succeeded at 1s success at 1s",
		"semaphore-ok semaphore-dies":        "job: expired at 1m1s success at 1s",
		"ok semaphore-dies":                  "job: succeeded at 1s success at 1s",
		"semaphore-fail plain-slot-ok":       failure,
		"semaphore-fail library-slot":        failure,
		"semaphore-fail plain-ok":            failure,
		"semaphore-fail semaphore-ok":        "job: succeeded at 2s success at 2s",
		"overran":                            "job: overran at 1s",
		"library-beside-overran":             "job: unknown at 0s",
		"ok overran":                         "job: overran at 2s success at 1s",
	} {
		t.Run(script, func(t *testing.T) {
			withNode(t, func(n *node) {
				for step := range strings.FieldsSeq(script) {
					steps[step](n)
					n.takeSnapshot()
					n.stop()
					n.start()
				}
				defer n.stop()
				if got := n.describeJobs(); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}

func TestHugeFileOfJobsIsNotRead(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("job", succeeded)
		n.stop()
		check(t, os.Truncate(filepath.Join(n.cfg.Dir, jobsFile), 1<<30))
		n.start()
		defer n.stop()
		if !strings.Contains(n.warnings.String(), "more than any index of jobs") || n.describeJobs() == "" {
			t.Errorf("the log has %q, and the jobs are %q", &n.warnings, n.describeJobs())
		}
	})
}
