package failover

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
)

func newHandovers(n *fakeNode) *Handovers { return NewHandovers(n.env, NewTransfers(n.env)) }

func stalledVerdict(n *fakeNode) *ProgressVerdict {
	to := candidate{Follower: Follower{Link: n.Links()[0]}}
	return &ProgressVerdict{to: to, reason: "committed nothing", stuck: true}
}

func slowVerdict() *SpeedVerdict {
	return &SpeedVerdict{to: server("n2"), evidence: health.Handover{Streak: 1}}
}

func reportOf(h *Handovers) health.Report {
	r := health.Report{UpToDate: true}
	h.AddPauses(&r)
	return r
}

func TestRulePause(t *testing.T) {
	simulate(t, "fires, doubles and resets", func(t *testing.T, n *fakeNode) {
		h := newHandovers(n)
		pausesFor := func(want time.Duration) {
			t.Helper()
			n.leader = server("n1")
			h.ForProgress(t.Context(), firstTerm, stalledVerdict(n))
			if h.Pause() != want {
				t.Errorf("the pause is %v, want %v", h.Pause(), want)
			}
			if !h.IsLastChoice(0) || reportOf(h).UpToDate {
				t.Error("the node offers to lead during its pause")
			}
			time.Sleep(want)
			if h.IsLastChoice(0) || !reportOf(h).UpToDate {
				t.Error("the node is avoided after its pause")
			}
		}
		pausesFor(10 * time.Second)
		pausesFor(20 * time.Second)
		time.Sleep(time.Minute)
		pausesFor(10 * time.Second)
	})
	simulate(t, "a slow node may still replace a stuck one", func(t *testing.T, n *fakeNode) {
		h := newHandovers(n)
		h.ForSpeed(t.Context(), firstTerm, slowVerdict())
		if h.Pause() != 0 || !h.IsLastChoice(0) {
			t.Errorf("pause: %v, last choice: %v", h.Pause(), h.IsLastChoice(0))
		}
		time.Sleep(10 * time.Second)
		if h.IsLastChoice(0) {
			t.Error("the node is avoided after its pause")
		}
		if r := reportOf(h); r.Streak != 1 || r.Since != 10*time.Second {
			t.Errorf("report: %+v", r)
		}
	})
}

func TestHandoverCountsOncePerTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.n2.noPings = true
		h := newHandovers(n)
		h.ForProgress(t.Context(), firstTerm, stalledVerdict(n))
		h.ForSpeed(t.Context(), firstTerm, slowVerdict())
		want := []string{"n1 committed nothing in term 7 and stepped down"}
		if h.Count() != 1 || !slices.Equal(n.announced, want) {
			t.Errorf("counted %d, announced %q", h.Count(), n.announced)
		}
	})
}

// "holdfast leader transfer --each" parses these texts, in released versions too, so they must not change.
// See cmd/holdfast/internal/rotation/handover.go.
func TestEventTextsThatCommandsParse(t *testing.T) {
	expect := func(t *testing.T, h *Handovers, start string) {
		if !strings.HasPrefix(h.Latest(), start) {
			t.Errorf("the event reads %q, want %q", h.Latest(), start)
		}
	}

	simulate(t, "slow", func(t *testing.T, n *fakeNode) {
		h := newHandovers(n)
		h.ForSpeed(t.Context(), firstTerm, slowVerdict())
		expect(t, h, "n1 was slow in term 7 and handed over")
	})
	simulate(t, "stalled", func(t *testing.T, n *fakeNode) {
		n.n2.noPings = true
		h := newHandovers(n)
		h.ForProgress(t.Context(), firstTerm, stalledVerdict(n))
		expect(t, h, "n1 committed nothing in term 7 and stepped down")
	})
	watchProgress(t, "stranded", func(l watchedLeader) {
		n := newNode()
		v := stalledVerdict(n)
		v.reason = l.goesAfter(health.StallStep, stranded, holdsLocks).reason
		h := newHandovers(n)
		h.ForProgress(l.t.Context(), firstTerm, v)
		expect(l.t, h, "n1 was unreachable for its clients in term 7 and handed over")
	})
}
