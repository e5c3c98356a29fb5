package history

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// startRun grants "job" behind the note of a scheduled run.
func (n *node) startRun() uint64 { return n.apply(fsm.RunNote(), grant("job"))[1].Token }

func (n *node) reportNotStarted() {
	n.apply(fsm.NotStartedNote("10.0.0.8:5", "web2/my job/7"), end(fsm.KindRelease, "job", 0))
}

// markFor records a success for a minute in one entry, as the leader does. The success was reported late by this much.
func (n *node) markFor(late time.Duration) uint64 {
	op := grant(markerKey)
	op.Value = jobs.Completion{Ended: time.Now().Add(-late), Late: late}.MarkerValue()
	token := n.table.LastToken() + 1
	n.apply(op, fsm.Op{Kind: fsm.KindRelease, Key: markerKey, Token: token, Delay: time.Minute})
	return token
}

func scheduled(r jobs.Result) jobs.Result {
	r.Scheduled = true
	return r
}

func TestNotesOfScheduledRuns(t *testing.T) {
	for name, tc := range map[string]struct {
		do   func(*node)
		want string
	}{
		"a first run":    {func(n *node) { n.startRun() }, "job:"},
		"a rejected run": {func(n *node) { n.acquire("job"); n.startRun() }, ""},
		"a first run that crashes": {func(n *node) {
			token := n.startRun()
			time.Sleep(time.Minute)
			n.apply(end(fsm.KindExpire, "job", token))
		}, "job: expired at 1m0s"},
		"a break by \"run\"":         {func(n *node) { n.apply(fsm.BreakNote("run", 1), grant("job")) }, ""},
		"a missing program":          {func(n *node) { n.run("job", scheduled(succeeded)); n.reportNotStarted() }, "job: not-started at 1s success at 1s"},
		"while another machine runs": {func(n *node) { n.run("job", failed); n.startRun(); n.reportNotStarted() }, "job: failed with exit code 3 at 1s"},
		"after another's success":    {func(n *node) { n.markFor(0); n.run("job", scheduled(succeeded)); n.reportNotStarted() }, "job: succeeded at 1s success at 1s"},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *node) {
				tc.do(n)
				if got := n.describeJobs(); got != tc.want {
					t.Errorf("got %q, want %q", got, tc.want)
				}
			})
		})
	}
}

func TestRunThatCouldNotStartNamesItsCaller(t *testing.T) {
	withNode(t, func(n *node) {
		n.reportNotStarted()
		if run := n.rec.Job("job").Jobs[0].LastRun; run.HolderAddr != "10.0.0.8:5" || run.HolderLabel != "web2/my job/7" {
			t.Errorf("got %+v", run)
		}
	})
}

// The period is a minute. Each case ends with the start of a call, after which the marker ends if it has not yet.
func TestMissedMarker(t *testing.T) {
	for name, tc := range map[string]struct {
		do   func(*node) (marker uint64)
		want jobindex.Missed
	}{
		"no success":       {func(n *node) uint64 { n.startRun(); return 0 }, jobindex.NoneMissed},
		"an unknown job":   {func(*node) uint64 { return 0 }, jobindex.NoneMissed},
		"a recent success": {func(n *node) uint64 { token := n.markFor(0); time.Sleep(59 * time.Second); return token }, jobindex.MarkerMissed},
		"a late success":   {func(n *node) uint64 { return n.markFor(time.Minute) }, jobindex.NoneMissed},
		"a marker that an outage has prolonged": {func(n *node) uint64 {
			token := n.markFor(0)
			time.Sleep(time.Hour)
			return token
		}, jobindex.NoneMissed},
		"a marker that was broken before": {func(n *node) uint64 {
			n.apply(end(fsm.KindBreak, markerKey, n.markFor(0)))
			time.Sleep(time.Second)
			return 0
		}, jobindex.NoneMissed},
		"a marker from a backup": {func(n *node) uint64 {
			n.apply(fsm.Op{Kind: fsm.KindStage, Key: markerKey, Token: 5, Lease: time.Minute, Value: jobs.MarkerDone})
			n.apply(fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", Staged: 1}})
			g, _ := n.table.Lookup(markerKey)
			return g.Token
		}, jobindex.MaybeMissed},
	} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(n *node) {
				marker := tc.do(n)
				time.Sleep(2 * time.Minute)
				n.apply(end(fsm.KindExpire, markerKey, max(marker, 1)))

				for range 2 { // the answer survives a restart from a snapshot
					if got := n.rec.MissedMarker("job", 2*time.Minute, time.Minute); got != tc.want {
						t.Errorf("got %d, want %d", got, tc.want)
					}
					n.takeSnapshot()
					n.stop()
					n.start()
				}
				if got := n.rec.MissedMarker("job", 24*time.Hour, time.Minute); got == jobindex.NoneMissed {
					t.Error("the index vouches for a call that is older than the log")
				}
			})
		})
	}
}
