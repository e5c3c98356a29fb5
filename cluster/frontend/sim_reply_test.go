package frontend

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
)

// checkReply checks a reply when the server decides it, before the client can read it.
func (c *simChecker) checkReply(n *simNode, r *wire.Reply) {
	req := &c.requests[r.Owner-1]
	c.mix(uint64(r.Op), r.Owner)
	c.w.logf("n%d answers %c to %d, token %d %s", n.id, r.Op, r.Owner, r.Token, r.Text)
	if req.reply != 0 {
		c.fail("request %d was answered twice: %c and %c", r.Owner, req.reply, r.Op)
	}
	req.reply = r.Op
	if req.scheduledOp != 0 && c.checkScheduledReply(r, req) {
		return
	}
	g := c.findGrant(req.key, max(r.Token, req.token))
	allowed := n.q.cfg.Access.May(req.sess.identity, secure.Acquire, []byte(req.key))
	if (req.op == wire.OpAcquire || req.op == wire.OpHolders) && r.Op == wire.OpRefused {
		c.w.seen.Denied++
		if allowed {
			c.fail("acquire %d is refused, though the rules allow it", r.Owner)
		}
		return
	}
	switch r.Op {
	case wire.OpPage:
		c.checkPage(n, r, req)
	case wire.OpAcquired, wire.OpGranted:
		req.reply = wire.OpAcquired
		if !allowed {
			c.fail("acquire %d is granted against the rules", r.Owner)
		}
		if g == nil || g.owner != r.Owner || g.slot != r.Slot {
			c.fail("acquire %d is answered token %d, which no committed entry has given it", r.Owner, r.Token)
		}
		if waited := (g.stampedAt - req.read) / time.Millisecond; time.Duration(r.WaitedMS) != waited {
			c.fail("acquire %d reports a wait of %d ms, want %d", r.Owner, r.WaitedMS, waited)
		}
	case wire.OpTimeout:
		c.w.seen.Timeouts++
		c.timeout(n, r.Owner, req)
	case wire.OpBusy:
		c.w.seen.Busy++
		if !c.w.odds.tight && !c.w.odds.small {
			c.fail("acquire %d was answered Busy below the limits", r.Owner)
		}
	case wire.OpReleased, wire.OpKept, wire.OpRefused:
		c.checkMatched(r, req, g)
	case wire.OpNotHeld:
		// A guessed token may have arrived before its grant, wherever it ends up in the log.
		if g != nil && g.index <= req.after && g.notHeld <= req.after {
			c.fail("%c %d: token %d answered Not held without a committed entry that says so", req.op, r.Owner, req.token)
		}
	case wire.OpMoved:
		c.w.seen.Moved++
	}
}

// checkMatched checks a reply that says that a release or keep matched its grant.
func (c *simChecker) checkMatched(r *wire.Reply, req *simRequest, g *simGrant) {
	if g == nil {
		c.fail("%c %d is answered %c, but token %d was never granted for %s", req.op, r.Owner, r.Op, req.token, req.key)
	}
	if identity := req.sess.identity; (identity != "" && identity != g.identity) != (r.Op == wire.OpRefused) {
		c.fail("%c %d of %q is answered %c, and token %d belongs to %q", req.op, r.Owner, identity, r.Op, g.token, g.identity)
	}
	if req.early {
		c.w.seen.Guessed++
	}
	switch {
	case r.Op == wire.OpReleased && req.delay > 0:
		if g.delayed <= req.after || g.delayClaimed {
			c.fail("delayed release %d of token %d is confirmed without an entry of its own", r.Owner, req.token)
		}
		g.delayClaimed = true
	case r.Op == wire.OpReleased:
		if g.released <= req.after || g.claimed {
			c.fail("release %d of token %d is confirmed; entry %d released it, %d was answered before, claimed %v", r.Owner, req.token, g.released, req.after, g.claimed)
		}
		g.claimed = true
	case r.Op == wire.OpKept:
		if g.kept <= req.after {
			c.fail("keep %d of token %d is confirmed, but no committed entry has renewed it since", r.Owner, req.token)
		}
	case r.Op == wire.OpRefused:
		c.w.seen.Forbidden++
		if g.forbidden <= req.after {
			c.fail("%c %d of token %d was refused without a committed entry that says so", req.op, r.Owner, req.token)
		}
	}
}

// timeout checks that a wait ends neither early nor late.
func (c *simChecker) timeout(n *simNode, owner uint64, req *simRequest) {
	late := c.w.now - req.waitEnd
	if late < 0 && !req.cancelled {
		c.fail("acquire %d is timed out %v early", owner, -late)
	}
	if c.w.odds.small {
		late = min(late, c.w.now-req.taken)
	}
	if late > 70*time.Millisecond && !req.proposed && !req.overdue && c.w.now-n.resumeAt > 70*time.Millisecond {
		c.fail("acquire %d is timed out %v late", owner, late)
	}
}

// received checks a reply when its client reads it, and returns the grant that it delivers, if any.
func (c *simChecker) received(r *wire.Reply) *simGrant {
	req := &c.requests[r.Owner-1]
	g := c.findGrant(req.key, max(r.Token, req.token))
	switch r.Op {
	case wire.OpAcquired, wire.OpGranted:
		c.answered = max(c.answered, g.index)
		g.delivered = true
		c.extendClientDeadline(g, req.sent+time.Duration(r.WaitedMS)*time.Millisecond, req.lease)
		return g
	case wire.OpKept:
		c.extendClientDeadline(g, req.sent, req.lease)
	case wire.OpReleased:
		if req.scheduledOp == wire.OpNotStarted {
			break
		}
		if req.delay > 0 {
			c.answered = max(c.answered, g.delayed)
			c.requireHeldUntil(g, req.sent+req.delay)
		} else {
			c.answered = max(c.answered, g.released)
		}
	}
	return nil
}

// extendClientDeadline models the client-side lease deadline, which counts from when the request was
// sent plus the wait that the server reports. It must never be later than the actual expiry.
func (c *simChecker) extendClientDeadline(g *simGrant, from, lease time.Duration) {
	if g.delayed == 0 {
		c.requireHeldUntil(g, from+lease)
	}
}

// requireHeldUntil checks that g has not expired before a time that a client relies on, and will not.
func (c *simChecker) requireHeldUntil(g *simGrant, deadline time.Duration) {
	g.clientDeadline = max(g.clientDeadline, deadline)
	if g.expiredAt != 0 && g.clientDeadline > g.expiredAt {
		c.fail("token %d: the client's deadline is %v after the expiry", g.token, g.clientDeadline-g.expiredAt)
	}
}

// checkFinalState checks that every request was answered and no state is left after the quiet period.
func (c *simChecker) checkFinalState() {
	for i := range c.requests {
		r := &c.requests[i]
		switch {
		case r.reply == 0 && !r.sess.serverClosed && r.sess.node.gen == r.sess.gen:
			c.fail("%c %d to n%d has no answer and its session is open", r.op, i+1, r.sess.node.id)
		case r.scheduledOp == wire.OpSuccess && (r.reply == wire.OpReleased || r.reply == wire.OpDone):
		case r.scheduledOp == wire.OpSuccess && r.index != 0 && r.reply != 0:
			c.fail("report %d was answered %c, and yet has a marker at entry %d", i+1, r.reply, r.index)
		case r.index != 0 && r.reply != 0 && r.reply != wire.OpAcquired && r.reply != wire.OpRefused: // a refused grant is released
			c.fail("acquire %d was answered %c and yet took effect at entry %d", i+1, r.reply, r.index)
		case r.op == wire.OpRelease && r.reply == 0 && c.findGrant(r.key, r.token) != nil:
			c.grants[r.token].claimed = true // this request may have released it
		}
	}
	for _, g := range c.grants {
		if g.released != 0 && !g.claimed && !g.replaced {
			if g.delivered {
				c.fail("token %d was released at entry %d, but every release was answered otherwise", g.token, g.released)
			}
			c.w.seen.Orphans++
		}
	}
	hash := c.w.nodes[0].table.Hash()
	for i, n := range c.w.nodes {
		if n.applied != len(c.committed) || n.table.Len() != 0 {
			c.fail("n%d has applied %d of %d entries and has %d grants after all leases should have expired", n.id, n.applied, len(c.committed), n.table.Len())
		}
		if i > 0 && n.table.Hash() != hash {
			c.fail("n%d and n0 applied the same entries but their tables differ", n.id)
		}
		busy := 0
		for _, k := range n.q.keys {
			if !k.idle() || k.successes != 0 || !slices.Contains(n.q.keyCache.ring, k) {
				busy++
			}
		}
		if q := n.q; len(q.waits)+len(q.ops)+len(q.reservations)+busy+len(q.renewals)+len(q.redirects)+q.inflight+q.grants+q.expiring+
			q.renewing+q.successes+q.tentative+q.reserved+q.valueBytes+len(q.expiryTokens)+len(q.listedKeys)+q.watchers.n+len(q.watchers.byKey) != 0 {
			c.fail("n%d has leftover state: %+v", n.id, q)
		}
	}
}
