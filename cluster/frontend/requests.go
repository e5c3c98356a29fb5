package frontend

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// take decides or proposes everything in one session's input.
func (q *sequencer) take(in *inbound) {
	defer q.account(in, q.built)
	for i := range in.reqs {
		r := &in.reqs[i]
		switch {
		case r.op == wire.OpCancel:
			q.cancel(in.sess, r.owner)
		case !q.leading || in.sess.movedAt.Load() != 0: // it was told to leave, though we may lead anew
			q.moved(in.sess, r.owner)
		default:
			q.decide(in.sess, r)
		}
	}
}

func (q *sequencer) decide(s *session, r *request) {
	key := q.intern(r.key)
	switch r.op {
	case wire.OpAcquire:
		q.acquire(s, r, key)
	case wire.OpRelease:
		q.release(key, r.token, record{sess: s, owner: r.owner})
	case wire.OpKeep:
		// Only the log may say that a token is or is not held: a leader that
		// has been deposed without knowing it would be wrong about both.
		q.add(fsm.Op{Kind: fsm.KindKeep, Key: key, Token: r.token, Lease: time.Duration(r.lease) * time.Second, Identity: s.who},
			q.aim(key, r.token, record{sess: s, owner: r.owner, token: r.token}))
	case wire.OpQuery:
		q.query(s, r.owner, key)
	case wire.OpPing:
		q.reply(s, &wire.Reply{Op: wire.OpPong, Owner: r.owner}, grantRef{})
	}
}

// acquire grants, queues or refuses, as the matrix of PROTOCOL.md says.
func (q *sequencer) acquire(s *session, r *request, key string) {
	if s.closed { // its end has overtaken what it had asked for
		s.giveRoom(1)
		return
	}
	if !q.may(s, key) {
		q.denied(s, r.owner, key)
		return
	}
	q.stats.acquires.Add(1)
	k := q.state(key)
	free := k.holder == 0 && k.n == 0
	switch {
	case !free && r.wait == 0:
		q.answer(s, r.owner, wire.OpTimeout)
	case free && (len(q.ops) >= q.cfg.MaxQueue || q.table.Len()+q.grants >= q.cfg.MaxGrants),
		!free && (k.n >= q.cfg.MaxWaitersPerKey || len(q.waits) >= q.cfg.MaxWaiters):
		q.answer(s, r.owner, wire.OpBusy)
		q.rest(k)
	case free:
		q.grant(q.newWaiter(s, r, k), false)
	default:
		q.enqueue(q.newWaiter(s, r, k), false)
	}
}

// may says whether the rules of this moment let a session have a key.
func (q *sequencer) may(s *session, key string) bool {
	return q.cfg.Access == nil || q.cfg.Access.May(s.who, secure.Acquire, []byte(key))
}

// release proposes the end of exactly one grant and, in the same entry, the
// grant that follows it. An empty record is our own release, of a grant that its
// client never heard of.
func (q *sequencer) release(key string, token uint64, r record) {
	r = q.aim(key, token, r)
	r.token = token
	q.add(fsm.Op{Kind: fsm.KindRelease, Key: key, Token: token, Identity: identityOf(r.sess)}, r)
	if r.stray {
		return
	}
	r.key.holder = 0
	if r.key.n > 0 {
		q.grantHead(r.key, true)
	}
}

// cancel takes a session's queued acquires with this owner out of the queue.
func (q *sequencer) cancel(s *session, owner uint64) {
	if s.waiters[owner] == nil {
		s.strays, s.stray = s.strays+1, owner
	}
	q.takeOut(s.queuedAs(owner), func(w *waiter) { q.answer(s, owner, wire.OpTimeout) })
}

// query answers from the applied state, as PROTOCOL.md documents.
func (q *sequencer) query(s *session, owner uint64, key string) {
	reply := wire.Reply{Op: wire.OpState, Owner: owner}
	if g, ok := q.table.Lookup(key); ok && g.Deadline > q.clock.cluster {
		reply.Token, reply.Holder = g.Token, g.Owner
		reply.RemainingMS = uint32((g.Deadline - q.clock.cluster) / time.Millisecond)
	}
	if k := q.keys[key]; k != nil {
		reply.Waiters = uint32(k.n)
	}
	q.reply(s, &reply, grantRef{})
}

// answer gives an acquire its end without a grant.
func (q *sequencer) answer(s *session, owner uint64, op wire.Op) {
	switch op {
	case wire.OpTimeout:
		q.stats.timeouts.Add(1)
	case wire.OpBusy:
		q.stats.busy.Add(1)
	}
	q.reply(s, &wire.Reply{Op: op, Owner: owner}, grantRef{})
}

// moved answers a request that was not executed here and never will be.
func (q *sequencer) moved(s *session, owner uint64) {
	q.stats.moved.Add(1)
	q.reply(s, &wire.Reply{Op: wire.OpMoved, Owner: owner, Text: []byte(q.replicated.LeaderClientAddr())}, grantRef{})
	if !q.leading { // otherwise the log has turned one entry away, and all else of this session goes on
		s.move()
	}
}

// reply hands one reply to a session's outbox. False means that the client
// will not see it: the session has ended, or does not read and now ends.
func (q *sequencer) reply(s *session, r *wire.Reply, grant grantRef) bool {
	if s.closed || !s.out.put(r, grant) {
		s.giveRoom(1)
		s.abort()
		return false
	}
	if !s.dirty {
		s.dirty = true
		q.dirty = append(q.dirty, s)
	}
	return true
}

// ended forgets a session: its queued acquires leave the queue, and the grants
// whose reply never reached the socket are given back at once. A grant still
// on its way is given back when it arrives.
func (q *sequencer) ended(s *session, lost []grantRef) {
	s.closed = true
	q.dismiss(s, func(*waiter) {})
	for _, g := range lost {
		q.giveBack(g)
	}
}

// dismiss takes a session's acquires out of all queues.
func (q *sequencer) dismiss(s *session, each func(*waiter)) {
	var out []*waiter
	// In order: one history is the same each time it is run.
	for _, owner := range slices.Sorted(maps.Keys(s.waiters)) {
		out = append(out, s.queuedAs(owner)...)
	}
	q.takeOut(out, each)
}

// queuedAs returns the session's queued acquires with this owner.
func (s *session) queuedAs(owner uint64) (all []*waiter) {
	for w := s.waiters[owner]; w != nil; w = w.nextOwner {
		all = append(all, w)
	}
	return all
}

// takeOut takes acquires out of their queues and has each answered. Only then do the keys go on: none of
// them is to be granted its key for another that went first.
func (q *sequencer) takeOut(all []*waiter, answer func(*waiter)) {
	for _, w := range all {
		q.dequeue(w)
		answer(w)
	}
	for _, w := range all {
		q.rest(w.key)
	}
}

// giveBack releases a grant that its client cannot know of. A node that does
// not lead leaves it to the lease.
func (q *sequencer) giveBack(g grantRef) {
	if q.leading {
		q.stats.orphans.Add(1)
		q.release(g.key, g.token, record{})
	}
}
