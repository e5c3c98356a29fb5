package client

import (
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
	next     time.Duration // end of the backoff
	err      error         // the latest failure

	node       uint64        // the process that last answered here; see term
	dialedAt   time.Duration // when discovery last dialed it
	turn       time.Duration // when it is dialed although that is not urgent; 0 means at once, even in a fleet
	overloaded bool          // the latest handshake was a slow failure
	declined   bool          // the latest handshake showed that it gives no standby session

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

// extendBackoff adds a pause after a handshake that found no leader, so that the load on the nodes falls under overload.
// A lone client's quick failure, as during an election, costs the node little and adds nothing. Requires c.mu.
func (c *Client) extendBackoff(a *addr, now time.Duration) {
	pause := 2 * c.pacing.spread
	if moved, ok := errors.AsType[*movedError](a.err); ok && moved.leader != "" {
		pause /= 4 // it may be a load balancer that also leads there
	} else if a.overloaded {
		pause += rand.N(min(now-a.began, time.Second+3*c.pacing.spread) + 1)
	}
	a.next += c.withinSlack(pause, now)
}

// resetBackoff records that address has answered a call as the leader. It resets the backoff of every
// address, so that failures during this discovery do not slow down the next one. Requires c.mu.
func (c *Client) resetBackoff(address target) {
	for name, a := range c.addrs {
		a.fails, a.refused, a.next, a.overloaded = 0, 0, 0, false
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
		c.addrs[from].began = now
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
		if t.name == leader && (news || !a.overloaded && c.pacing.spread == 0) {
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

// startDiscovery starts a search, or wakes the one that is running. Requires c.mu.
func (c *Client) startDiscovery() {
	if poke(c.wakeDiscovery); c.search.running {
		return
	}
	now := c.now()
	c.search, c.redirects = search{running: true, began: now, listenUntil: now + 3*c.pacing.spread/2 + jitter(c.pacing.spread)}, redirectRun{}
	for t, a := range c.addrs {
		a.tried, a.seen, a.negotiation.leader = false, sighting{}, ""
		if a.turn <= now || c.sessionWith(t, anySession) != nil { // an open session gets time to bring news
			c.drawTurn(a, now)
		}
		if isRejection(a.err) || isWrongPort(a.err) || isDialError(a.err) {
			a.err = nil // only failures during this discovery count
		}
	}
	for _, s := range c.sessions {
		s.probeAt = min(s.probeAt, s.lastHeard+electionBackoff)
	}
}

// discover is the goroutine that starts every probe, handshake and lookup of discovery when it is due.
func (c *Client) discover() {
	t := time.NewTimer(never)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-c.wakeDiscovery:
		case <-c.stop:
			return
		}
		c.lock()
		now := c.now()
		var next time.Duration
		switch c.search.running = c.search.running && c.needsLeader(); {
		case !c.search.running:
			next = min(c.refreshNames(now), c.dialDue(now))
		case c.listens(now):
			next = c.search.listenUntil
		default:
			next = min(c.probeStandbys(now), c.dialDue(now))
		}
		c.unlock()
		t.Reset(next - now)
	}
}

// dialDue starts the handshakes that are due, and returns when to look again. Requires c.mu.
func (c *Client) dialDue(now time.Duration) time.Duration {
	for {
		t, due := c.nextTarget(now)
		if due > now {
			return due
		}
		a := c.addrs[t]
		a.dialing, a.dialedAt = true, now
		c.wg.Go(func() { c.tryAddr(t, a) })
	}
}

// tryAddr performs one handshake and records the result. A search may begin or end meanwhile.
func (c *Client) tryAddr(address target, a *addr) {
	g, err := c.handshake(c.ctx, address)
	c.lock()
	defer c.unlock()
	a.overloaded = err != nil && c.now()-a.dialedAt >= slowFailure && !isDialError(err) && !isRejection(err)
	if err == nil {
		c.recordAttempt(a, g.peer)
		err = c.useConn(g)
	} else {
		c.recordAttempt(a, identity{})
	}
	now := c.now()
	a.dialing, a.err, a.next = false, err, now
	a.declined = isRejection(err) || g != nil && (!g.subscribed || c.cluster.hasID() && c.isNew(g.peer))
	c.drawTurn(a, now)
	if err != nil && c.needsLeader() {
		c.recordFailure(address, err, now)
		if c.extendBackoff(a, now); g != nil && g.moved != nil {
			c.addHint(g.moved, address, now)
		}
		c.failIfHopeless()
	}
	poke(c.wakeDiscovery)
}

// useConn makes a session of a connection, or closes it. It returns an error unless the node is an acceptable leader.
// Requires c.mu, and may unlock it for a while.
func (c *Client) useConn(g *nodeConn) error {
	if g.moved != nil {
		c.keepSpare(g, c.now())
		return g.moved
	}
	began := c.search.began // the next search forgets what the endpoints have presented
	if c.awaitEndpoints(g.peer); !c.needsLeader() || c.search.began != began {
		c.keepSpare(g, c.now())
		return nil
	}
	c.closeStandbys(g.peer) // their addresses may lead to the new cluster by now
	if err := c.admit(g.addr, g.peer); err != nil {
		c.afterUnlock(func() { reset(g.raw) })
		return err
	}
	c.addSession(g, c.now())
	return nil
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
