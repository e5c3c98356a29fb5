package client

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/discovery"
	"github.com/holdfast-lock/holdfast/wire"
)

// A connector runs the searches for the leader: it carries out the finder's plans, and ends a search that the diagnosis
// finds hopeless. Guarded by Client.mu.
type connector struct {
	c         *Client
	tracker   *addrTracker
	dialer    *nodeDialer
	admitter  *admitter
	verifier  *verifier
	diagnosis *diagnosis

	searchBegan time.Duration
	mayOutlast  bool // this search may go on without calls; see outlastsCalls
}

// run is the goroutine that carries out the finder's plans.
func (n *connector) run() {
	t := time.NewTimer(discovery.Never)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-n.tracker.changed:
		case <-n.c.stop:
			return
		}

		n.c.lock()
		now := n.c.now()
		wakeAt := n.step(now)
		n.c.unlock()
		t.Reset(wakeAt - now)
	}
}

// step starts what is due, and returns when to look again. Requires c.mu.
func (n *connector) step(now time.Duration) time.Duration {
	c := n.c
	if !c.needsLeader() {
		n.tracker.finder.EndSearch(now)
		if c.doneRenewing() {
			return discovery.Never
		}
	}

	sessions := slices.DeleteFunc(slices.Clone(c.sessions), func(s *session) bool { return s.draining })
	plan := n.tracker.finder.Plan(n.status(sessions), now)

	for _, i := range plan.Probe {
		sessions[i].ping(now)
	}
	for _, t := range plan.Dial {
		c.wg.Go(func() { n.dial(t) })
	}
	for _, name := range plan.Resolve {
		c.wg.Go(func() { _, _ = n.dialer.resolve(c.ctx, target{Name: name}) })
	}

	if n.outlastsCalls() {
		return min(plan.WakeAt, n.outlastsUntil())
	}
	return plan.WakeAt
}

// outlastsCalls reports whether the search goes on even if no call waits. A client whose calls all wait less than
// connecting takes would otherwise discard every leader that it finds. That applies only until the first leader, because
// a later search could move an idle client to another cluster. Requires c.mu.
func (n *connector) outlastsCalls() bool {
	if !n.tracker.finder.Searching() || !n.mayOutlast || n.c.closed {
		return false
	}
	// A dial includes its lookup, and a leader's wait for the other endpoints.
	return n.tracker.finder.Dialing() && n.c.now() < n.outlastsUntil()
}

// outlastsUntil returns when each endpoint has had its longest backoff and an attempt in this search. Requires c.mu.
func (n *connector) outlastsUntil() time.Duration {
	return n.searchBegan + discovery.Interval + n.c.cfg.dialTimeout
}

// status describes the sessions and the calls to the finder. Requires c.mu.
func (n *connector) status(sessions sessionList) discovery.Status {
	c := n.c
	hasNewWaiter := n.searchBegan-c.lastWaitAt < recentCall // it began just before the search, or during it
	status := discovery.Status{Urgent: c.promptCalls > 0 || hasNewWaiter, Deadline: discovery.Never}
	for _, s := range sessions {
		status.Sessions = append(status.Sessions, discovery.Session{
			Target: s.addr, Node: s.term.node, Standby: s.standby,
			Pinged: s.pingUnanswered(), Silent: s.suspected, SilentSince: s.suspectedAt, RoundTrip: s.roundTrip,
		})
	}

	// The finder ignores the deadline of an urgent search, and there may be thousands of calls to look at.
	if status.Urgent {
		return status
	}
	for _, l := range []*callList{&c.waiting, &c.watching} {
		for k := l.first; k != nil; k = k.next {
			status.Deadline = min(status.Deadline, k.sendUntil())
		}
	}
	return status
}

// beginSearch starts a search, or updates the plan of the one that is running. Requires c.mu.
func (n *connector) beginSearch(now time.Duration) {
	n.tracker.notify()
	if n.tracker.finder.Searching() {
		return
	}

	n.tracker.beginSearch(now)
	n.searchBegan = now
	n.mayOutlast = !n.c.reachedLeader
}

// endSearch ends the search, if one is running. Requires c.mu.
func (n *connector) endSearch(now time.Duration) {
	if n.tracker.finder.Searching() {
		n.tracker.finder.EndSearch(now)
		n.tracker.notify()
	}
}

// dial performs one handshake of a plan and records the result. A search may begin or end meanwhile.
func (n *connector) dial(t target) {
	c := n.c
	nc, err := n.dialer.handshake(c.ctx, t)

	c.lock()
	defer c.unlock()
	defer n.tracker.notify()

	var node uint64 // 0 unless a node has identified itself
	if err == nil {
		n.admitter.leaveMembers(nc)
		n.admitter.recordAttempt(t, nc.peer)
		node = nc.term.node
		err = n.use(nc)
	} else {
		n.tracker.finder.SetMoved(t, false)
		n.admitter.recordAttempt(t, identity{})
	}
	duringSearch := c.needsLeader() // first, because a search without calls ends with its last dial
	n.tracker.finder.DialEnded(t, node)
	if a := n.tracker.addrs[t]; a != nil {
		a.err = err
	}

	// Only a failure during a search counts towards the backoff and the count of refusals.
	if err == nil || !duringSearch {
		return
	}
	now := c.now()
	n.tracker.recordFailure(t, err, now)
	if nc != nil && nc.moved != nil {
		n.tracker.recordRedirect(nc.moved, t, now)
	}
	n.failIfMisconfigured()
}

// use makes a session of a connection, or closes it. It returns an error unless the node is an acceptable leader.
// Requires c.mu, and may unlock it for a while.
func (n *connector) use(nc *nodeConn) error {
	c := n.c
	if nc.moved != nil {
		n.admitter.keepAsStandby(nc)
		return nc.moved
	}

	// The search may end while c.mu is unlocked, and the next one forgets what the endpoints have presented.
	began := n.searchBegan
	n.admitter.awaitEndpoints(nc.peer)
	sameSearch := c.needsLeader() && n.searchBegan == began
	if !sameSearch {
		n.admitter.keepAsStandby(nc)
		return nil
	}

	err := n.admitter.admitLeader(nc)
	if err != nil {
		n.mayOutlast = false // if one of two clusters then stopped, an idle client would adopt the other
	}
	return err
}

// followerView handles a view from a node that does not lead. Requires c.mu.
func (n *connector) followerView(s *session, moved *movedError, announced bool, now time.Duration) {
	if a := n.tracker.addrs[s.addr]; a != nil {
		a.err = moved
	}
	n.tracker.finder.FollowerView(s.term.node, announced, now)
	n.tracker.recordRedirect(moved, s.addr, now)
	if n.tracker.finder.Searching() {
		n.failIfMisconfigured()
	}
}

// failIfMisconfigured fails the waiting calls that further discovery cannot help. The search then ends with its
// last call. Requires c.mu.
func (n *connector) failIfMisconfigured() {
	if why := n.diagnosis.unanimousRefusal(isBadSecret); why != nil {
		n.mayOutlast = false
		n.c.settleWaiting(ErrRefused, why, func(*call) bool { return true })
		return
	}

	kind, why := n.diagnosis.misconfiguration(n.verifier.cluster.hasID())
	if why == nil {
		return
	}

	n.mayOutlast = false
	switch {
	case n.c.cfg.lazyConnect && !n.c.reachedLeader:
		n.c.settleWaiting(kind, openFailure{why}, func(*call) bool { return true })
	default:
		// Calls on behalf of a grant keep trying, because they have nothing to gain from failing.
		n.c.settleWaiting(kind, why, func(k *call) bool { return k.op == wire.OpAcquire || k.op == wire.OpPing })
	}
}
