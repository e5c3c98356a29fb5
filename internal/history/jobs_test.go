package history

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

const markerKey = "job" + jobs.MarkerSuffix

// report releases a grant with a result.
func (n *node) report(key string, token uint64, result jobs.Result, delay time.Duration) {
	n.apply(fsm.ResultNote(result.Pack()), fsm.Op{Kind: fsm.KindRelease, Key: key, Token: token, Delay: delay})
}

// run holds a key for a second, and reports a result.
func (n *node) run(key string, result jobs.Result) {
	token := n.acquire(key)
	time.Sleep(time.Second)
	n.report(key, token, result, 0)
}

// mark takes the marker of "job".
func (n *node) mark(value string) uint64 {
	op := grant(markerKey)
	op.Value = value
	op.Lease = time.Hour
	return n.apply(op)[0].Token
}

// describeJobs returns the last run and the last success of each job.
func (n *node) describeJobs() string {
	var lines []string
	for _, j := range n.rec.Jobs("", "", jobindex.MaxScheduled).Jobs {
		line := j.Key + ":"
		if j.LastRun != nil {
			line += fmt.Sprintf(" %s at %v", j.LastRun.ResultText(), j.LastRun.EndedAt.Sub(n.began))
		}
		if j.LastSuccessAt != nil {
			line += fmt.Sprintf(" success at %v", j.LastSuccessAt.Sub(n.began))
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

var (
	succeeded = jobs.Result{Kind: jobs.Succeeded}
	failed    = jobs.Result{Kind: jobs.Failed, ExitCode: 3}
)

func TestLastRunAndSuccess(t *testing.T) {
	const done = jobs.MarkerDone + ", started yesterday"
	afterMarker := func(then func(n *node, token uint64)) func(*node) {
		return func(n *node) {
			token := n.acquire("job")
			n.mark(done)
			time.Sleep(time.Minute - time.Second)
			then(n, token)
		}
	}
	afterSuccess := func(then func(n *node, token uint64)) func(*node) {
		return afterMarker(func(n *node, token uint64) {
			n.report("job", token, succeeded, 0)
			next := n.acquire("job")
			time.Sleep(time.Second)
			then(n, next)
		})
	}
	release := func(n *node, token uint64) { n.apply(end(fsm.KindRelease, "job", token)) }
	restoreMarker := func(n *node) {
		n.apply(fsm.Op{Kind: fsm.KindStage, Key: markerKey, Token: 5, Lease: time.Hour, Value: done})
		n.apply(fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", Staged: 1}})
	}

	for name, tc := range map[string]struct {
		do   func(*node)
		want string
	}{
		"a library's lock":  {func(n *node) { n.hold("job", time.Second) }, ""},
		"a failure":         {func(n *node) { n.run("job", succeeded); n.run("job", failed) }, "job: failed with exit code 3 at 2s success at 1s"},
		"a skip":            {func(n *node) { n.run("job", failed); n.run("job", jobs.Result{Kind: jobs.Skipped}) }, "job: failed with exit code 3 at 1s"},
		"a crash":           {func(n *node) { n.run("job", succeeded); n.hold("job", time.Minute) }, "job: expired at 1m1s success at 1s"},
		"no result":         {func(n *node) { n.run("job", succeeded); n.hold("job", time.Second) }, "job: unknown at 2s success at 1s"},
		"a forged result":   {func(n *node) { n.report("job", n.acquire("job")+1, succeeded, 0) }, ""},
		"a probe":           {func(n *node) { n.mark("once: checking") }, ""},
		"a restored marker": {restoreMarker, ""},
		"a late result": {func(n *node) {
			token := n.acquire("job")
			time.Sleep(time.Minute)
			n.report("job", token, succeeded, 0)
		}, ""},
		"a graceful break": {func(n *node) {
			n.run("job", failed)
			token := n.acquire("job")
			n.apply(fsm.BreakNote("ops", 1), fsm.Op{Kind: fsm.KindRelease, Key: "job", Token: token, Delay: time.Minute})
			n.report("job", token, succeeded, 0)
		}, "job: broken at 1s"},
		"a break of the minimum hold": {func(n *node) {
			token := n.acquire("job")
			n.report("job", token, succeeded, time.Hour)
			n.apply(fsm.BreakNote("ops", 1), end(fsm.KindBreak, "job", token))
		}, "job: succeeded at 0s success at 0s"},
		"the end of the minimum hold": {func(n *node) {
			token := n.acquire("job")
			n.report("job", token, succeeded, time.Minute)
			time.Sleep(time.Minute)
			n.apply(end(fsm.KindExpire, "job", token))
		}, "job: succeeded at 0s success at 0s"},
		"a crash after the marker": {afterMarker(func(n *node, token uint64) {
			time.Sleep(time.Second)
			n.apply(end(fsm.KindExpire, "job", token))
		}), "job: expired at 1m0s success at 0s"},
		"a program with the marker": {afterMarker(release), "job: succeeded at 59s success at 0s"},
		"a skip without a result":   {afterSuccess(release), "job: succeeded at 59s success at 59s"},
		"an orphan after a success": {afterSuccess(func(n *node, token uint64) {
			n.report("job", token, jobs.Result{Kind: jobs.NotStarted}, 0)
		}), "job: succeeded at 59s success at 59s"},
		"a crash that ignores the marker": {afterSuccess(func(n *node, token uint64) {
			time.Sleep(time.Minute)
			n.apply(end(fsm.KindExpire, "job", token))
		}), "job: succeeded at 59s success at 59s"},
		"a run that ignores the marker": {afterSuccess(func(n *node, token uint64) {
			n.report("job", token, failed, 0)
		}), "job: succeeded at 59s success at 59s"},
		"a marker that is restored during a run": {func(n *node) {
			n.run("job", failed)
			token := n.acquire("job")
			restoreMarker(n)
			release(n, token)
		}, "job: unknown at 1s"},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *node) {
				tc.do(n)
				for _, restart := range []func(){func() {}, n.crash, n.stop, func() { n.takeSnapshot(); n.crash() }} {
					restart()
					if got := n.describeJobs(); got != tc.want {
						t.Fatalf("got %q, want %q", got, tc.want)
					}
					n.stop()
					n.start()
				}
				n.stop()
			})
		})
	}
}

func TestJobsAfterLosingTheirFile(t *testing.T) {
	for name, damage := range map[string]func(files map[string][]byte, older []byte){
		"missing":  func(files map[string][]byte, _ []byte) { delete(files, jobsFile) },
		"torn":     func(files map[string][]byte, _ []byte) { files[jobsFile] = files[jobsFile][:40] },
		"outdated": func(files map[string][]byte, older []byte) { files[jobsFile] = older },
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *node) {
				n.run("job", failed)
				n.takeSnapshot()
				older := n.files()[jobsFile]
				time.Sleep(time.Hour)
				n.run("job", succeeded)
				n.takeSnapshot()
				intact := n.rec.JobRecords()
				n.stop()

				files := n.files()
				damage(files, older)
				n.setFiles(files)
				n.start()
				n.elect(time.Second)
				if got := n.rec.Job("job").Check(time.Minute); got != jobindex.NotCovered {
					t.Errorf("verdict %d without the success", got)
				}

				n.rec.MergeJobs(intact)
				n.crash()
				n.start()
				defer n.stop()
				if got := n.rec.Job("job").Check(time.Minute); got != jobindex.Success || n.rec.JobsGap() != 0 {
					t.Errorf("verdict %d after a merge and a crash", got)
				}
			})
		})
	}
}

// The null device accepts a write but no fsync, so a save that goes on to the rename has skipped the fsync.
func TestJobsAreSyncedBeforeTheRename(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux is known to refuse the fsync")
	}
	withNode(t, func(n *node) {
		n.run("job", succeeded)
		n.takeSnapshot()
		saved := n.files()[jobsFile]

		check(t, os.Symlink(os.DevNull, filepath.Join(n.cfg.Dir, jobsFile+".tmp")))
		n.run("job", failed)
		n.takeSnapshot()
		if got := n.files()[jobsFile]; len(saved) == 0 || !bytes.Equal(got, saved) {
			t.Errorf("%d bytes that are not durable have replaced %d", len(got), len(saved))
		}
	})
}

func TestOversizedJobsAreNotRead(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("job", succeeded)
		n.stop()
		check(t, os.Truncate(filepath.Join(n.cfg.Dir, jobsFile), 1<<30))

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		n.start()
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated >= 1<<30 {
			t.Errorf("the start has allocated %d bytes", allocated)
		}
		if got := n.rec.Job("job").Check(time.Hour); got != jobindex.Success {
			t.Errorf("verdict %d after the replay of the log", got)
		}
	})
}

func TestJobsOfAnotherCluster(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("old", succeeded)
		n.stop()
		n.setFiles(map[string][]byte{jobsFile: n.files()[jobsFile]})

		n.cluster[0]++
		n.log = nil
		n.start()
		defer n.stop()
		if got := n.describeJobs(); got != "" {
			t.Errorf("before the first entry, the jobs are %q", got)
		}
		n.elect(0)
		n.run("new", succeeded)
		if got := n.describeJobs(); got != "new: succeeded at 2s success at 2s" {
			t.Errorf("the jobs are %q", got)
		}
	})
}

// The node's own clock is right, and the leader's is not.
func TestJobsWithAWrongClock(t *testing.T) {
	withNode(t, func(n *node) {
		n.skew = 3 * time.Hour
		n.run("job", succeeded)
		time.Sleep(2 * time.Hour)
		if got := n.rec.Job("job").Check(time.Hour); got != jobindex.NoSuccess {
			t.Errorf("verdict %d under the same leader", got)
		}

		n.skew = 0
		n.elect(0)
		if got := n.rec.Job("job").Check(2 * time.Hour); got == jobindex.Success || got == jobindex.NoSuccess {
			t.Errorf("verdict %d while the success is dated in the future", got)
		}
	})
}

func TestSlowClockErasesNoSuccess(t *testing.T) {
	withNode(t, func(n *node) {
		n.run("job", succeeded)
		for _, skew := range []time.Duration{-72 * time.Hour, 0} {
			n.skew = skew
			n.elect(time.Second)
		}
		if got := n.rec.Job("job").Check(time.Hour); got != jobindex.Success {
			t.Errorf("verdict %d", got)
		}
	})
}

func runInEveryWay(n *node) {
	for kind := jobs.Succeeded; kind <= jobs.NotStarted; kind++ {
		n.run(kind.String(), jobs.Result{Kind: kind, ExitCode: map[jobs.Kind]uint8{jobs.Failed: 255}[kind]})
	}
	reader := grant("read")
	reader.Limit = fsm.Unlimited
	reader.Identity = "billing"
	got := n.apply(reader, reader)
	n.apply(fsm.ResultNote(failed.Pack()), end(fsm.KindRelease, "read", got[0].Token), end(fsm.KindRelease, "read", got[1].Token))
	n.hold("library", time.Second)

	n.apply(end(fsm.KindRelease, markerKey, n.mark("once: checking")))
	token := n.acquire("job")
	marker := n.mark(jobs.MarkerDone)
	n.report("job", token, jobs.Result{Kind: jobs.Succeeded, Scheduled: true}, 0)
	n.apply(fsm.BreakNote("ops", 1), end(fsm.KindRelease, markerKey, marker))
}

func TestRunsOnly(t *testing.T) {
	withNode(t, func(n *node) {
		runInEveryWay(n)
		describe := func(q Query) (rows []string) {
			for _, row := range n.query(q).Rows {
				rows = append(rows, strings.TrimSpace(row.Key+" "+row.Ended+" "+row.ResultText()))
			}
			return rows
		}

		runs := describe(Query{RunsOnly: true})
		hidden := slices.DeleteFunc(describe(Query{}), func(row string) bool { return slices.Contains(runs, row) })
		if want := []string{markerKey + " released", "skipped released skipped"}; !slices.Equal(hidden, want) {
			t.Errorf("%q are hidden, want %q", hidden, want)
		}
		if rows := describe(Query{RunsOnly: true, Key: markerKey}); len(rows) != 2 {
			t.Errorf("the marker's own history is %q", rows)
		}
	})
}

// TestResultsFixture reads a log entry, rows and an index that have results.
func TestResultsFixture(t *testing.T) {
	withNode(t, func(n *node) {
		runInEveryWay(n)
		n.takeSnapshot()
		describe := func() []byte {
			all := []any{n.query(Query{})}
			for _, key := range []string{"succeeded", "failed", "stopped", "overran", "lost", "skipped", "not-started", "read", "library", "job"} {
				all = append(all, n.rec.Job(key))
			}
			note := fsm.ResultNote(failed.Pack())
			text, err := json.MarshalIndent(append(all, fmt.Sprintf("%d %q %d", note.Kind, note.Key, note.Token)), "", " ")
			check(t, err)
			return append(text, '\n')
		}
		fresh := describe()
		n.stop()
		if *update {
			writeFiles(t, "testdata/results", n.files())
			check(t, os.WriteFile("testdata/results.json", fresh, 0o644))
		}

		n.setFiles(readFiles(t, "testdata/results"))
		n.start()
		defer n.stop()
		want, err := os.ReadFile("testdata/results.json")
		check(t, err)
		if got := describe(); !bytes.Equal(got, want) || !bytes.Equal(fresh, want) {
			t.Errorf("the fixture reads as\n%s\nand a new history as\n%s", got, fresh)
		}
	})
}
