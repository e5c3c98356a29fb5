package client

// This file decides when discovery probes a standby session and when it dials an address. There is one schedule, dialAt:
// an address that may lead to a needed leader is dialed after its backoff, and any other waits for its turn, which comes
// every few seconds. In a fleet, every pause grows with pacing.spread, so that the load on the nodes does not.

import (
	"math"
	"slices"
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
	// returnTime is how long a fleet that has lost all sessions takes no turns. Its leases last about that long, and need
	// the handshakes first.
	returnTime = 10 * time.Second
	// declinedPause is the mean time between the turns of an address that has answered, but gave no session.
	declinedPause = 30 * time.Second

	never time.Duration = math.MaxInt64
)

// search is the time during which calls need a leader. Guarded by Client.mu.
type search struct {
	running     bool
	began       time.Duration
	listenUntil time.Duration // a new leader has announced itself by then
}

// listens reports whether the search only waits for an announcement. It does so if no caller expects a prompt reply, as
// with a client that has been waiting for a key. Requires c.mu.
func (c *Client) listens(now time.Duration) bool {
	return now < c.search.listenUntil && c.promptCalls == 0 && c.search.began-c.lastWaitAt >= recentCall && c.hasStandby()
}

// withinSlack limits a pause to a third of the shortest time that a lease has left, so that holders get further attempts,
// and those with the least time get them first. Requires c.mu.
func (c *Client) withinSlack(pause, now time.Duration) time.Duration {
	if pause > 0 {
		for _, l := range c.locks {
			pause = min(pause, max(l.validUntil-now, 0)/3)
		}
	}
	return pause
}

// drawTurn sets the next turn of an address. Requires c.mu.
func (c *Client) drawTurn(a *addr, now time.Duration) {
	pause := c.pacing.turnPause()
	if a.declined {
		pause = declinedPause
	}
	a.turn = max(now, c.pacing.returnAt+returnTime) + jitter(pause)
}

// postponeTurns follows every change of the sessions or the leader. The rest of the fleet may be going through the same
// change, and its handshakes are more urgent. Requires c.mu.
func (c *Client) postponeTurns(now time.Duration) {
	for _, a := range c.addrs {
		if !a.declined {
			c.drawTurn(a, now)
		}
	}
	poke(c.wakeDiscovery)
}

// hurryEndpoints ends the pauses of the endpoints that have yet to present their identity. Requires c.mu.
func (c *Client) hurryEndpoints() {
	for _, a := range c.addrs {
		if a.endpoint && !a.tried && !a.dialing {
			a.next, a.turn = 0, 0
			poke(c.wakeDiscovery)
		}
	}
}

// noteSessionLost delays the next dial if the client has lost its sessions with all nodes. Requires c.mu.
func (c *Client) noteSessionLost(s *session, now time.Duration) {
	defer c.postponeTurns(now)
	if c.pacing.noteLoss(s.term.node, now) && len(c.sessions) == 0 {
		c.pacing.delayReturn(2*c.withinSlack(4*c.pacing.spread, now), now)
		for _, l := range []*callList{&c.urgent, &c.waiting, &c.watching} {
			for k := l.first; k != nil; k = k.next {
				c.pacing.returnBefore(k.sendUntil(), now)
			}
		}
	}
}

// probeStandbys asks the followers for the leader, and returns when to do so again. Requires c.mu.
func (c *Client) probeStandbys(now time.Duration) (next time.Duration) {
	next = never
	for _, s := range c.sessions {
		next = min(next, now+maxBackoff) // it may answer meanwhile
		if !s.standsBy() || s.pingAt != 0 {
			continue
		}
		if s.probeAt <= now {
			s.probeAt = now + c.pacing.probePause()
			s.ping(now)
		}
		next = min(next, s.probeAt)
	}
	return next
}

// nextTarget returns the address to dial next, and when. In a fleet, all but the named leader wait for the handshake in
// progress. Requires c.mu.
func (c *Client) nextTarget(now time.Duration) (best target, due time.Duration) {
	var busyUntil time.Duration
	for _, a := range c.addrs {
		if a.dialing {
			busyUntil = max(busyUntil, a.dialedAt+10*c.pacing.spread)
		}
	}
	due, turn := never, never
	for t, a := range c.addrs {
		at := max(c.dialAt(t, a, now), c.pacing.returnAt)
		if t != c.namedLeader() && a.turn != 0 {
			at = max(at, busyUntil)
		}
		if !a.dialing && (at < due || at == due && a.turn < turn) { // the turns divide a returning fleet among the nodes
			best, due, turn = t, at, a.turn
		}
	}
	return best, due
}

// namedLeader returns the address that the followers name. Requires c.mu.
func (c *Client) namedLeader() target { return target{name: c.redirects.leader} }

// dialAt returns when t is due to be dialed. Requires c.mu.
func (c *Client) dialAt(t target, a *addr, now time.Duration) time.Duration {
	if c.search.running {
		return max(a.next, min(a.turn, c.sparedUntil(t, a, now)))
	}
	if c.subscribed && !c.closed && a.endpoint && c.sessionWith(t, anySession) == nil {
		return a.turn
	}
	return never
}

// sparedUntil returns until when a search expects nothing of t that the open sessions will not bring. Requires c.mu.
func (c *Client) sparedUntil(t target, a *addr, now time.Duration) time.Duration {
	spread, named := c.pacing.spread, c.addrs[c.namedLeader()]
	// In a fleet, a client with a session waits for news on it, and then for the leader that is named.
	waits := spread > 0 && t.name != c.redirects.leader && slices.ContainsFunc(c.sessions, func(s *session) bool { return !s.draining })
	switch {
	case !c.hasEndpointBesides(t): // it may be a load balancer, and the only way to another leader
		return 0
	case waits && named != nil && named.answered && named.overloaded:
		return never
	case c.sessionWith(t, (*session).standsBy) != nil && !c.lacksRouteToLeader():
		return never
	}
	for _, s := range c.sessions {
		if s.suspected && (s.addr == t || s.subscribed && s.term.node == a.node) {
			return s.suspectedAt + c.withinSlack(spareTime+4*spread, now)
		}
	}
	if waits { // not for long, because that node may be cut off
		return max(c.search.began, c.redirects.first) + c.withinSlack(c.pacing.probePause(), now)
	}
	return 0
}

// lacksRouteToLeader reports whether followers have named a leader for announceTimeout, at an address that has never
// answered or that leads to a follower. Requires c.mu.
func (c *Client) lacksRouteToLeader() bool {
	r, named := c.redirects, c.namedLeader()
	a := c.addrs[named]
	return r.leader != "" && r.last-r.first >= announceTimeout+2*c.pacing.spread &&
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
