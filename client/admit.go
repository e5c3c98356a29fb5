package client

import (
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// An admitter makes sessions of the connections that have passed the handshake, and ends the sessions that a new
// connection shows to be out of date. The verifier decides which cluster is the client's. Guarded by Client.mu.
type admitter struct {
	c        *Client
	tracker  *addrTracker
	verifier *verifier

	addrTried chan struct{} // closed and replaced whenever a handshake or a probe finishes
}

// admitLeader starts the session that carries calls, or closes the connection if the verifier rejects its node.
// Requires c.mu.
func (m *admitter) admitLeader(nc *nodeConn) error {
	c := m.c
	now := c.now()
	for _, s := range c.sessions {
		if s.standby && s.peer.id != nc.peer.id {
			s.drain(now) // its address may lead to the new cluster by now
		}
	}

	// Read these first, because admit adopts the new identity.
	previous := m.verifier.cluster
	replaces := m.verifier.replaces(nc.peer)
	if err := m.verifier.admit(nc.addr, nc.peer); err != nil {
		c.afterUnlock(func() { reset(nc.raw) })
		return err
	}
	if replaces {
		m.replaceCluster(previous, nc.peer)
	}

	c.startSession(nc, now).promote(now)
	return nil
}

// keepAsStandby keeps a connection that no search waits for, if it is the only one with its node. Requires c.mu.
func (m *admitter) keepAsStandby(nc *nodeConn) {
	c := m.c
	ownCluster := nc.peer.hasID() && !m.verifier.replaces(nc.peer)
	followerAtMember := nc.moved != nil && m.tracker.addrs.isMember(nc.addr) // a member address is kept only if it leads
	canStandBy := nc.subscribed && ownCluster && !followerAtMember
	if c.doneRenewing() || !canStandBy || c.sessions.subscribesTo(nc.term.node) {
		c.afterUnlock(func() { reset(nc.raw) })
		return
	}

	s := c.startSession(nc, c.now())
	if nc.moved == nil {
		s.receiveLeadership(nc.term.epoch, c.now())
	} else {
		m.tracker.finder.FollowerView(nc.term.node, false, c.now())
	}
}

// recordAttempt notes that a handshake or a probe has finished, and the identity that an endpoint presented in it.
// Requires c.mu.
func (m *admitter) recordAttempt(t target, peer identity) {
	if a := m.tracker.addrs[t]; a != nil && a.Endpoint {
		a.tried = true
		a.seen.record(peer, m.c.now())
	}
	close(m.addrTried)
	m.addrTried = make(chan struct{})
}

// awaitEndpoints gives the other endpoints time to present their identity before a new one is admitted. Requires c.mu,
// and unlocks it while waiting.
func (m *admitter) awaitEndpoints(peer identity) {
	c := m.c
	timeout := m.verifier.agreementTime(peer)
	if timeout == 0 {
		return
	}

	expired := time.NewTimer(timeout)
	defer expired.Stop()
	gaveUp := false
	for !gaveUp && c.needsLeader() && m.tracker.addrs.hasUntriedEndpoint() {
		tried := m.addrTried
		c.unlock()
		select {
		case <-tried:
		case <-expired.C:
			gaveUp = true
		case <-c.stop:
			gaveUp = true
		}
		c.lock()
	}
}

// replaceCluster ends the sessions of the previous cluster. A cluster of the same name may have been recovered
// or restored with its grants, so the next renewal of each lock decides whether it is still held. Under another
// name the locks are lost at once. Requires c.mu.
func (m *admitter) replaceCluster(previous, current identity) {
	c := m.c
	c.logLocked(slog.LevelWarn, "the endpoints now belong to another cluster", "previous", previous.String(), "current", current.String())
	replaced := wrongCluster("the endpoints now belong to %s, which has replaced %s", current, previous)

	if current.name != previous.name {
		c.generation++
		c.replacedErr = replaced
		for _, l := range c.locks {
			l.markEnded(replaced)
		}
	}

	for len(c.sessions) > 0 {
		c.sessions[0].abort(opaque{replaced}) // removes it from c.sessions
	}

	// Forget the names that nodes of other clusters have given. The first address of a name holds its referral.
	for t, a := range m.tracker.addrs {
		if t.Index == 0 && !t.Former && !a.Endpoint && a.referral.cluster.id != current.id {
			m.tracker.finder.Forget(t.Name)
		}
	}
	m.tracker.sync()
}

// leaveMembers gives up the sessions at member addresses if nc shows that an endpoint leads to the same leader, or to
// another cluster. Those addresses only stand in for the endpoints: a client that stayed there after a load balancer
// was moved would take keys from one cluster while new processes take them from the other. Requires c.mu.
func (m *admitter) leaveMembers(nc *nodeConn) {
	if !m.tracker.addrs.isEndpoint(nc.addr) {
		return
	}

	c := m.c
	now := c.now()
	atMembers := slices.DeleteFunc(slices.Clone(c.sessions), func(s *session) bool { return !m.tracker.addrs.isMember(s.addr) })
	atEndpoint := slices.ContainsFunc(c.sessions, func(s *session) bool { return m.tracker.addrs.isEndpoint(s.addr) })

	moved := m.verifier.replaces(nc.peer) && !atEndpoint
	m.tracker.finder.SetMoved(nc.addr, moved)
	if moved {
		// Draining would leave the acquires in the queues of the previous cluster.
		for _, s := range atMembers {
			s.abort(fmt.Errorf("the endpoint %s belongs to %s", nc.addr, nc.peer))
		}
		return
	}

	for _, s := range atMembers {
		if nc.moved == nil && s.term.node == nc.term.node {
			s.drain(now)
			c.assignCalls(now)
		}
	}
}
