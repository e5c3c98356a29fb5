package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/discovery"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const (
	// maxAddrsPerName limits how many addresses of one host name are tried.
	maxAddrsPerName = 32
	// dnsFallbackDelay is how long to wait for DNS before trying cached addresses. It is generous because
	// without TLS the client cannot tell whether a cached address now belongs to another host.
	dnsFallbackDelay = 300 * time.Millisecond
	// dnsVerdictDelay is how much longer a lookup gets if a cached address presents another cluster ID.
	dnsVerdictDelay = 2 * time.Second
	// A handshake that fails after slowFailure or more, on an open connection, suggests that the node is overloaded.
	// Open then keeps trying for maxOverloadTime.
	slowFailure     = 200 * time.Millisecond
	maxOverloadTime = 20 * time.Second
	// growPause follows a failure to open an additional session.
	growPause = time.Second
)

var errAddrGone = errors.New("the host name has fewer addresses than before")

// A connector supplies a client with sessions. It does the I/O, and leaves the decisions to three parts that do none:
// the finder says when to dial, the verifier which nodes to accept, and the diagnosis when to give up.
// Guarded by Client.mu.
type connector struct {
	c         *Client
	finder    *discovery.Finder
	verifier  verifier
	diagnosis diagnosis
	addrs     addrTable

	wake         chan struct{} // the finder may have a new plan
	addrTried    chan struct{} // closed and replaced whenever a handshake or a probe finishes
	searchBegan  time.Duration
	mayOutlast   bool          // this search may go on without calls; see outlastsCalls
	slowLookupAt time.Duration // when the first lookup of a name last succeeded after a delay
	growAt       time.Duration // earliest time to open an additional session; Never while one is being opened
}

func newConnector(c *Client, endpoints []string) *connector {
	finder := discovery.New(endpoints, rand.Float64)
	addrs := make(addrTable)
	addrs.sync(finder.Addresses())
	return &connector{
		c:         c,
		finder:    finder,
		verifier:  verifier{cfg: &c.cfg, addrs: addrs},
		diagnosis: diagnosis{cfg: &c.cfg, addrs: addrs},
		addrs:     addrs,
		wake:      make(chan struct{}, 1),
		addrTried: make(chan struct{}),
	}
}

// run is the goroutine that carries out the finder's plans.
func (n *connector) run() {
	t := time.NewTimer(discovery.Never)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-n.wake:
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
		n.finder.EndSearch(now)
		if c.doneRenewing() {
			return discovery.Never
		}
	}

	sessions := slices.DeleteFunc(slices.Clone(c.sessions), func(s *session) bool { return s.draining })
	plan := n.finder.Plan(n.status(sessions), now)

	for _, i := range plan.Probe {
		sessions[i].ping(now)
	}
	for _, t := range plan.Dial {
		c.wg.Go(func() { n.dial(t) })
	}
	for _, name := range plan.Resolve {
		c.wg.Go(func() { _, _ = n.resolve(c.ctx, target{Name: name}) })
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
	if !n.finder.Searching() || !n.mayOutlast || n.c.closed {
		return false
	}
	// A dial includes its lookup, and a leader's wait for the other endpoints.
	return n.finder.Dialing() && n.c.now() < n.outlastsUntil()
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
	poke(n.wake)
	if n.finder.Searching() {
		return
	}

	n.finder.BeginSearch(now)
	n.addrs.beginSearch()
	n.searchBegan = now
	n.mayOutlast = !n.c.reachedLeader
	n.diagnosis.redirects = redirectRun{}
}

// endSearch ends the search, if one is running. Requires c.mu.
func (n *connector) endSearch(now time.Duration) {
	if n.finder.Searching() {
		n.finder.EndSearch(now)
		poke(n.wake)
	}
}

// awaitLeader waits for the leader like Ping, but for longer if DNS is slow or a node is overloaded.
func (n *connector) awaitLeader(ctx context.Context) error {
	const maxTotal = 2 * tcp.LookupTimeout // an endpoint, then the leader that it names
	c := n.c
	begin := c.now()
	for {
		pingBegan := c.now()
		err := c.Ping(ctx)
		misconfigured := errors.Is(err, ErrWrongAddress) || errors.Is(err, ErrTLS) || isWrongCluster(err)
		if !errors.Is(err, ErrUnavailable) || misconfigured || c.now()-begin > maxTotal {
			return err
		}

		c.lock()
		lookupEndedLate := n.slowLookupAt > pingBegan+transportTimeout/5 // it used over a fifth of the ping's time
		slowDNS := n.diagnosis.awaitsLookup() || lookupEndedLate
		overloaded := n.diagnosis.suggestsOverload() && c.now()-begin < maxOverloadTime
		c.unlock()
		if !slowDNS && !overloaded {
			return err
		}
	}
}

// resolve returns the address to dial for t, and tells the finder all addresses of the name. It is not subject to the
// dial timeout, so that a slow lookup can finish.
func (n *connector) resolve(ctx context.Context, t target) (string, error) {
	c := n.c
	if !c.cfg.needsLookup(t.Name) {
		return t.Name, nil
	}
	if t.Former {
		return n.formerIP(t)
	}

	begin := c.now()
	ips, err := c.cfg.dialer.Addrs(ctx, t.Name)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	return n.recordLookup(t, begin, ips, err)
}

// recordLookup tells the finder the result of a lookup, and returns the address to dial for t.
func (n *connector) recordLookup(t target, begin time.Duration, ips []string, err error) (string, error) {
	c := n.c
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	notFound := ok && dnsErr.IsNotFound
	if notFound {
		ips = c.cfg.dialer.Cached(t.Name)
	}
	ips = slices.Sorted(slices.Values(ips)) // a target is a position in this order
	ips = ips[:min(len(ips), maxAddrsPerName)]

	c.lock()
	defer c.unlock()
	a := n.addrs[t]
	now := c.now()
	if a == nil {
		return "", errAddrGone
	}
	if !a.lookedUp && err == nil && now-begin > dnsFallbackDelay {
		n.slowLookupAt = now
	}
	a.lookedUp = true

	switch {
	case err == nil:
		n.finder.Resolved(t.Name, ips, now)
	case notFound && n.verifier.cluster.hasID(): // without an ID, nothing would show that an address has been reused
		n.finder.NotFound(t.Name, ips)
	}
	n.addrs.sync(n.finder.Addresses())
	poke(n.wake)

	if err != nil {
		return "", err
	}
	if t.Index >= len(ips) {
		return "", errAddrGone
	}
	return ips[t.Index], nil
}

// formerIP returns the address to dial for a former target, unless a fresh answer has replaced it.
func (n *connector) formerIP(t target) (string, error) {
	n.c.lock()
	defer n.c.unlock()
	if a := n.addrs[t]; a != nil {
		return a.IP, nil
	}
	return "", errAddrGone
}

// handshake connects to t, checks the node's identity and whether it is the leader. Host names are resolved on every
// call. An unresponsive server cannot make an acquire indeterminate, because none is sent before the pong.
func (n *connector) handshake(ctx context.Context, t target) (*nodeConn, error) {
	c := n.c
	address, err := n.resolve(ctx, t)
	if err != nil {
		return nil, dialError{err}
	}
	nc, err := n.handshakeAt(ctx, t, address)
	if err != nil || !n.needsDNSVerdict(nc) {
		return nc, err
	}

	// A recovered cluster has a new ID too, so the node is rejected only if DNS contradicts its address.
	ips, err := c.cfg.dialer.LatestAddrs(ctx, t.Name, dnsFallbackDelay+dnsVerdictDelay)
	contradicted := err != nil || (ips != nil && !slices.Contains(ips, address))
	if !contradicted {
		// The search may have ended meanwhile. If the next one waited again, no call with a short wait would succeed.
		c.lock()
		defer c.unlock()
		if a := n.addrs[t]; a != nil {
			a.uncontradicted = nc.peer.id
		}
		return nc, nil
	}

	reset(nc.raw)
	address, err = n.recordLookup(t, c.now(), ips, err)
	if err != nil {
		return nil, dialError{err}
	}
	return n.handshakeAt(ctx, t, address)
}

// needsDNSVerdict reports whether nc leads to another cluster, at what may have been only the last known address of its name.
func (n *connector) needsDNSVerdict(nc *nodeConn) bool {
	n.c.lock()
	defer n.c.unlock()
	a := n.addrs[nc.addr]
	decided := a != nil && a.uncontradicted == nc.peer.id
	return !decided && n.verifier.replaces(nc.peer) && n.c.cfg.needsLookup(nc.addr.Name)
}

// handshakeAt performs the handshake with t at one resolved address.
func (n *connector) handshakeAt(ctx context.Context, t target, address string) (*nodeConn, error) {
	c := n.c
	h := handshaker{cfg: &c.cfg, closers: &c.mayBlock, warn: c.warnUnlocked, target: t, address: address}
	c.lock()
	h.expect = n.verifier.expectationFor(t)
	h.probe = c.sessions.probeOwner()
	a := n.addrs[t]
	c.unlock()

	begin := c.now()
	nc, err := h.run(ctx)
	if a != nil {
		c.lock()
		a.answered = a.answered || err == nil
		failedSlowly := err != nil && c.now()-begin >= slowFailure
		a.stalled = failedSlowly && !isDialError(err) && !isRejection(err)
		c.unlock()
	}
	return nc, err
}

// dial performs one handshake of a plan and records the result. A search may begin or end meanwhile.
func (n *connector) dial(t target) {
	c := n.c
	nc, err := n.handshake(c.ctx, t)

	c.lock()
	defer c.unlock()
	defer poke(n.wake)

	var node uint64 // 0 unless a node has identified itself
	if err == nil {
		n.leaveMembers(nc)
		n.recordAttempt(t, nc.peer)
		node = nc.term.node
		err = n.use(nc)
	} else {
		n.finder.SetMoved(t, false)
		n.recordAttempt(t, identity{})
	}
	duringSearch := c.needsLeader() // first, because a search without calls ends with its last dial
	n.finder.DialEnded(t, node)
	if a := n.addrs[t]; a != nil {
		a.err = err
	}

	// Only a failure during a search counts towards the backoff and the count of refusals.
	if err == nil || !duringSearch {
		return
	}
	now := c.now()
	n.recordFailure(t, err, now)
	if nc != nil && nc.moved != nil {
		n.recordRedirect(nc.moved, t, now)
	}
	n.failIfMisconfigured()
}

// leaveMembers gives up the sessions at member addresses if nc shows that an endpoint leads to the same leader, or to
// another cluster. Those addresses only stand in for the endpoints: a client that stayed there after a load balancer
// was moved would take keys from one cluster while new processes take them from the other. Requires c.mu.
func (n *connector) leaveMembers(nc *nodeConn) {
	if !n.addrs.isEndpoint(nc.addr) {
		return
	}

	c := n.c
	now := c.now()
	atMembers := slices.DeleteFunc(slices.Clone(c.sessions), func(s *session) bool { return !n.addrs.isMember(s.addr) })
	atEndpoint := slices.ContainsFunc(c.sessions, func(s *session) bool { return n.addrs.isEndpoint(s.addr) })

	moved := n.verifier.replaces(nc.peer) && !atEndpoint
	n.finder.SetMoved(nc.addr, moved)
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

// use makes a session of a connection, or closes it. It returns an error unless the node is an acceptable leader.
// Requires c.mu, and may unlock it for a while.
func (n *connector) use(nc *nodeConn) error {
	c := n.c
	if nc.moved != nil {
		n.keepAsStandby(nc)
		return nc.moved
	}

	// The search may end while c.mu is unlocked, and the next one forgets what the endpoints have presented.
	began := n.searchBegan
	n.awaitEndpoints(nc.peer)
	sameSearch := c.needsLeader() && n.searchBegan == began
	if !sameSearch {
		n.keepAsStandby(nc)
		return nil
	}

	now := c.now()
	for _, s := range c.sessions {
		if s.standby && s.peer.id != nc.peer.id {
			s.drain(now) // its address may lead to the new cluster by now
		}
	}

	// Read these first, because admit adopts the new identity.
	previous := n.verifier.cluster
	replaces := n.verifier.replaces(nc.peer)
	if err := n.verifier.admit(nc.addr, nc.peer); err != nil {
		n.mayOutlast = false // if one of two clusters then stopped, an idle client would adopt the other
		c.afterUnlock(func() { reset(nc.raw) })
		return err
	}
	if replaces {
		n.replaceCluster(previous, nc.peer)
	}

	c.startSession(nc, now).promote(now)
	return nil
}

// keepAsStandby keeps a connection that no search waits for, if it is the only one with its node. Requires c.mu.
func (n *connector) keepAsStandby(nc *nodeConn) {
	c := n.c
	ownCluster := nc.peer.hasID() && !n.verifier.replaces(nc.peer)
	followerAtMember := nc.moved != nil && n.addrs.isMember(nc.addr) // a member address is kept only if it leads
	canStandBy := nc.subscribed && ownCluster && !followerAtMember
	if c.doneRenewing() || !canStandBy || c.sessions.subscribesTo(nc.term.node) {
		c.afterUnlock(func() { reset(nc.raw) })
		return
	}

	s := c.startSession(nc, c.now())
	if nc.moved == nil {
		s.receiveLeadership(nc.term.epoch, c.now())
	} else {
		n.finder.FollowerView(nc.term.node, false, c.now())
	}
}

// awaitEndpoints gives the other endpoints time to present their identity before a new one is admitted. Requires c.mu,
// and unlocks it while waiting.
func (n *connector) awaitEndpoints(peer identity) {
	c := n.c
	timeout := n.verifier.agreementTime(peer)
	if timeout == 0 {
		return
	}

	expired := time.NewTimer(timeout)
	defer expired.Stop()
	gaveUp := false
	for !gaveUp && c.needsLeader() && n.addrs.hasUntriedEndpoint() {
		tried := n.addrTried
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
func (n *connector) replaceCluster(previous, current identity) {
	c := n.c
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
	for t, a := range n.addrs {
		if t.Index == 0 && !t.Former && !a.Endpoint && a.referral.cluster.id != current.id {
			n.finder.Forget(t.Name)
		}
	}
	n.addrs.sync(n.finder.Addresses())
}

// grow opens an additional session to the leader. Requires c.mu.
func (n *connector) grow(t target) {
	c := n.c
	if c.closed || c.now() < n.growAt {
		return
	}

	n.growAt = discovery.Never // one handshake at a time
	c.wg.Go(func() {
		nc, err := n.handshake(c.ctx, t)
		c.lock()
		defer c.unlock()

		now := c.now()
		n.growAt = now + growPause
		switch {
		case nc == nil:
			c.logLocked(slog.LevelDebug, "failed to open an additional session", "addr", t.Name, "reason", err)
		case c.closed || nc.moved != nil || !c.sessions.usableAt(t) || nc.peer.id != n.verifier.cluster.id:
			// The client has closed, or t has stopped leading to its leader.
			c.afterUnlock(func() { _ = nc.conn.Close() })
		default:
			n.growAt = now // only a failure causes a pause
			c.startSession(nc, now).promote(now)
		}
	})
}

// recordAttempt notes that a handshake or a probe has finished, and the identity that an endpoint presented in it.
// Requires c.mu.
func (n *connector) recordAttempt(t target, peer identity) {
	if a := n.addrs[t]; a != nil && a.Endpoint {
		a.tried = true
		a.seen.record(peer, n.c.now())
	}
	close(n.addrTried)
	n.addrTried = make(chan struct{})
}

// recordFailure notes why t has not led to a leader. Requires c.mu.
func (n *connector) recordFailure(t target, err error, now time.Duration) {
	a := n.addrs[t]
	if a == nil {
		return
	}

	a.err = err
	if isRejection(err) {
		a.refused++
	} else {
		a.refused = 0
	}
	n.finder.Failed(t, now)
}

// recordRedirect notes the leader that the node at from has named, if any. Requires c.mu.
func (n *connector) recordRedirect(moved *movedError, from target, now time.Duration) {
	poke(n.wake)
	if !n.addrs.isMember(from) {
		n.diagnosis.redirects.add(moved.leader, from.Name, now)
	}

	if moved.leader == "" {
		return
	}
	if _, _, err := net.SplitHostPort(moved.leader); err != nil {
		n.c.logLocked(slog.LevelWarn, "server sent an invalid leader address", "addr", moved.leader, "from", from.Name)
		return
	}

	// The client would stay at an ordinary address even after the missing name has returned with another cluster.
	if from.Former {
		n.finder.MemberNamed(moved.leader)
		n.addrs.sync(n.finder.Addresses())
	}
	if n.addrs.isMember(from) && n.addrs.isMember(target{Name: moved.leader}) {
		return // the leader's address remains a member address, for leaveMembers
	}

	n.finder.LeaderNamed(moved.leader, now)
	n.addrs.sync(n.finder.Addresses())
	if a := n.addrs[target{Name: moved.leader}]; a != nil && moved.leader != from.Name { // a redirect to itself is no referral
		a.referral = referral{from.Name, moved.peer}
	}
}

// recordMembers notes the voters that the node of a session has listed. Each is trusted as if that node had redirected
// there. Requires c.mu.
func (n *connector) recordMembers(s *session, list string) {
	if s.peer.id != n.verifier.cluster.id {
		return
	}

	n.finder.Members(slices.DeleteFunc(strings.Fields(list), func(name string) bool {
		_, _, err := net.SplitHostPort(name)
		return err != nil
	}))
	n.addrs.sync(n.finder.Addresses())

	for t, a := range n.addrs {
		if a.Member && t.Index == 0 { // the first address of a name holds its referral
			a.referral = referral{s.addr.Name, s.peer}
		}
	}
	poke(n.wake)
}

// followerView handles a view from a node that does not lead. Requires c.mu.
func (n *connector) followerView(s *session, moved *movedError, announced bool, now time.Duration) {
	if a := n.addrs[s.addr]; a != nil {
		a.err = moved
	}
	n.finder.FollowerView(s.term.node, announced, now)
	n.recordRedirect(moved, s.addr, now)
	if n.finder.Searching() {
		n.failIfMisconfigured()
	}
}

// served notes that the leader at t has answered a call. Requires c.mu.
func (n *connector) served(t target) {
	n.finder.Served()
	for _, a := range n.addrs {
		a.refused = 0
		if a.Target == t {
			a.err = nil
		}
	}
}

// sessionEnded notes the end of a session. Requires c.mu.
func (n *connector) sessionEnded(s *session, now time.Duration) {
	n.finder.SessionEnded(now)
	if !s.draining { // otherwise the failure is already recorded, or the session ended cleanly
		n.recordFailure(s.addr, s.err, now)
	}
	poke(n.wake)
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
