package renewals

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

func TestSteadyProgram(t *testing.T) {
	for name, c := range map[string]struct {
		seconds []time.Duration
		holder  schedule
		steady  bool
	}{
		"official jobs":              {[]time.Duration{5, 5, 5}, schedule{gaps: 1}, true},
		"too few":                    {[]time.Duration{5, 5}, schedule{gaps: 1}, false},
		"a worker among them":        {[]time.Duration{9, 5, 5, 5}, schedule{gaps: 1}, false},
		"one that a voter delayed":   {[]time.Duration{9, 5, 5, 5}, schedule{gaps: 1, excused: 1}, true},
		"a holder that never renews": {[]time.Duration{5, 5, 5}, schedule{}, false},
	} {
		g := &Grant{Lease: client.DefaultLease, program: new(program), schedule: c.holder}
		for _, gap := range c.seconds {
			g.program.add(g, gap*time.Second)
		}
		if g.FromSteadyProgram() != c.steady {
			t.Errorf("%s: want %v", name, c.steady)
		}
	}
}

func TestProgramIsKnownByHostAndLabelWithoutProcessID(t *testing.T) {
	var s Sample
	first := s.programOf("10.0.0.1 a/job/17")
	for other, same := range map[string]bool{"10.0.0.1 a/job/204": true, "10.0.0.2 a/job/17": false, "10.0.0.1 http": false} {
		if (s.programOf(other) == first) != same {
			t.Errorf("%s: want %v", other, same)
		}
	}
}
