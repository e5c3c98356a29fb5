package client

// Health checks. A frozen server or a host without power produces no error, so timeouts detect them. The client looks
// for another leader early, which is harmless. It closes a session, which makes its acquires indeterminate, only on
// evidence that another node leads, or after deadTimeout.

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// recentCall is how long after its start an acquire or a watch is still expected to be answered promptly.
	recentCall = time.Second
	// pingAfter is how long a session with outstanding calls may be silent before it is pinged. Together with
	// minPingTimeout it is about as long as an election takes. The server's reconnectTime depends on both.
	pingAfter = 250 * time.Millisecond
	// idlePingAfter applies instead while the calls only wait for keys, and a standby session would announce another
	// leader. It exceeds the renewal interval of the default lease, so a waiter that also holds a lock sends no pings.
	idlePingAfter = 6 * time.Second
	// pingFirstAfter is the silence after which an acquire is held back until the server answers a ping, because on a
	// dead connection it would become indeterminate. Other requests can be retried.
	pingFirstAfter = time.Second
	// A ping is overdue after minPingTimeout plus two round trips, and after maxPingTimeout at the latest. New calls
	// then avoid the session, and discovery starts.
	minPingTimeout = 100 * time.Millisecond
	maxPingTimeout = time.Second
	// followerPingTimeout applies instead to a standby session whose node has not led. No call waits for its replies, and
	// an overdue probe causes a new handshake, which would slow down a follower that is busy with an election.
	followerPingTimeout = 750 * time.Millisecond
	// deadTimeout is how long a ping may stay unanswered in any case.
	deadTimeout = 5 * time.Second
)

// A term is what a leader says about itself in the handshake. A follower's has only the node.
type term struct{ epoch, node uint64 }

// hasLed reports whether the node has been the leader at some time during the session.
func (t term) hasLed() bool { return t.epoch != 0 }

// supersedes reports whether t belongs to a later leader than old, in another process. The epoch alone would not do:
// a node can be elected again while a session with it stays open.
func (t term) supersedes(old term) bool { return t.epoch > old.epoch && t.node != old.node }

// pingUnanswered reports whether nothing has been read since the latest ping.
func (s *session) pingUnanswered() bool { return s.pingAt != 0 }

// pingTimeout returns the time after which a ping is overdue.
func (s *session) pingTimeout() time.Duration {
	if !s.term.hasLed() {
		return followerPingTimeout
	}
	return min(minPingTimeout+2*s.roundTrip, maxPingTimeout)
}

// closeAfter returns how long a ping may stay unanswered before the session is closed, and the reason for closing it.
// Requires c.mu.
func (s *session) closeAfter() (time.Duration, error) {
	if s.standby && s.load == 0 { // no call would gain from an early close
		return deadTimeout, errUnresponsive
	}

	for _, other := range s.c.sessions {
		if other.term.supersedes(s.term) {
			return s.pingTimeout(), errSuperseded
		}
	}
	return deadTimeout, errUnresponsive
}

// allowedSilence returns how long the session may be silent before it is pinged. Calls that can wait allow a longer
// silence, because the pings of a whole fleet would take the nodes' CPU. See the rules idle-waiter and patient-renewal
// in wire/PROTOCOL.md. Requires c.mu.
func (s *session) allowedSilence() time.Duration {
	spread := s.c.tracker.finder.Spread()
	onlyWaiting := s.load == s.acquires+s.watches
	fleetCanWait := spread > 0 && s.c.promptCalls == 0
	expectsReply := s.waitAddedSinceRead || (!onlyWaiting && !fleetCanWait)
	switch {
	case expectsReply || !s.usable():
		return pingAfter
	case s.c.sessions.hasStandby():
		return idlePingAfter
	}
	return pingAfter + 2*spread
}

// onTimer runs the health check of a session with outstanding calls. A silent session is first pinged, then suspected,
// and at last aborted.
func (s *session) onTimer(now time.Duration) {
	late := now - s.timer.at
	timeout, why := s.closeAfter()
	silence := s.allowedSilence()
	s.pingDelayed = false

	pinged := s.pingUnanswered()
	idle := s.load == 0 && !pinged
	switch {
	case s.err != nil: // the session has ended
	case idle: // the check stops until the next call or ping
		if s.drained() {
			s.fail(errDrained)
			s.c.afterUnlock(func() { _ = s.raw.Close() })
		}
	case !pinged && now-s.silenceStart < silence:
		s.pingDelayed = silence > pingAfter
		s.c.timers.schedule(&s.timer, s.silenceStart+silence)
	case !pinged:
		s.pingAll(now)
	case hasUnreadData(s.raw):
		// The server has responded, but the reader waits for the CPU. Beside a CPU-bound job that can outlast
		// deadTimeout, and a new handshake would be even slower.
		s.recordResponse(now)
		s.c.timers.schedule(&s.timer, now+pingAfter)
		s.c.assignCalls(now)
	case s.c.timers.postponeAfterPause(&s.timer, now):
		s.pingAt += late // this process's own pause does not count against the server
	case now-s.pingAt < s.pingTimeout():
		s.c.timers.schedule(&s.timer, s.pingAt+s.pingTimeout())
	case now-s.pingAt < timeout: // the ping is overdue
		s.suspect(now)
		// Another session with this server keeps discovery from running while it is usable, so keep checking it even
		// if it is idle.
		s.pingAll(now)
		s.c.assignCalls(now)
		s.c.timers.schedule(&s.timer, min(s.pingAt+timeout, now+pingAfter))
	default:
		s.abort(fmt.Errorf("%w for %v", why, (now - s.silenceStart).Round(time.Millisecond)))
	}
}

// recordResponse notes that the server is alive. Anything that it sends counts as the answer to a ping. Requires c.mu.
func (s *session) recordResponse(now time.Duration) {
	s.silenceStart = now
	s.lastRead = now
	s.pingAt = 0
	s.waitAddedSinceRead = false
	s.suspected = false
	if s.awaitsPong {
		s.awaitsPong = false
		poke(s.wake)
	}
}

// suspect keeps new calls off the session until the server responds. Requires c.mu.
func (s *session) suspect(now time.Duration) {
	if s.err != nil || s.suspected {
		return
	}

	s.suspected = true
	s.suspectedAt = now
	s.requeueUnsent()
	s.pingAll(now)
	if s.c.needsLeader() {
		s.c.connector.beginSearch(now)
	}
}

// sameServer reports whether both sessions lead to one process, at whichever of its addresses.
func (s *session) sameServer(other *session) bool {
	return s.addr == other.addr || s.term.node == other.term.node
}

// pingAll pings the session and the other silent ones to its server, or they would time out one after another.
// Requires c.mu.
func (s *session) pingAll(now time.Duration) {
	for _, other := range s.c.sessions {
		if other.pingUnanswered() {
			continue
		}
		alsoSilent := other.sameServer(s) && other.usable() && now-other.lastRead >= pingAfter
		if other == s || alsoSilent {
			other.ping(now)
		}
	}
}

// ping has the writer send a ping, and sets the timer for when that is overdue. Requires c.mu.
func (s *session) ping(now time.Duration) {
	s.pingOwner = newOwner()
	s.pingAt = now
	s.pingSentAt = now
	s.pingDue = true
	s.urgent.Store(true)
	s.pingDelayed = false
	if s.standby {
		s.pingOwner = wire.ProbeOwner // a pong would not give the epoch
	}

	poke(s.wake)
	s.c.timers.schedule(&s.timer, now+s.pingTimeout())
}
