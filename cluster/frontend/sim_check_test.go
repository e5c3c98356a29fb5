package frontend

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// simChecker knows true time, every request, and the log as it was committed.
type simChecker struct {
	w         *simWorld
	digest    uint64
	requests  []simRequest // by owner, from 1
	committed []simCommit
	grants    map[uint64]*simGrant   // by token
	holders   map[string][]*simGrant // by key, according to the committed log
	markers   map[string][]*simGrant // by their job's key: all that were ever committed
	lastToken uint64
	answered  int                           // the latest entry for which a client has received a reply
	queues    [simNodes]map[string][]uint64 // this term's acquires per key, in arrival order
	ledAt     time.Duration                 // when a leader last began to serve
	versions  map[uint64]string             // the set of holders that each version has stood for

	arrivals int // acquires taken by any sequencer
}

type simRequest struct {
	op    wire.Op // of version 1, or OpHolders
	key   string
	token uint64
	limit uint32
	value string
	known uint64 // version of the holders

	scheduledOp wire.Op // the op that was sent, if it is one of scheduled runs

	wait, lease, delay, waited, period, age time.Duration

	since      time.Duration // with arrival, its place in the queue
	arrival    int
	overdue    bool // its wait ended while its key was undecided
	sess       *simSession
	sent, read time.Duration // true time
	taken      time.Duration // when the sequencer took it; delayed while the sequencer is full
	waitEnd    time.Duration // true time at which the wait ends by its node's clock
	after      int           // simChecker.answered when it was sent
	index      int           // the entry that granted it
	early      bool          // its token was not granted when it was sent
	proposed   bool
	cancelled  bool
	reply      wire.Op // what the server decided
}

type simGrant struct {
	key            string
	token, owner   uint64
	limit, slot    uint32
	identity       string        // the owning identity
	index          int           // the entry that granted it
	stampedAt      time.Duration // true time of its stamp
	renewed        time.Duration // true time of the stamp of the latest renewal, or of the grant
	end            time.Duration // true time at which its lease ends
	kept           int           // the latest entry that renewed it
	released       int
	delayed        int           // the entry that released it with a delay
	delayClaimed   bool          // a client was told so
	notHeld        int           // the latest entry that answered Not held for it
	forbidden      int           // the latest entry that denied it to another identity
	expiredAt      time.Duration // true time of the stamp that expired it
	clientDeadline time.Duration // the client-side lease deadline
	delivered      bool          // its client received Acquired
	claimed        bool          // a client's release of it may have taken effect

	value                          string
	replaced                       bool          // it is a marker that a break has ended
	done                           bool          // it is a marker that records a success
	earliestSuccess, latestSuccess time.Duration // true time; see noteMarker
}

type simCommit struct {
	data *byte
	res  fsm.Result
}

func newSimChecker(w *simWorld) simChecker {
	return simChecker{w: w, grants: map[uint64]*simGrant{}, holders: map[string][]*simGrant{}, versions: map[uint64]string{},
		markers: map[string][]*simGrant{}}
}

func (c *simChecker) fail(format string, args ...any) {
	panic(simFailure{fmt.Errorf(format, args...)})
}

func (c *simChecker) mix(parts ...uint64) {
	for _, p := range parts {
		c.digest = (c.digest ^ p) * 0x9e3779b97f4a7c15
		c.digest ^= c.digest >> 29
	}
}

// onSend records a request that is being sent and returns its owner number.
func (c *simChecker) onSend(r simRequest) uint64 {
	r.sent, r.after, r.early = c.w.now, c.answered, r.token > c.lastToken
	c.requests = append(c.requests, r)
	return uint64(len(c.requests))
}

// findGrant returns the grant with this key and token, or nil if none has been committed.
func (c *simChecker) findGrant(key string, token uint64) *simGrant {
	if g := c.grants[token]; g != nil && g.key == key {
		return g
	}
	return nil
}

// onLead is called when a front end begins a term.
func (c *simChecker) onLead(n *simNode) {
	c.queues[n.id] = map[string][]uint64{}
	c.ledAt, n.ledAt = c.w.now, n.mono()
}

// onInput is called just before the sequencer handles the requests.
func (c *simChecker) onInput(n *simNode, in *inbound) {
	for _, r := range in.reqs {
		req := &c.requests[r.owner-1]
		if r.op == wire.OpCancel {
			req.cancelled = true
			continue
		}
		req.taken = c.w.now
		req.read, req.waitEnd = r.readAt.raw+n.startedAt, n.trueTime(r.readAt.mono+r.wait)
		if req.op == wire.OpAcquire && n.q.leading {
			c.arrivals++
			req.arrival, req.since = c.arrivals, n.mono()
			if req.wait > 0 && req.waited > 0 && n.mono()-n.ledAt < 5*time.Second {
				req.since = r.readAt.mono - req.waited
			}
			c.queues[n.id][req.key] = slices.DeleteFunc(c.queues[n.id][req.key], c.finished)
			c.queues[n.id][req.key] = append(c.queues[n.id][req.key], r.owner)
		}
	}
}

// applied is called for every entry that any node applies. The first application proves that the entry
// is committed; all others must produce the same result.
func (c *simChecker) applied(n *simNode, index int, e *simEntry, res fsm.Result) {
	if res.Err != nil {
		c.fail("n%d cannot apply entry %d: %v", n.id, index, res.Err)
	}
	var data *byte
	if e.data != nil {
		data = &e.data[0]
	}
	if index <= len(c.committed) {
		first := &c.committed[index-1]
		if first.data != data || first.res.Clock != res.Clock || first.res.Stale != res.Stale || !slices.Equal(first.res.Outcomes, res.Outcomes) {
			c.fail("n%d diverges at entry %d: got %+v, want %+v", n.id, index, res, first.res)
		}
		return
	}
	c.committed = append(c.committed, simCommit{data, res})
	c.mix(uint64(index), uint64(c.w.now), uint64(res.Clock))
	if res.Stale {
		c.w.seen.Stale++
	}
	for i, o := range res.Outcomes {
		c.outcome(index, e.proposedAt, &e.entry.Ops[i], &o)
	}
	if e.entry != nil {
		c.checkNoBarging(index, e.entry.Ops, res.Outcomes)
		c.checkMarkers(index, e.entry.Ops, res.Outcomes)
	}
}

// outcome checks one applied operation. It is called in log order.
func (c *simChecker) outcome(index int, sealed time.Duration, op *fsm.Op, o *fsm.Outcome) {
	c.mix(uint64(op.Kind), uint64(o.Code), o.Token)
	g := c.holding(op.Key, op.Token)
	if op.Kind >= fsm.KindGrant {
		c.w.logf("entry %d: %s token %d owner %d: outcome %+v", index, op.Key, op.Token, op.Owner, *o)
	}
	switch o.Code {
	case fsm.Granted:
		c.granted(index, sealed, op, o)
	case fsm.Held:
		if c.holding(op.Key, o.Token) == nil {
			c.fail("entry %d: %s reported held by token %d, which does not hold it", index, op.Key, o.Token)
		}
	case fsm.Released, fsm.Kept, fsm.Delayed:
		if g == nil || g.delayed != 0 && op.Kind != fsm.KindBreak {
			c.fail("entry %d: %+v took effect on %+v", index, *op, g)
		}
		c.tookEffect(index, sealed, op, g)
	case fsm.NotHeld:
		if found := c.findGrant(op.Key, op.Token); found != nil {
			found.notHeld = index
		}
		if g != nil && sealed < g.end && g.delayed == 0 {
			c.fail("entry %d: token %d reported expired %v early", index, op.Token, g.end-sealed)
		}
	case fsm.Forbidden:
		if g == nil {
			c.fail("entry %d: %+v is forbidden, but there is no such grant", index, *op)
		}
		g.forbidden = index
	case fsm.Expired:
		c.w.seen.Expiries++
		if g == nil {
			c.fail("entry %d: token %d expired, but does not hold %s", index, op.Token, op.Key)
		}
		c.endByLease(g, index, sealed)
	}
}

// granted checks a committed grant.
func (c *simChecker) granted(index int, sealed time.Duration, op *fsm.Op, o *fsm.Outcome) {
	c.w.seen.Grants++
	if holders := c.holders[op.Key]; len(holders) == 1 && holders[0].limit == 1 {
		c.endByLease(holders[0], index, sealed)
	}
	if o.Token <= c.lastToken {
		c.fail("entry %d grants token %d after %d", index, o.Token, c.lastToken)
	}
	req := &c.requests[op.Owner-1]
	if req.index != 0 {
		c.fail("acquire %d took effect at entry %d and again at %d", op.Owner, req.index, index)
	}
	if index <= req.after {
		c.fail("acquire %d took effect at entry %d, but was sent after the answer of entry %d", op.Owner, index, req.after)
	}
	req.index, c.lastToken = index, o.Token
	g := &simGrant{key: op.Key, token: o.Token, owner: op.Owner, limit: req.limit, slot: o.Slot, identity: req.sess.identity,
		index: index, stampedAt: sealed, renewed: sealed, end: sealed + req.lease, value: op.Value}
	c.checkNotCovered(op.Owner, "is granted")
	c.noteMarker(g, req)
	c.checkGrantRule(g)
	c.grants[o.Token] = g
}

// tookEffect records a committed renewal, release or break of g.
func (c *simChecker) tookEffect(index int, sealed time.Duration, op *fsm.Op, g *simGrant) {
	switch {
	case op.Kind == fsm.KindKeep:
		c.w.seen.Keeps++
		end := sealed + op.Lease
		if end < g.end || end >= max(g.end, sealed+simLease*time.Second)+time.Second {
			c.fail("entry %d moves the end of token %d by %v", index, op.Token, end-g.end)
		}
		g.renewed, g.kept, g.end = sealed, index, end
	case op.Delay > 0:
		c.w.seen.Delayed++
		g.renewed, g.delayed, g.end, g.clientDeadline = sealed, index, sealed+op.Delay, 0
	default:
		c.w.seen.Releases++
		g.released = index
		g.replaced = op.Kind == fsm.KindBreak && strings.HasSuffix(g.key, jobs.MarkerSuffix)
		c.removeHolder(g)
	}
}

// endByLease checks that a lease does not expire early, by true time or by its client's deadline, and
// does not expire late in the quiet period.
func (c *simChecker) endByLease(g *simGrant, index int, sealed time.Duration) {
	c.removeHolder(g)
	g.expiredAt = sealed
	if sealed < g.end {
		c.fail("entry %d expires token %d %v early", index, g.token, g.end-sealed)
	}
	if sealed < g.clientDeadline {
		c.fail("entry %d expires token %d %v before its client's deadline", index, g.token, g.clientDeadline-sealed)
	}
	if late := c.w.now - g.end; late > 250*time.Millisecond && g.renewed > max(c.w.quietAt+5*time.Second, c.ledAt) {
		c.fail("token %d expired %v late without faults", g.token, late)
	}
}

// afterRun checks the replies, proposals and state left by one run of a node's sequencer.
func (c *simChecker) afterRun(n *simNode) {
	for _, s := range slices.Clone(n.open) {
		c.collectReplies(n, s)
	}
	for _, e := range n.proposed {
		c.proposed(n, e)
	}
	n.proposed = nil
	c.checkWaiters(n)
	q := n.q
	for _, k := range q.keys {
		if k.n > 0 && !q.held(k.key) && q.inflight == 0 && !q.pending() && q.mono >= q.retryAt && !q.awaitsReturningWaiters(k.head) && !q.superseded() {
			c.fail("n%d: %s is free but has %d waiters", n.id, k.key, k.n)
		}
		if k.granting < 0 || k.listed && k.granting > 0 || k.endsResolved > k.ends || k.waiters() < 0 || k.idle() && !k.cached || q.inflight < 0 || q.grants < 0 {
			c.fail("n%d: inconsistent counts: %s %+v, %d entries and %d grants in flight", n.id, k.key, k, q.inflight, q.grants)
		}
	}
}

// collectReplies checks the new replies in a session's outbox, schedules their write, and closes the
// session if the server would.
func (c *simChecker) collectReplies(n *simNode, s *simSession) {
	s.fresh = s.out.pending.buf[s.decoded:]
	s.decoded = len(s.out.pending.buf)
	for len(s.fresh) > 0 || s.decoder.Buffered() {
		var r wire.Reply
		if err := s.decoder.Read(&r); err != nil {
			c.fail("n%d wrote an undecodable reply: %v", n.id, err)
		}
		r.Text = slices.Clone(r.Text)
		c.checkReply(n, &r)
		s.decided = append(s.decided, r)
	}
	if len(s.decided) > 0 && !s.writing {
		s.writing = true
		n.after(c.w.shortDelay()/4, func() { s.writing = false; s.write() })
	}
	if s.conn.closed && !s.aborted {
		s.aborted = true
		c.w.seen.Unknown++
		n.after(c.w.shortDelay(), s.end)
	}
	if s.session.indeterminate && !s.leaving {
		s.leaving = true
		c.w.seen.Unknown++
		for i := range c.requests {
			if r := &c.requests[i]; r.sess == s && r.op == wire.OpAcquire && r.read != 0 && r.reply == 0 && !r.proposed && !n.q.leading {
				c.fail("acquire %d was never proposed, but its session closed without answering it", i+1)
			}
		}
		n.after(c.w.shortDelay(), func() { s.write(); s.end() })
	}
	if s.movedAt.Load() != 0 && !s.moving {
		s.moving = true
		n.after(n.srv.cfg.CloseGrace, func() { s.write(); s.end() })
	}
}
