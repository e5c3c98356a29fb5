package frontend

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// checkGrantRule checks a committed grant against the key's other holders, and adds it to them.
func (c *simChecker) checkGrantRule(g *simGrant) {
	holders := c.holders[g.key]
	taken := map[uint32]bool{}
	for _, other := range holders {
		if n := uint32(len(holders) + 1); n > other.limit || n > g.limit {
			c.fail("entry %d makes %d holders of %s, with limits %d and %d among them", g.index, n, g.key, other.limit, g.limit)
		}
		taken[other.slot] = true
	}
	lowest := uint32(0)
	for taken[lowest] {
		lowest++
	}
	if g.slot != lowest {
		c.fail("entry %d grants slot %d of %s; the lowest free slot is %d", g.index, g.slot, g.key, lowest)
	}
	if len(holders) > 0 {
		c.w.seen.Shared++
	}
	c.holders[g.key] = append(holders, g)
}

// holding returns the grant with this key and token if the committed log has not ended it.
func (c *simChecker) holding(key string, token uint64) *simGrant {
	if g := c.findGrant(key, token); slices.Contains(c.holders[key], g) {
		return g
	}
	return nil
}

func (c *simChecker) removeHolder(g *simGrant) {
	c.holders[g.key] = slices.DeleteFunc(c.holders[g.key], func(other *simGrant) bool { return other == g })
}

// checkNoBarging checks that no grant of a committed entry passes one for the same key that was rejected.
func (c *simChecker) checkNoBarging(index int, ops []fsm.Op, outcomes []fsm.Outcome) {
	for i := 1; i < len(outcomes); i++ {
		if outcomes[i-1].Code == fsm.Held && outcomes[i].Code == fsm.Granted && ops[i-1].Key == ops[i].Key {
			c.fail("entry %d grants acquire %d ahead of %d", index, ops[i].Owner, ops[i-1].Owner)
		}
	}
}

// proposed checks that a key's acquires are granted in the order of its queue.
func (c *simChecker) proposed(n *simNode, e *fsm.Entry) {
	freed, granted := map[string]bool{}, map[uint64]bool{}
	for i := range e.Ops {
		op := &e.Ops[i]
		switch op.Kind {
		case fsm.KindRelease, fsm.KindExpire:
			freed[op.Key] = true
		case fsm.KindGrant:
			if freed[op.Key] {
				c.w.seen.Handoffs++
			}
			req := &c.requests[op.Owner-1]
			if req.scheduledOp == wire.OpSuccess { // its marker passes no queue
				continue
			}
			if hasNote := i > 0 && e.Ops[i-1] == fsm.RunNote(); hasNote != (req.scheduledOp == wire.OpRun) {
				c.fail("n%d proposed acquire %d with the note of a run: %v", n.id, op.Owner, hasNote)
			}
			for _, owner := range c.queues[n.id][op.Key] {
				other := &c.requests[owner-1]
				ahead := other.since < req.since || other.since == req.since && other.arrival < req.arrival
				if ahead && !granted[owner] && !c.finished(owner) {
					c.fail("n%d proposed acquire %d of %s ahead of %d", n.id, op.Owner, op.Key, owner)
				}
				if !ahead && other.arrival < req.arrival && !c.finished(owner) {
					c.w.seen.Requeued++
				}
			}
			granted[op.Owner], req.proposed = true, true
		}
	}
}

// finished reports whether an acquire no longer waits for a grant.
func (c *simChecker) finished(owner uint64) bool {
	r := &c.requests[owner-1]
	return r.reply != 0 || r.index != 0 || r.sess.serverClosed
}

// superseded reports whether the table has applied a later leader's entries, so that Follow is imminent.
func (q *sequencer) superseded() bool { return q.table.Epoch() != q.epoch }

// checkWaiters checks that nothing waits without a reason once a sequencer has no work left.
func (c *simChecker) checkWaiters(n *simNode) {
	q := n.q
	idle := q.inflight == 0 && !q.pending() && q.mono >= q.retryAt && !q.superseded()
	for _, w := range q.waits {
		c.requests[w.owner-1].overdue = c.requests[w.owner-1].overdue || w.overdue
		if idle && n.applied == len(c.committed) {
			c.checkNotCovered(w.owner, "still waits")
		}
		switch {
		case !idle:
		case w.watch != nil:
			if w.watch.version != q.holdersVersion(w.watch.page.key) {
				c.fail("n%d: the holders of %s have changed, but watcher %d still waits", n.id, w.watch.page.key, w.owner)
			}
		case w.overdue:
			c.fail("n%d: acquire %d is still queued after its wait", n.id, w.owner)
		case w.since < n.ledAt && q.mono < n.ledAt+reconnectTime: // it may be waiting for the others
		case w == w.key.head:
			if holders := q.table.Occupancy(w.key.key, q.clock.cluster, 0); holders.Admits(w.limit) {
				c.fail("n%d: acquire %d is first in the queue of %s and fits, but still waits", n.id, w.owner, w.key.key)
			}
		}
	}
}

// checkPage checks the reply to a holders request.
func (c *simChecker) checkPage(n *simNode, r *wire.Reply, req *simRequest) {
	holders, err := wire.ParsePage(r.Text)
	if err != nil || len(holders) != int(r.Holders) {
		c.fail("holders request %d: %d holders, listed as %s: %v", r.Owner, r.Holders, r.Text, err)
	}
	set := ""
	for _, h := range holders {
		g := c.findGrant(req.key, h.Token)
		if g == nil || g.owner != h.Owner || g.slot != h.Slot || g.limit != h.Limit || g.value != h.Value {
			c.fail("holders request %d lists %+v, which was granted as %+v", r.Owner, h, g)
		}
		set += fmt.Sprint(h.Token, h.Released, " ")
	}
	if earlier, ok := c.versions[r.HoldersVersion]; ok && earlier != set {
		c.fail("version %d stands for both %q and %q", r.HoldersVersion, earlier, set)
	}
	c.versions[r.HoldersVersion] = set
	if r.HoldersVersion != req.known && req.taken < c.w.now {
		c.w.seen.Watched++
	}
	if late := c.w.now - max(req.waitEnd, req.taken, n.resumeAt); late > 70*time.Millisecond {
		c.fail("holders request %d is answered %v after its wait", r.Owner, late)
	}
}
