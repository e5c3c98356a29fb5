//go:build unix

package supervise

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestRules runs each rule of the package documentation with the cases in which it applies, and their mirrors.
func TestRules(t *testing.T) {
	for _, rules := range []map[string]scenario{memberRules, stopRules, reportRules} {
		for name, c := range rules {
			t.Run(name, func(t *testing.T) {
				for seed := range uint64(40) {
					simulate(t, c, seed)
				}
			})
		}
	}
}

// Polls must be closer together than workerAge, unless the job itself is too large for that.
func TestOnlyALargeJobIsPolledRarely(t *testing.T) {
	const cost = time.Second / pollCostFactor
	for name, c := range map[string]struct {
		costs  []time.Duration
		delay  time.Duration // of each step
		isRare bool
	}{
		"a costly first step":   {costs: []time.Duration{cost}},
		"a busy machine":        {costs: []time.Duration{0, 0, 0}, delay: 10 * cost},
		"a large job":           {costs: []time.Duration{cost, cost}, isRare: true},
		"a job that has shrunk": {costs: []time.Duration{cost, cost, 0}},
	} {
		s := newSimulation(scenario{job: lasts(forever), lease: time.Hour}, 0)
		s.k.clock += time.Minute
		for _, cost := range c.costs {
			s.k.cpuCost = cost
			s.look()
			s.k.clock += c.delay
			s.act()
		}
		if got := s.nextStep(); (got >= workerAge) != c.isRare {
			t.Errorf("%s: the next poll is in %v", name, got)
		}
		s.close()
	}
}

// A second request to stop is the one exception to the invariant of one signal.
func TestLaterSignalIsPassedOnAgain(t *testing.T) {
	s := newSimulation(scenario{job: drains}, 0)
	defer s.close()
	for _, at := range []time.Duration{endingAt, endingAt + sameStopWindow + 100*time.Millisecond} {
		s.run(at)
		sigterm(s)
	}
	s.run(time.Minute)
	if got := s.k.everyone[0].signals; len(got) != 2 || got[1] != unix.SIGTERM {
		t.Error(s)
	}
}
