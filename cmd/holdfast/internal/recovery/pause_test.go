package recovery

import (
	"slices"
	"testing"
	"time"
)

func (s *fakeSite) wantPause(want time.Duration) {
	s.Helper()
	for _, h := range s.hosts {
		if got := s.grantsFrom(h).Sub(s.now); h.Running && got != want {
			s.Errorf("%s grants in %v, want %v", h.id, got, want)
		}
	}
}

// The first run has written its directory with another pause than the repeat's.
func TestRepeatWithAnotherPause(t *testing.T) {
	withoutPause := func(_ *fakeSite, r *Request) { r.NoPause = true }
	for name, prepare := range map[string]func(*fakeSite, *Request){
		"recovery": func(*fakeSite, *Request) {},
		"rebuild":  rebuilding(loseAll),
	} {
		t.Run(name, func(t *testing.T) {
			whole, r := lostQuorum(t)
			prepare(whole, &r)
			_ = whole.run(r, "OK$")
			safe := whole.grantsFrom(whole.host("n1")).Sub(whole.now)

			for failAt := 1; failAt <= slices.Index(whole.changes, "start n1")+1; failAt++ {
				for _, firstPauses := range []bool{false, true} {
					s, first := lostQuorum(t)
					prepare(s, &first)
					repeat := first
					want := safe
					if firstPauses {
						withoutPause(s, &repeat)
						want = 0
					} else {
						withoutPause(s, &first)
					}

					s.failAt = failAt
					_ = s.run(first, "interrupted$")
					s.safeFrom = s.now.Add(want)
					checkOneFormed(s, s.run(repeat, "OK$"))
					s.wantPause(want)
					_ = s.run(repeat, "already.*OK$")
				}
			}
		})
	}
}

func TestPauseFlagsRestartNoNode(t *testing.T) {
	s := recoveredAlone(t)
	s.boot("n2")
	_ = s.run(Request{}, "OK$")
	s.host("n2").noSSH = true
	s.safeFrom = time.Time{}

	for _, want := range []time.Duration{time.Hour, time.Minute, 0, time.Hour} {
		r := Request{NoPause: want == 0}
		if want > 0 {
			r.Until = s.now.Add(want)
		}
		_ = s.run(r, "OK$")
		s.wantChanges("pause, save, start n1")
		_ = s.run(Request{}, "OK$")
		s.wantPause(want)
	}
}

func TestLongerPauseHoldsFromTheRestart(t *testing.T) {
	s := recoveredAlone(t)
	s.host("n1").Running = false
	s.safeFrom = s.now.Add(time.Hour)
	_ = s.run(Request{Until: s.safeFrom}, "once more.*OK$")
	s.wantPause(time.Hour)
}
