package faulty

import (
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// checkHealth pings a silent session, looks for a later leader, and resets the session in the end. It counts ticks
// instead of time, so a pause does not trigger it.
func (s *session) checkHealth() {
	const tick, pingAt, resetAt = 100 * time.Millisecond, 3, 45
	searchAt := int32(8)
	switch {
	case s.c.has("no-health-check"):
		return
	case s.c.has("impatient"):
		searchAt = pingAt + 1
	case s.c.has("late-search"):
		searchAt = 20
	}
	for silence, idle := int32(0), 0; silence < resetAt; {
		time.Sleep(tick)
		idle = (idle + 1) % 50
		pingDue := idle == 0 && s.c.spread() == 0 // in a fleet, only renewalOverdue finds a silent leader
		if s.silence.Load() == 0 && !pingDue && s.c.quiet() {
			continue
		}
		switch silence = s.silence.Add(1); {
		case s.retired.Load():
		case silence == pingAt:
			s.send(wire.Request{Op: wire.OpPing, Owner: s.c.newOwner()})
		case silence >= searchAt && s.search():
			silence = resetAt
		}
	}
	s.reset()
}

// search asks the other endpoints once, and reports whether it has found evidence of a later leader.
func (s *session) search() bool {
	c := s.c
	for _, addr := range c.config.Endpoints {
		if addr == s.addr {
			continue
		}
		p := c.probe(addr, nil)
		if p.redirected && c.has("redirect-is-evidence") {
			return true
		}
		next := p.leader
		if next == nil {
			continue
		}
		later, other := next.epoch > s.epoch || c.has("node-is-evidence"), next.node != s.node || c.has("epoch-is-evidence")
		if later && other || c.has("other-address-is-evidence") {
			if c.has("ignore-evidence") {
				time.Sleep(time.Second)
			}
			c.current.Store(next)
			go next.checkHealth()
			return true
		}
		next.reset()
	}
	return false
}
