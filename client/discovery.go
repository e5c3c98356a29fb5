package client

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

const (
	// growLoad is the number of calls on the least loaded session at which another session is opened. Below
	// it, callers batch best on a single connection.
	growLoad = 512
	// maxAcquires limits the unanswered acquires per session. It is well below the limit at which the
	// server applies backpressure and stops reading; otherwise a release could be stuck behind the acquires
	// that are waiting for it.
	maxAcquires = 8192
	// maxWatches limits the unanswered holders requests per session, for the same reason.
	maxWatches = 6144
	// maxRedirects limits the redirects that one call follows in quick succession.
	maxRedirects = 16
	// maxHints limits the leader addresses learned from redirects that are kept besides the endpoints.
	maxHints = 8

	// Backoff per address. An election takes well under a second, callers are blocked until it ends, and
	// several may follow one another. So the backoff stays at or below electionBackoff for electionTime,
	// and only then rises to maxBackoff.
	firstBackoff    = 20 * time.Millisecond
	electionBackoff = 100 * time.Millisecond
	electionTime    = 2 * time.Second
	maxBackoff      = 400 * time.Millisecond
	growPause       = time.Second
	// A handshake that fails after slowFailure or more, on an open connection, suggests that the node is overloaded.
	slowFailure = 200 * time.Millisecond
)

// addr is the discovery state of one target. Guarded by Client.mu.
type addr struct {
	endpoint bool          // passed to Open; never evicted
	ip       string        // ip:port as of the latest lookup; empty if there was none
	lookedUp bool          // a lookup of its name has finished
	answered bool          // a node has answered a handshake here
	dialing  bool          // a handshake is in progress
	fails    int           // consecutive failures
	began    time.Duration // time of the first of them
	refused  int           // consecutive rejections of the secret or the TLS handshake
	next     time.Duration // earliest time of the next attempt
	err      error         // the latest failure

	node     uint64        // the process that last answered here; see term
	dialedAt time.Duration // when discovery last dialed it
	wasted   time.Duration // grows with each consecutive slow failure
	refillAt time.Duration // earliest time of the next attempt in the background

	tried       bool     // a handshake has finished in this discovery
	seen        sighting // endpoints only
	referral    referral // of all addresses of the name; kept with the first
	negotiation negotiation
}

// recordFailure notes a failed attempt and backs the address off exponentially, with jitter. Requires c.mu.
func (c *Client) recordFailure(address target, err error, now time.Duration) {
	a := c.addrs[address]
	if a == nil {
		return
	}
	a.err = err
	if a.refused++; !isRejection(err) {
		a.refused = 0
	}
	pause := min(firstBackoff<<min(a.fails, 10), electionBackoff)
	if a.fails == 0 {
		a.began = now
	}
	if now-a.began >= electionTime {
		pause = maxBackoff
	}
	a.fails++
	a.next = now + pause/2 + rand.N(pause/2)
}

// backOffOverload adds to the backoff after a handshake that found no leader, and ended with err after the time took. The
// pause grows with the fleet, and with the time that slow failures have cost, so the load on a node that sheds handshakes
// falls. A lone client's quick failure, as during an election, costs the node little and adds nothing. Requires c.mu.
func (c *Client) backOffOverload(a *addr, err error, took time.Duration) {
	pause, wasted := 2*c.pacing.spread, a.wasted
	a.wasted = 0
	switch moved, answered := errors.AsType[*movedError](err); {
	case answered && moved.leader != "": // it may be a load balancer that also leads there
		pause = c.pacing.spread / 2
	case !answered && took >= slowFailure && !isDialError(err) && !isRejection(err):
		pause += rand.N(wasted + 1)
		a.wasted = min(2*wasted+took, time.Second+3*c.pacing.spread)
	}
	if pause > 0 {
		a.next += min(pause, c.slack(c.now()))
	}
}

// resetBackoff records that address has answered a call as the leader. It resets the backoff of every
// address, so that failures during this discovery do not slow down the next one. Requires c.mu.
func (c *Client) resetBackoff(address target) {
	for name, a := range c.addrs {
		a.fails, a.refused, a.next, a.wasted = 0, 0, 0, 0
		if name == address {
			a.err = nil
		}
	}
}

// addHint records the leader address from a redirect. A new address is tried immediately. One that has just
// failed still waits up to firstBackoff, so that stale hints and redirect loops cannot cause a connection
// storm. Requires c.mu.
func (c *Client) addHint(moved *movedError, from target, now time.Duration) {
	leader, referral := moved.leader, c.referralBy(from, moved.peer)
	news := c.redirects.add(leader, from.name, now) && leader != ""
	if news && c.addrs[from] != nil {
		// from may be a load balancer and the only way to the new leader. Return to the short backoff, so
		// that it gets many attempts before redirectTimeout however long the election took.
		c.addrs[from].began, c.search.nextDial = now, 0
	}
	if leader == "" || leader == from.name {
		return
	}
	if _, _, err := net.SplitHostPort(leader); err != nil {
		c.logLocked(slog.LevelWarn, "server sent an invalid leader address", "addr", leader, "from", from.name)
		return
	}
	if first := (target{name: leader}); c.addrs[first] == nil {
		if !c.makeRoomForHint() {
			return // every hint is being dialed
		}
		c.addrs[first] = &addr{}
	}
	c.addrs[target{name: leader}].referral = referral
	for t, a := range c.addrs {
		if t.name == leader && (news || a.wasted == 0 && c.pacing.spread == 0) {
			a.next = min(a.next, now+firstBackoff)
		}
	}
	poke(c.wakeDiscovery)
}

// makeRoomForHint reports whether another hint fits, evicting the one with the most failures if necessary.
// Requires c.mu.
func (c *Client) makeRoomForHint() bool {
	hints, worst, most := 0, "", -1
	for t, a := range c.addrs {
		if a.endpoint || t.index > 0 {
			continue
		}
		hints++
		if !a.dialing && a.fails > most {
			worst, most = t.name, a.fails
		}
	}
	if hints < maxHints {
		return true
	}
	maps.DeleteFunc(c.addrs, func(t target, _ *addr) bool { return t.name == worst })
	return worst != ""
}

// startDiscovery starts leader discovery, or wakes it if it is running. Requires c.mu.
func (c *Client) startDiscovery() {
	if c.search.running {
		poke(c.wakeDiscovery)
		return
	}
	now := c.now()
	c.search, c.redirects = search{running: true, began: now, listenUntil: now + 3*c.pacing.spread/2 + jitter(c.pacing.spread)}, redirectRun{}
	for _, a := range c.addrs {
		a.tried, a.seen, a.negotiation.leader = false, sighting{}, ""
		if isRejection(a.err) || isWrongPort(a.err) || isDialError(a.err) {
			a.err = nil // only failures during this discovery count
		}
	}
	for _, s := range c.sessions {
		s.probeAt = min(s.probeAt, s.lastHeard+electionBackoff)
	}
	c.wg.Add(1)
	go c.discoverLeader()
}

// discoverLeader probes the standby sessions and dials the other known addresses, each with its own backoff, until no
// call needs a leader. At most one instance runs at a time.
func (c *Client) discoverLeader() {
	defer c.wg.Done()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	dials, cancelDials := context.WithCancel(c.ctx)
	defer cancelDials()
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		c.lock()
		now := c.now()
		if !c.needsLeader() {
			c.search = search{}
			cancel()
			keepDialing := c.refilling
			c.unlock()
			if keepDialing { // the handshakes in progress yield standby sessions
				c.sleep(4 * c.cfg.dialTimeout)
			}
			return
		}
		sleep := c.searchDelay(now)
		if sleep <= 0 {
			sleep = min(c.probeStandbys(now), c.dialDue(ctx, dials, now)) - now
		}
		c.unlock()
		t.Reset(sleep)
		select {
		case <-t.C:
		case <-c.wakeDiscovery:
		case <-ctx.Done():
		}
	}
}

// dialDue starts the handshakes that are due, and returns when to look again. Requires c.mu.
func (c *Client) dialDue(ctx, dials context.Context, now time.Duration) time.Duration {
	for {
		t, due, ok := c.nextTarget(now)
		if !ok {
			return now + maxBackoff
		}
		if due > now {
			return due
		}
		a := c.addrs[t]
		a.dialing, a.dialedAt, c.search.nextDial = true, now, now+10*c.pacing.spread // or until this handshake ends
		c.wg.Add(1)
		go c.tryAddr(ctx, dials, t, a)
	}
}

// tryAddr performs one handshake for discoverLeader and records the result. ctx ends with the discovery, and dials
// ends the handshake.
func (c *Client) tryAddr(ctx, dials context.Context, address target, a *addr) {
	defer c.wg.Done()
	g, err := c.handshake(dials, address)
	c.lock()
	defer c.unlock()
	var peer identity
	if err == nil {
		peer = g.peer
	}
	if ctx.Err() == nil {
		c.recordAttempt(a, peer)
	}
	leads := err == nil && g.moved == nil
	if leads {
		c.awaitEndpoints(ctx, g.peer)
	}
	now := c.now()
	if a.dialing = false; ctx.Err() == nil {
		c.search.nextDial = 0
	}
	switch {
	case leads && ctx.Err() == nil && c.needsLeader():
		c.closeStandbys(peer) // their addresses may lead to the new cluster by now
		if a.err = c.admit(address, g.peer); a.err == nil {
			c.addSession(g, now)
			break
		}
		c.afterUnlock(func() { reset(g.raw) })
		c.recordFailure(address, a.err, now)
		c.failIfHopeless()
	case leads, err == nil && ctx.Err() != nil:
		c.keepSpare(g, now)
	case ctx.Err() != nil: // discovery has ended; the address is not at fault
	case err == nil:
		c.keepSpare(g, now)
		c.recordFailure(address, g.moved, now)
		c.backOffOverload(a, g.moved, now-a.dialedAt)
		c.addHint(g.moved, address, now)
		c.failIfHopeless()
	default:
		c.recordFailure(address, err, now)
		c.backOffOverload(a, err, now-a.dialedAt)
		c.failIfHopeless()
	}
	poke(c.wakeDiscovery)
}

// recordAttempt notes that a handshake or a probe has finished, and the identity that an endpoint presented in it.
// Requires c.mu.
func (c *Client) recordAttempt(a *addr, peer identity) {
	if !a.endpoint {
		peer = identity{}
	}
	a.tried = true
	a.seen.record(peer, c.now())
	close(c.addrTried)
	c.addrTried = make(chan struct{})
}

// grow opens an additional session to the leader. Requires c.mu.
func (c *Client) grow(address target) {
	now := c.now()
	if c.growing || c.closed || now < c.growAt {
		return
	}
	c.growing = true
	c.wg.Add(1)
	go func() {
		defer c.wg.Done()
		g, err := c.handshake(c.ctx, address)
		c.lock()
		defer c.unlock()
		c.growing = false
		now := c.now()
		c.growAt = now + growPause
		switch {
		case g == nil:
			c.logLocked(slog.LevelDebug, "failed to open an additional session", "addr", address.name, "reason", err)
		case c.closed || g.moved != nil || !c.hasSessionTo(address) || g.peer.id != c.leader.id:
			c.afterUnlock(func() { _ = g.conn.Close() })
		default:
			c.growAt = now
			c.addSession(g, now)
		}
	}()
}

// hasSessionTo reports whether there is a usable session to address. Requires c.mu.
func (c *Client) hasSessionTo(address target) bool {
	return slices.ContainsFunc(c.sessions, func(s *session) bool { return s.addr == address && s.usable() })
}
