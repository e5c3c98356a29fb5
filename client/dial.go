package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"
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
	slowFailure = 200 * time.Millisecond
)

var errAddrGone = errors.New("the host name has fewer addresses than before")

// A nodeDialer turns a target into a connection that has passed the handshake. It resolves the target's name, and tells
// the tracker what DNS has answered. Its methods do I/O, so they are called without Client.mu, which guards its state.
type nodeDialer struct {
	c        *Client
	tracker  *addrTracker
	verifier *verifier

	slowLookupAt time.Duration // when the first lookup of a name last succeeded after a delay
}

// handshake connects to t, checks the node's identity and whether it is the leader. Host names are resolved on every
// call. An unresponsive server cannot make an acquire indeterminate, because none is sent before the pong.
func (d *nodeDialer) handshake(ctx context.Context, t target) (*nodeConn, error) {
	c := d.c
	address, err := d.resolve(ctx, t)
	if err != nil {
		return nil, dialError{err}
	}
	nc, err := d.handshakeAt(ctx, t, address)
	if err != nil || !d.needsDNSVerdict(nc) {
		return nc, err
	}

	// A recovered cluster has a new ID too, so the node is rejected only if DNS contradicts its address.
	ips, err := c.cfg.dialer.LatestAddrs(ctx, t.Name, dnsFallbackDelay+dnsVerdictDelay)
	contradicted := err != nil || (ips != nil && !slices.Contains(ips, address))
	if !contradicted {
		// The search may have ended meanwhile. If the next one waited again, no call with a short wait would succeed.
		c.lock()
		defer c.unlock()
		if a := d.tracker.addrs[t]; a != nil {
			a.uncontradicted = nc.peer.id
		}
		return nc, nil
	}

	reset(nc.raw)
	address, err = d.recordLookup(t, c.now(), ips, err)
	if err != nil {
		return nil, dialError{err}
	}
	return d.handshakeAt(ctx, t, address)
}

// needsDNSVerdict reports whether nc leads to another cluster, at what may have been only the last known address of its name.
func (d *nodeDialer) needsDNSVerdict(nc *nodeConn) bool {
	d.c.lock()
	defer d.c.unlock()
	a := d.tracker.addrs[nc.addr]
	decided := a != nil && a.uncontradicted == nc.peer.id
	return !decided && d.verifier.replaces(nc.peer) && d.c.cfg.needsLookup(nc.addr.Name)
}

// handshakeAt performs the handshake with t at one resolved address.
func (d *nodeDialer) handshakeAt(ctx context.Context, t target, address string) (*nodeConn, error) {
	c := d.c
	h := handshaker{cfg: &c.cfg, closers: &c.mayBlock, warn: c.warnUnlocked, target: t, address: address}
	c.lock()
	h.expect = d.verifier.expectationFor(t)
	h.probe = c.sessions.probeOwner()
	a := d.tracker.addrs[t]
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

// resolve returns the address to dial for t, and tells the finder all addresses of the name. It is not subject to the
// dial timeout, so that a slow lookup can finish.
func (d *nodeDialer) resolve(ctx context.Context, t target) (string, error) {
	c := d.c
	if !c.cfg.needsLookup(t.Name) {
		return t.Name, nil
	}
	if t.Former {
		return d.formerIP(t)
	}

	begin := c.now()
	ips, err := c.cfg.dialer.Addrs(ctx, t.Name)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	return d.recordLookup(t, begin, ips, err)
}

// recordLookup tells the finder the result of a lookup, and returns the address to dial for t.
func (d *nodeDialer) recordLookup(t target, begin time.Duration, ips []string, err error) (string, error) {
	c := d.c
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	notFound := ok && dnsErr.IsNotFound
	if notFound {
		ips = c.cfg.dialer.Cached(t.Name)
	}
	ips = slices.Sorted(slices.Values(ips)) // a target is a position in this order
	ips = ips[:min(len(ips), maxAddrsPerName)]

	c.lock()
	defer c.unlock()
	a := d.tracker.addrs[t]
	now := c.now()
	if a == nil {
		return "", errAddrGone
	}
	if !a.lookedUp && err == nil && now-begin > dnsFallbackDelay {
		d.slowLookupAt = now
	}
	a.lookedUp = true

	switch {
	case err == nil:
		d.tracker.finder.Resolved(t.Name, ips, now)
	case notFound && d.verifier.cluster.hasID(): // without an ID, nothing would show that an address has been reused
		d.tracker.finder.NotFound(t.Name, ips)
	}
	d.tracker.sync()
	d.tracker.notify()

	if err != nil {
		return "", err
	}
	if t.Index >= len(ips) {
		return "", errAddrGone
	}
	return ips[t.Index], nil
}

// formerIP returns the address to dial for a former target, unless a fresh answer has replaced it.
func (d *nodeDialer) formerIP(t target) (string, error) {
	d.c.lock()
	defer d.c.unlock()
	if a := d.tracker.addrs[t]; a != nil {
		return a.IP, nil
	}
	return "", errAddrGone
}
