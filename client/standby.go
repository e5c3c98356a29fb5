package client

// Standby sessions. The client subscribes in every hello, and a node that supports that keeps the session open whether
// it leads or not. It announces each new leader with a view, which promotes the session with that leader and demotes
// the others. A leader change therefore needs no handshake.

import (
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// standsBy reports whether the session is a standby session on which an announcement can be expected.
func (s *session) standsBy() bool { return s.standby && !s.suspected && !s.draining }

// receiveView handles an announcement or the answer to a probe. Requires c.mu.
func (s *session) receiveView(v *wire.Reply, now time.Duration) {
	c := s.c
	leads := v.Role == wire.RoleLeader
	if s.err != nil || s.draining {
		return
	}
	s.peer.oldest = v.Version
	c.connector.recordAttempt(s.addr, s.peer)
	if leads {
		c.connector.finder.LeaderView(milliseconds(v.SpreadMS))
		s.receiveLeadership(v.Epoch, now)
		return
	}
	moved := &movedError{string(v.Text), s.peer}
	s.demote(moved, now)
	for _, t := range c.sessions {
		if t.usable() && t.term.known() && t.term.epoch < v.Epoch {
			t.suspect(now) // its answer shows whether it was elected again
		}
	}
	c.assignCalls(now)
	c.connector.followerView(s, moved, v.Owner == wire.StandbyOwner, now)
}

// receiveLeadership handles the news that the session's node leads. Requires c.mu.
func (s *session) receiveLeadership(epoch uint64, now time.Duration) {
	c := s.c
	s.term.epoch = epoch
	switch {
	case !s.standby:
	case c.connector.verifier.isNew(s.peer): // only discovery compares a new identity with the endpoints
		s.drain(now)
	case slices.ContainsFunc(c.sessions, func(t *session) bool { return t.usable() && t.term.supersedes(s.term) }):
	default:
		c.connector.verifier.adoptLeader(s.peer)
		s.promote(now)
	}
}

// promote lets the session carry calls, and moves new calls away from earlier leaders. Requires c.mu.
func (s *session) promote(now time.Duration) {
	c := s.c
	alive := 0
	for _, t := range c.sessions {
		if !t.draining && !t.standby {
			alive++
		}
	}
	s.standby = false
	s.answered = false
	for _, t := range c.sessions {
		switch {
		case t == s || t.standby || t.draining:
		case t.subscribed && s.term.supersedes(t.term):
			t.demote(&movedError{s.addr.Name, t.peer}, now)
			if t.load > 0 {
				t.suspect(now) // it redirects its calls, or is closed once the ping is overdue
			}
		case alive >= c.cfg.sessions && t.suspected:
			t.drain(now)
			alive--
		}
		if t.pingAt != 0 {
			c.timers.schedule(&t.timer, now) // s may be the evidence that t's leader was deposed
		}
	}
	c.logLocked(slog.LevelDebug, "connected to the leader", "addr", s.addr.Name)
	if f := c.cfg.hooks.Connected; f != nil {
		c.queueEvent(func() { f(s.addr.Name) })
	}
	c.assignCalls(now)
}

// demote stops sending calls to a node that does not lead, and keeps reading their replies. The session stays open
// if it can serve as that node's standby session. Requires c.mu.
func (s *session) demote(why error, now time.Duration) {
	if s.standby || s.draining {
		return
	}
	if !s.subscribed || slices.ContainsFunc(s.c.sessions, func(t *session) bool { return t.standsBy() && t.term.node == s.term.node }) {
		s.drain(now)
		return
	}
	s.reportDisconnected(why)
	s.standby = true
	s.requeueUnsent()
	s.c.timers.schedule(&s.timer, now) // the remaining calls are due to be redirected
}
