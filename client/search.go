package client

// This file decides when discovery probes a standby session and when it dials an address. A lone client tries all
// addresses at once. In a fleet, every pause grows with Client.spread, so that the load on the nodes does not.

import (
	"math/rand/v2"
	"time"
)

const (
	// recentCall is how long after its start an acquire or a watch is still expected to be answered promptly.
	recentCall = time.Second
	// spareTime is how long discovery leaves the address of a silent node alone. If that node is merely slow, a new
	// connection from each of its clients would make it slower.
	spareTime = 400 * time.Millisecond
	// announceTimeout is how long followers may name a leader that has not announced itself. After that, their
	// addresses may be load balancers that also lead to it. Followers name a dead leader for less time.
	announceTimeout = time.Second
)

// search is the state of one leader discovery. Guarded by Client.mu.
type search struct {
	running     bool // discoverLeader is running
	began       time.Duration
	listenUntil time.Duration // a new leader has announced itself by then
	nextDial    time.Duration // of any address
}

// searchDelay returns how much longer discovery only listens for an announcement. It does so if no caller expects a
// prompt reply, as with a client that has been waiting for a key. Requires c.mu.
func (c *Client) searchDelay(now time.Duration) time.Duration {
	if c.promptCalls > 0 || c.search.began-c.lastWaitAt < recentCall || !c.hasStandby() {
		return 0
	}
	return c.search.listenUntil - now
}

// slack returns a third of the shortest time that a lease has left. A fleet's pauses stay within it, so that holders get
// further attempts, and those with the least time get them first. Requires c.mu.
func (c *Client) slack(now time.Duration) time.Duration {
	left := MaxExtendedLease
	for _, l := range c.locks {
		left = min(left, l.validUntil-now)
	}
	return max(left, 0) / 3
}

// noteSessionLost delays the next dial by a random time if the sessions with all nodes have ended together, because the
// whole fleet is then about to dial. Requires c.mu.
func (c *Client) noteSessionLost(s *session, now time.Duration) {
	if len(c.sessions) == 0 && now-c.sessionLostAt < c.spread && c.lostNode != 0 && s.term.node != c.lostNode {
		c.returnAt = now + rand.N(2*min(4*c.spread, c.slack(now))+1)
		for _, l := range []*callList{&c.urgent, &c.waiting, &c.watching} {
			for k := l.first; k != nil; k = k.next {
				c.returnInTimeFor(k, now)
			}
		}
	}
	c.sessionLostAt, c.lostNode = now, s.term.node
}

// returnInTimeFor shortens that delay for a call that could not outlast it. Perhaps only this client's connections were
// reset. Requires c.mu.
func (c *Client) returnInTimeFor(k *call, now time.Duration) {
	if limit := max(k.sendUntil()-now, 0) / 3 * 2; c.returnAt-now > limit {
		c.returnAt = now + rand.N(limit+1)
	}
}

// probeStandbys asks the followers for the leader, and returns when to do so again. Requires c.mu.
func (c *Client) probeStandbys(now time.Duration) (next time.Duration) {
	next = now + maxBackoff
	for _, s := range c.sessions {
		if !s.standsBy() || s.pingAt != 0 {
			continue
		}
		if s.probeAt <= now {
			s.probeAt = now + c.probePause()
			s.ping(now)
		}
		next = min(next, s.probeAt)
	}
	return next
}

// nextTarget returns the address to dial next, and when. ok is false if there is none. Requires c.mu.
func (c *Client) nextTarget(now time.Duration) (best target, due time.Duration, ok bool) {
	// In a fleet, a handshake with another follower would only take time from the leader that one of them names. That
	// ends in time, because its address may be a broken route.
	named := target{name: c.redirects.leader}
	if a := c.addrs[named]; a != nil && c.spread > 0 && c.sessionWith(named, (*session).standsBy) == nil && now-c.redirects.last < 3*c.probePause() &&
		(a.dialedAt < c.redirects.first || a.answered && !isDialError(a.err) && now-c.redirects.first < 15*c.spread) {
		return named, max(a.next, c.sparedUntil(named, a), c.search.nextDial), !a.dialing
	}
	for t, a := range c.addrs {
		if at := max(a.next, c.sparedUntil(t, a)); !a.dialing && (!ok || at < due) {
			best, due, ok = t, at, true
		}
	}
	return best, max(due, c.search.nextDial, c.returnAt), ok
}

// sparedUntil returns the time before which an open session makes dialing t pointless. A sole endpoint is not spared,
// because it may be a load balancer and the only way to another leader. In a fleet, a silent leader spares every address
// but that of a successor, because the handshakes would prolong an overload. Requires c.mu.
func (c *Client) sparedUntil(t target, a *addr) time.Duration {
	if !c.hasEndpointBesides(t) {
		return 0
	}
	if c.sessionWith(t, (*session).standsBy) != nil && !c.lacksRouteToLeader() {
		return max(c.search.began, a.dialedAt) + deadTimeout + c.refillPause() // by then the name may lead to another node
	}
	for _, s := range c.sessions {
		same := s.addr == t || s.subscribed && s.term.node == a.node
		if s.suspected && c.spread > 0 && (same || !s.standby && t.name != c.redirects.leader) {
			return s.suspectedAt + min(spareTime+4*c.spread, c.slack(c.now()))
		}
		if s.suspected && s.spared && same {
			return s.suspectedAt + spareTime
		}
	}
	return 0
}

// lacksRouteToLeader reports whether followers have named a leader for announceTimeout, at an address that has never
// answered or that leads to a follower. Requires c.mu.
func (c *Client) lacksRouteToLeader() bool {
	r := c.redirects
	named := target{name: r.leader}
	a := c.addrs[named]
	return r.leader != "" && r.last-r.first >= announceTimeout+2*c.spread &&
		(a == nil || !a.answered || c.sessionWith(named, (*session).standsBy) != nil)
}

func (c *Client) hasEndpointBesides(t target) bool {
	for other, a := range c.addrs {
		if a.endpoint && other != t {
			return true
		}
	}
	return false
}
