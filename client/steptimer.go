package client

import (
	"runtime"
	"sync"
	"time"
)

// A stepTimer limits each round trip of a handshake. If this process was paused or is short of CPU, the node's reply
// may be waiting in the socket. Giving up would waste the work of both sides, so such a step gets one more chance.
type stepTimer struct {
	expire func()

	mu        sync.Mutex
	timer     *time.Timer
	due       time.Time // zero once stopped
	postponed bool
}

// start begins the next step.
func (s *stepTimer) start(limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.due = time.Now().Add(limit)
	s.postponed = false
	if s.timer == nil {
		s.timer = time.AfterFunc(limit, s.fire)
	} else {
		s.timer.Reset(limit)
	}
}

func (s *stepTimer) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = time.Time{}
	s.timer.Stop()
}

// fire runs when the runtime timer expires. It postpones the step once if that happened late, and otherwise ends it.
func (s *stepTimer) fire() {
	runtime.Gosched() // a timer runs ahead of the goroutines that wait for the CPU, and the reader may be one
	s.mu.Lock()
	defer s.mu.Unlock()

	late := time.Since(s.due)
	stopped := s.due.IsZero()
	restarted := late < 0
	switch {
	case stopped || restarted: // the step has ended meanwhile
	case late > pauseTolerance && !s.postponed:
		s.postponed = true
		s.timer.Reset(pauseTolerance)
	default:
		s.expire()
	}
}
