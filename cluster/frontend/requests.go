package frontend

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// handleRequests answers, queues or batches every request of one inbound.
func (q *sequencer) handleRequests(in *inbound) {
	defer q.chargeQuota(in, q.built)
	for i := range in.reqs {
		r := &in.reqs[i]
		switch {
		case r.op == wire.OpCancel:
			q.cancel(in.sess, r.owner)
		case !q.leading || in.sess.movedAt.Load() != 0: // a redirected session is closing, even if we lead again
			q.replyMoved(in.sess, r.owner)
		default:
			q.handleRequest(in.sess, r)
		}
	}
}

func (q *sequencer) handleRequest(s *session, r *request) {
	key := q.intern(r.key)
	switch r.op {
	case wire.OpAcquire:
		q.acquire(s, r, key)
	case wire.OpRelease:
		q.release(key, r.token, record{sess: s, owner: r.owner})
	case wire.OpKeep:
		// Only the log can decide whether a token is held. A leader that has been deposed without
		// knowing it could be wrong either way.
		q.add(fsm.Op{Kind: fsm.KindKeep, Key: key, Token: r.token, Lease: time.Duration(r.lease) * time.Second, Identity: s.identity},
			q.classify(key, r.token, record{sess: s, owner: r.owner, token: r.token}))
	case wire.OpQuery:
		q.query(s, r.owner, key)
	case wire.OpPing:
		q.reply(s, &wire.Reply{Op: wire.OpPong, Owner: r.owner}, grantRef{})
	}
}

// acquire grants, queues or rejects an acquire, as specified in wire/PROTOCOL.md.
func (q *sequencer) acquire(s *session, r *request, key string) {
	if s.closed { // the session's close was handled before this request
		s.releaseSlots(1)
		return
	}
	if !q.mayAcquire(s, key) {
		q.replyRevoked(s, r.owner, key)
		return
	}
	q.stats.acquires.Add(1)
	k := q.stateFor(key)
	free := k.holder == 0 && k.n == 0
	switch {
	case !free && r.wait == 0:
		q.failAcquire(s, r.owner, wire.OpTimeout)
	case free && (len(q.ops) >= q.cfg.MaxQueue || q.table.Len()+q.grants >= q.cfg.MaxGrants),
		!free && (k.n >= q.cfg.MaxWaitersPerKey || len(q.waits) >= q.cfg.MaxWaiters):
		q.failAcquire(s, r.owner, wire.OpBusy)
		q.reconcileKey(k)
	case free:
		q.grant(q.newWaiter(s, r, k), false)
	default:
		q.enqueue(q.newWaiter(s, r, k), false)
	}
}

// mayAcquire reports whether the current access rules allow the session to acquire key.
func (q *sequencer) mayAcquire(s *session, key string) bool {
	return q.cfg.Access == nil || q.cfg.Access.May(s.identity, secure.Acquire, []byte(key))
}

// release adds the release of exactly one grant to the batch, with the grant to the next waiter in the
// same entry. An empty record marks the leader's own release of an orphan.
func (q *sequencer) release(key string, token uint64, r record) {
	r = q.classify(key, token, r)
	r.token = token
	q.add(fsm.Op{Kind: fsm.KindRelease, Key: key, Token: token, Identity: identityOf(r.sess)}, r)
	if r.staleToken {
		return
	}
	r.key.holder = 0
	if r.key.n > 0 {
		q.grantHead(r.key, true)
	}
}

// cancel removes the session's queued acquires with this owner and answers them Timeout.
func (q *sequencer) cancel(s *session, owner uint64) {
	if s.waiters[owner] == nil {
		s.unmatchedCancels, s.lastUnmatchedOwner = s.unmatchedCancels+1, owner
	}
	q.removeWaiters(s.waitersOf(owner), func(w *waiter) { q.failAcquire(s, owner, wire.OpTimeout) })
}

// query answers from the applied state, as specified in wire/PROTOCOL.md.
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

// failAcquire answers an acquire with Timeout or Busy.
func (q *sequencer) failAcquire(s *session, owner uint64, op wire.Op) {
	switch op {
	case wire.OpTimeout:
		q.stats.timeouts.Add(1)
	case wire.OpBusy:
		q.stats.busy.Add(1)
	}
	q.reply(s, &wire.Reply{Op: op, Owner: owner}, grantRef{})
}

// replyMoved answers Moved to a request that was not executed here and never will be.
func (q *sequencer) replyMoved(s *session, owner uint64) {
	q.stats.moved.Add(1)
	q.reply(s, &wire.Reply{Op: wire.OpMoved, Owner: owner, Text: []byte(q.replicated.LeaderClientAddr())}, grantRef{})
	if !q.leading { // a leader only had one entry rejected, so the session continues
		s.startGrace()
	}
}

// reply puts one reply into a session's outbox. It returns false if the client will not see the reply:
// the session has ended, or it is aborted now because the client is not reading.
func (q *sequencer) reply(s *session, r *wire.Reply, grant grantRef) bool {
	if s.closed || !s.out.put(r, grant) {
		s.releaseSlots(1)
		s.abort()
		return false
	}
	if !s.dirty {
		s.dirty = true
		q.dirty = append(q.dirty, s)
	}
	return true
}

// sessionEnded removes a closed session's acquires from the queues and releases the grants whose reply
// never reached the socket. A grant that is still in flight is released when it is resolved.
func (q *sequencer) sessionEnded(s *session, lost []grantRef) {
	s.closed = true
	q.removeSessionWaiters(s, func(*waiter) {})
	for _, g := range lost {
		q.releaseOrphan(g)
	}
}

// removeSessionWaiters removes all of a session's queued acquires and calls each for every one.
func (q *sequencer) removeSessionWaiters(s *session, each func(*waiter)) {
	var out []*waiter
	// Sorted, so that the simulation is deterministic.
	for _, owner := range slices.Sorted(maps.Keys(s.waiters)) {
		out = append(out, s.waitersOf(owner)...)
	}
	q.removeWaiters(out, each)
}

// waitersOf returns the session's queued acquires with this owner.
func (s *session) waitersOf(owner uint64) (all []*waiter) {
	for w := s.waiters[owner]; w != nil; w = w.nextOwner {
		all = append(all, w)
	}
	return all
}

// removeWaiters dequeues the waiters and calls reply for each. It reconciles their keys only afterwards,
// so that removing one waiter cannot grant the key to another that is about to be removed.
func (q *sequencer) removeWaiters(all []*waiter, reply func(*waiter)) {
	for _, w := range all {
		q.dequeue(w)
		reply(w)
	}
	for _, w := range all {
		q.reconcileKey(w.key)
	}
}

// releaseOrphan releases a grant that its client cannot know about. If this node is not the leader, the
// grant is left to expire.
func (q *sequencer) releaseOrphan(g grantRef) {
	if q.leading {
		q.stats.orphans.Add(1)
		q.release(g.key, g.token, record{})
	}
}
