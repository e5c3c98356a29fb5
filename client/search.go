package client

// This file decides when discovery probes a standby session and when it dials an address. A lone client tries all
// addresses at once. In a fleet, every pause grows with pacing.spread, so that the load on the nodes does not.

import "time"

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

// noteSessionLost delays the next dial if the sessions with all nodes have ended together. Requires c.mu.
func (c *Client) noteSessionLost(s *session, now time.Duration) {
	if c.pacing.noteLoss(s.term.node, now) && len(c.sessions) == 0 {
		c.pacing.delayReturn(c.slack(now), now)
		for _, l := range []*callList{&c.urgent, &c.waiting, &c.watching} {
			for k := l.first; k != nil; k = k.next {
				c.pacing.returnBefore(k.sendUntil(), now)
			}
		}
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
			s.probeAt = now + c.pacing.probePause()
			s.ping(now)
		}
		next = min(next, s.probeAt)
	}
	return next
}

// nextTarget returns the address to dial next, and when. ok is false if there is none. Requires c.mu.
func (c *Client) nextTarget(now time.Duration) (best target, due time.Duration, ok bool) {
	named := target{name: c.redirects.leader}
	onlyNamed := c.hasPriority(named, now)
	for t, a := range c.addrs {
		if a.dialing || onlyNamed && t != named {
			continue
		}
		if at := max(a.next, c.sparedUntil(t, a)); !ok || at < due {
			best, due, ok = t, at, true
		}
	}
	return best, max(due, c.search.nextDial, c.pacing.returnAt), ok
}

// hasPriority reports whether to dial only the leader that followers have named. In a fleet, a handshake with another
// follower would take time from it. That ends in time, because its address may be a broken route. Requires c.mu.
func (c *Client) hasPriority(named target, now time.Duration) bool {
	a, r := c.addrs[named], c.redirects
	if a == nil || c.pacing.spread == 0 || c.sessionWith(named, (*session).standsBy) != nil {
		return false
	}
	trusted := a.answered && !isDialError(a.err) && now-r.first < 15*c.pacing.spread
	return now-r.last < 3*c.pacing.probePause() && (a.dialedAt < r.first || trusted)
}

// sparedUntil returns the time before which an open session makes dialing t pointless. A sole endpoint is not spared,
// because it may be a load balancer and the only way to another leader. In a fleet, a silent leader spares every address
// but that of a successor, because the handshakes would prolong an overload. Requires c.mu.
func (c *Client) sparedUntil(t target, a *addr) time.Duration {
	if !c.hasEndpointBesides(t) {
		return 0
	}
	if c.sessionWith(t, (*session).standsBy) != nil && !c.lacksRouteToLeader() {
		return max(c.search.began, a.dialedAt) + deadTimeout + c.pacing.refillPause() // by then the name may lead to another node
	}
	for _, s := range c.sessions {
		same := s.addr == t || s.subscribed && s.term.node == a.node
		if s.suspected && c.pacing.spread > 0 && (same || !s.standby && t.name != c.redirects.leader) {
			return s.suspectedAt + min(spareTime+4*c.pacing.spread, c.slack(c.now()))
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
