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

// Release 0.17 has stored no pause, and has written no-grants-until to cluster.yaml.
func TestRecoveryOfRelease017IsFinished(t *testing.T) {
	whole, r := lostQuorum(t)
	_ = whole.run(r, "OK$")
	for failAt := 1; failAt <= len(whole.changes); failAt++ {
		for _, isOlderCopy := range []bool{false, true} {
			s, r := lostQuorum(t)
			s.safeFrom = s.now.Add(lease)
			s.onSave = func() { s.setting = s.now.Add(lease + margin) }
			s.failAt = failAt
			old := r
			old.NoPause = true
			_ = s.run(old, "interrupted$")

			s.onSave = nil
			if isOlderCopy {
				s.saved = ""
				s.setting = time.Time{}
			}
			s.host("n5").noSSH = false
			s.wipe("n5")
			_ = s.run(r, "voters: n1 n2 n3 n4 n5\n.*in 6m0s.*OK$")
			s.wantPause(lease + margin)
		}
	}
}

func TestSettingOfAnEarlierRecoveryCanBeEnded(t *testing.T) {
	s, r := lostQuorum(t)
	s.setting = s.now.Add(time.Hour)
	r.NoPause = true
	_ = s.run(r, "voters: n1 n2 n3 n4\n.*no-grants-until still pauses grants.*Pause grants")

	s.setting = time.Time{}
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		_ = s.Push(id)
	}
	_ = s.run(Request{}, "OK$")
	s.wantPause(0)
}
