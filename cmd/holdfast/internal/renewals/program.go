package renewals

import (
	"strings"
	"time"
)

// program sums up the renewals of all runs of one program on one host, because a short job ends before its own schedule is confirmed.
type program struct {
	usualGaps int
	irregular bool // it has had another gap, without an excuse
}

// add takes a gap before the grant's schedule does.
func (p *program) add(g *Grant, gap time.Duration) {
	shift := (gap - g.usualInterval()).Abs()
	switch {
	case shift <= usualJitter:
		p.usualGaps++
	case shift > maxShift && g.excused == 0:
		p.irregular = true
	}
}

// FromSteadyProgram reports whether the holder renews, and all runs of its program have kept an official client's interval.
func (g *Grant) FromSteadyProgram() bool {
	return g.Renews() && g.program.usualGaps >= certainMatches && !g.program.irregular
}

func (s *Sample) programOf(client string) *program {
	name := strings.TrimRight(client, "0123456789") // a default label ends with the process ID
	if s.programs == nil {
		s.programs = map[string]*program{}
	}
	if s.programs[name] == nil {
		s.programs[name] = new(program)
	}
	return s.programs[name]
}
