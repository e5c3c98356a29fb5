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

func TestObsoletePauseOfAHost(t *testing.T) {
	paused := func(change func(*fakeSite, *Request)) func(*fakeSite, *Request) {
		return func(s *fakeSite, r *Request) {
			change(s, r)
			s.host("n1").NoGrantsUntil = s.now.Add(time.Minute)
			s.host("n2").NoGrantsUntil = s.now.Add(time.Hour)
			s.host("n3").NoGrantsUntil = s.now.Add(-time.Hour)
		}
	}
	recoverWith := func(pause time.Duration) func(*fakeSite, *Request) {
		return func(s *fakeSite, r *Request) { _ = s.run(Request{Lost: r.Lost, Until: s.now.Add(pause)}, "OK$") }
	}
	const withoutLeader = "holdfast.yaml on n1 n2, and repeat the command with --no-grants-until 2030-01-01T01:00:00Z"
	addThirdVoter := func(s *fakeSite, _ *Request) { s.host("n5").noSSH = false }
	runVariants(t, map[string]variant{
		"recovery":       {withoutLeader, paused(unchanged)},
		"rebuild":        {withoutLeader, paused(withoutBackup(unchanged))},
		"no pause":       {withoutLeader, paused(func(_ *fakeSite, r *Request) { r.NoPause = true })},
		"stopped quorum": {`keep it for now, because a quorum .* on n5 systemctl restart.* run "holdfast pause 1h0m0s" unless "holdfast status"`, paused(addThirdVoter)},
		"reverted quorum": {withoutLeader, paused(func(s *fakeSite, r *Request) {
			addThirdVoter(s, r)
			r.Reverted = []string{"n5"}
		})},
		"stopped after a recovery with a longer pause": {"--no-grants-until 2030-01-01T02:00:00Z", paused(func(s *fakeSite, r *Request) {
			s.turnOff("n2", "n3", "n4")
			r.Lost = append(r.Lost, "n2")
			recoverWith(2*time.Hour)(s, r)
			s.host("n1").Running = false
		})},
		"shorter stored pause": {`run "holdfast pause 1h0m0s", then delete .* on n1 n2,`, paused(recoverWith(time.Minute))},
		"longer stored pause":  {`run "holdfast pause 2h0m0s", then`, paused(recoverWith(2 * time.Hour))},
	}, checkNothingStopped)

	runVariants(t, map[string]variant{
		"past time": {"in 6m0s.*OK$", func(s *fakeSite, _ *Request) { s.host("n1").NoGrantsUntil = s.now }},
	}, checkOneFormed)
}
