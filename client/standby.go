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

// sessionWith returns an open session with the node at t that satisfies match, or nil. Requires c.mu.
func (c *Client) sessionWith(t target, match func(*session) bool) *session {
	a := c.addrs[t]
	for _, s := range c.sessions {
		if a != nil && s.subscribed && s.term.node == a.node && !s.draining && match(s) {
			return s
		}
	}
	return nil
}

func anySession(*session) bool { return true }

// standsBy reports whether the session is a standby session on which an announcement can be expected.
func (s *session) standsBy() bool { return s.standby && !s.suspected && !s.draining }

func (c *Client) hasStandby() bool { return slices.ContainsFunc(c.sessions, (*session).standsBy) }

// closeStandbys closes the standby sessions of all clusters but that of peer. Requires c.mu.
func (c *Client) closeStandbys(peer identity) {
	for _, s := range c.sessions {
		if s.standby && peer.hasID() && s.peer.id != peer.id {
			s.drain(c.now())
		}
	}
}

// receiveView handles an announcement or the answer to a probe. Requires c.mu.
func (s *session) receiveView(v *wire.Reply, now time.Duration) {
	c, leads := s.c, v.Role == wire.RoleLeader
	if s.err != nil || s.draining {
		return
	}
	c.pacing.noteSpread(v.SpreadMS, leads && v.Owner == wire.StandbyOwner, now)
	s.peer.oldest = v.Version
	if a := c.addrs[s.addr]; a != nil {
		c.recordAttempt(a, s.peer)
	}
	if leads {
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
	if c.assignCalls(now); c.search.running && moved.leader != "" && v.Owner == wire.StandbyOwner {
		c.search.listenUntil = now // the leader has not announced itself, so the client has no session with it
	}
	if a := c.addrs[s.addr]; a != nil {
		a.err = moved
	}
	if c.addHint(moved, s.addr, now); c.search.running {
		c.failIfHopeless()
	}
}

// receiveLeadership handles the news that the session's node leads. Requires c.mu.
func (s *session) receiveLeadership(epoch uint64, now time.Duration) {
	c := s.c
	s.term.epoch = epoch
	switch {
	case !s.standby:
	case c.isNew(s.peer): // only discovery compares a new identity with the endpoints
		s.drain(now)
	case slices.ContainsFunc(c.sessions, func(t *session) bool { return t.usable() && t.term.supersedes(s.term) }):
	default:
		c.adoptLeader(s.peer)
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
	s.standby, s.answered = false, false
	for _, t := range c.sessions {
		switch {
		case t == s || t.standby || t.draining:
		case t.subscribed && s.term.supersedes(t.term):
			if t.demote(&movedError{s.addr.name, t.peer}, now); t.load > 0 {
				t.suspect(now) // it redirects its calls, or is closed once the ping is overdue
			}
		case alive >= c.cfg.sessions && t.suspected:
			t.drain(now)
			alive--
		}
		if t.pingAt != 0 {
			c.schedule(&t.timer, now) // s may be the evidence that t's leader was deposed
		}
	}
	c.logLocked(slog.LevelDebug, "connected to the leader", "addr", s.addr.name)
	if f := c.cfg.hooks.Connected; f != nil {
		c.queueEvent(func() { f(s.addr.name) })
	}
	c.assignCalls(now)
	c.postponeTurns(now)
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
	s.c.schedule(&s.timer, now) // the remaining calls are due to be redirected
	if a := s.c.addrs[s.addr]; a != nil {
		s.probeAt = a.next // a leader that merely rejected one request is asked again after the backoff
	}
}

// keepSpare keeps a connection that no discovery waits for, if it is the only one with its node. Requires c.mu.
func (c *Client) keepSpare(g *nodeConn, now time.Duration) {
	if c.closed || !g.subscribed || !g.peer.hasID() || c.cluster.hasID() && c.isNew(g.peer) ||
		c.sessionWith(g.addr, func(s *session) bool { return !s.suspected }) != nil {
		c.afterUnlock(func() { reset(g.raw) })
		return
	}
	s := c.startSession(g, now)
	if s.probeAt = now + c.pacing.probePause(); g.moved == nil {
		s.receiveLeadership(g.term.epoch, now)
	}
}
