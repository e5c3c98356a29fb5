package failover

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
)

// fakeMeasurement finds that the followers have fast disks.
type fakeMeasurement struct {
	fsync   time.Duration // of the leader
	running bool
}

func (m *fakeMeasurement) start() Measurement {
	m.running = true
	return m
}

func (m *fakeMeasurement) Stop()                          { m.running = false }
func (m *fakeMeasurement) Server(node string) raft.Server { return server(node) }

func (m *fakeMeasurement) Round() health.Round {
	report := func(fsync time.Duration) health.Report {
		trips := map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}
		return health.Report{Fsync: fsync, RoundTrips: trips, UpToDate: true}
	}
	reports := map[string]health.Report{"n1": report(m.fsync), "n2": report(fastDisk), "n3": report(fastDisk)}
	return health.Round{Voters: 3, Reports: reports}
}

const (
	fastDisk = time.Millisecond
	slowDisk = 50 * time.Millisecond
)

// run steps w through some windows in which the leader has the given fsync time, and returns the first verdict.
func (m *fakeMeasurement) run(w *SpeedWatch, windows int, fsync time.Duration) *SpeedVerdict {
	m.fsync = fsync
	for range windows {
		time.Sleep(health.Window)
		if v := w.Step(time.Now(), fsync, 0); v != nil {
			return v
		}
	}
	return nil
}

func TestRuleSlow(t *testing.T) {
	const windows = 7 // one starts the measurement, and a follower must win six
	simulate(t, "fires", func(t *testing.T, n *fakeNode) {
		m := &fakeMeasurement{}
		v := m.run(NewSpeedWatch(n.env, m.start), windows, slowDisk)
		if v == nil || m.running {
			t.Fatalf("verdict: %+v, measuring: %v", v, m.running)
		}
		h := newHandovers(n)
		h.ForSpeed(t.Context(), firstTerm, v)
		n.expect(t, "elect n2")
		const want = "n1 was slow in term 7 and handed over to n2: " +
			"a commit took 50ms (fsync 50ms, round trip 0s) instead of 1ms"
		if h.Latest() != want {
			t.Errorf("the event reads %q", h.Latest())
		}
	})
	simulate(t, "resets when the leader is fast again", func(t *testing.T, n *fakeNode) {
		m := &fakeMeasurement{}
		w := NewSpeedWatch(n.env, m.start)
		for range 2 {
			v := m.run(w, windows-1, slowDisk)
			if v != nil || !m.running {
				t.Fatalf("while slow: verdict: %+v, measuring: %v", v, m.running)
			}
			v = m.run(w, windows, fastDisk)
			if v != nil || m.running {
				t.Fatalf("while fast: verdict: %+v, measuring: %v", v, m.running)
			}
		}
	})
	simulate(t, "two voters do not measure", func(t *testing.T, n *fakeNode) {
		n.n3 = nil
		m := &fakeMeasurement{}
		m.run(NewSpeedWatch(n.env, m.start), 1, slowDisk)
		if m.running {
			t.Error("they do")
		}
	})
}
