package client

// Standby sessions. The client subscribes in every hello, and the node then keeps the session open whether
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
func (s *session) receiveView(view *wire.Reply, now time.Duration) {
	c := s.c
	if s.err != nil || s.draining {
		return
	}

	c.admitter.recordAttempt(s.addr, s.peer)
	if view.Role == wire.RoleLeader {
		c.tracker.finder.LeaderView(milliseconds(view.SpreadMS))
		s.receiveLeadership(view.Epoch, now)
		return
	}

	moved := movedBy(view, s.peer)
	s.demote(moved, now)

	// The follower may know of a later term than that of the client's leader.
	for _, other := range c.sessions {
		if other.usable() && other.term.epoch < view.Epoch {
			other.suspect(now) // its answer shows whether it was elected again
		}
	}
	c.assignCalls(now)

	announced := view.Owner == wire.StandbyOwner // otherwise the view answers a probe
	c.connector.followerView(s, moved, announced, now)
}

// receiveMembers handles a leader's list of voters, which counts only from the admitted cluster. Requires c.mu.
func (s *session) receiveMembers(list string) {
	if s.peer.id == s.c.verifier.cluster.id {
		s.c.tracker.recordMembers(s.addr, s.peer, list)
	}
}

// receiveLeadership handles the news that the session's node leads. Requires c.mu.
func (s *session) receiveLeadership(epoch uint64, now time.Duration) {
	c := s.c
	s.term.epoch = epoch

	hasLaterLeader := func(other *session) bool { return other.usable() && other.term.supersedes(s.term) }
	switch {
	case !s.standby: // it already carries calls
	case c.verifier.isNew(s.peer): // only discovery compares a new identity with the endpoints
		s.drain(now)
	case slices.ContainsFunc(c.sessions, hasLaterLeader): // the news is stale
	default:
		c.verifier.leader = s.peer
		s.promote(now)
	}
}

// promote lets the session carry calls, and moves new calls away from earlier leaders. Requires c.mu.
func (s *session) promote(now time.Duration) {
	c := s.c
	leaderSessions := 0 // besides s
	for _, other := range c.sessions {
		if !other.draining && !other.standby {
			leaderSessions++
		}
	}

	c.reachedLeader = true
	s.standby = false
	s.answered = false
	for _, other := range c.sessions {
		switch {
		case other == s || other.standby || other.draining:
		case other.subscribed && s.term.supersedes(other.term):
			other.demote(&movedError{leader: s.addr.Name, peer: other.peer}, now)
			if other.load > 0 {
				other.suspect(now) // it redirects its calls, or is closed once the ping is overdue
			}
		case leaderSessions >= c.cfg.sessions && other.suspected: // s takes its place within WithSessions
			other.drain(now)
			leaderSessions--
		}
		if other.pingUnanswered() {
			c.timers.schedule(&other.timer, now) // s may be the evidence that the other's leader was deposed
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

	// One standby session per node is enough.
	standsByAtNode := func(other *session) bool { return other.standsBy() && other.term.node == s.term.node }
	if !s.subscribed || slices.ContainsFunc(s.c.sessions, standsByAtNode) {
		s.drain(now)
		return
	}

	s.reportDisconnected(why) // first, because it reports nothing for a standby session
	s.standby = true
	s.requeueUnsent()
	s.c.timers.schedule(&s.timer, now) // the remaining calls are due to be redirected
}
