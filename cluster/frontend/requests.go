package frontend

import (
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// handleRequests answers, queues or batches every request of one inbound.
func (q *sequencer) handleRequests(in *inbound) {
	defer q.chargeQuota(in, q.position()) // the position is taken here, before the requests

	for i := range in.reqs {
		r := &in.reqs[i]
		switch {
		case r.op == wire.OpCancel:
			q.cancel(in.sess, r.owner)
		case r.isProbe(in.sess):
			q.probe(in.sess, r.owner)
		case !q.leading || in.sess.graceStarted(): // a redirected session is closing, even if we lead again
			q.replyMoved(in.sess, r.owner)
		default:
			q.handleRequest(in.sess, r)
		}
	}
}

func (q *sequencer) handleRequest(s *session, r *request) {
	key := q.intern(r.key)
	switch r.op {
	case wire.OpAcquire, wire.OpAcquireExt, wire.OpRun:
		q.acquire(s, r, key)
	case wire.OpSuccess:
		q.addSuccess(s, r, key)
	case wire.OpNotStarted:
		q.addNotStarted(s, r.owner, key)
	case wire.OpRelease, wire.OpReleaseAfter, wire.OpAbandon, wire.OpReport:
		op := fsm.Op{Kind: fsm.KindRelease, Key: key, Token: r.token, Delay: r.delay, Identity: s.identity}
		if q.permits(s, r.owner, &op) {
			q.addEnding(op, record{sess: s, owner: r.owner, orphan: r.op == wire.OpAbandon, result: r.result})
		}
	case wire.OpKeep, wire.OpKeepExt, wire.OpShorten:
		// Only the log can decide whether a token is held. A leader that has been deposed without
		// knowing it could be wrong either way.
		op := fsm.Op{Kind: fsm.KindKeep, Key: key, Token: r.token, Lease: r.lease, Identity: s.identity}
		if q.permits(s, r.owner, &op) {
			q.add(op, record{sess: s, owner: r.owner, shortens: r.op == wire.OpShorten, leaseVersion: r.known})
		}
	case wire.OpRegrant:
		op := fsm.Op{Kind: fsm.KindKeep, Key: key, Token: r.token, Lease: r.lease, Identity: s.identity}
		if q.permits(s, r.owner, &op) {
			q.addRegrant(s, r.owner, op)
		}
	case wire.OpQuery:
		g, _ := q.table.Lookup(key)
		q.replyState(s, r.owner, key, &g)
	case wire.OpFind:
		g, found := q.table.LookupOwner(key, r.known)
		if found {
			q.noteOrphan(s, key, g.Token)
		}
		q.replyState(s, r.owner, key, &g)
	case wire.OpHolders:
		q.holders(s, r, key)
	case wire.OpPing:
		q.reply(s, &wire.Reply{Op: wire.OpPong, Owner: r.owner}, grantRef{})
	}
}

// mayAcquire reports whether the current access rules allow the session to acquire key.
func (q *sequencer) mayAcquire(s *session, key string) bool {
	return q.cfg.Access == nil || q.cfg.Access.May(s.identity, secure.Acquire, []byte(key))
}

// mayQuery reports whether the current access rules allow the session to query key.
func (q *sequencer) mayQuery(s *session, key string) bool {
	return q.cfg.Access == nil || q.cfg.Access.May(s.identity, secure.Query, []byte(key))
}

// addOrphanRelease adds the leader's own release of an orphan to the batch.
func (q *sequencer) addOrphanRelease(key string, token uint64) {
	q.addEnding(fsm.Op{Kind: fsm.KindRelease, Key: key, Token: token}, record{orphan: true})
}

// addEnding adds a release, break or expiry to the batch. The waiters for which it makes room are granted in the same
// entry.
func (q *sequencer) addEnding(op fsm.Op, r record) {
	k := q.add(op, r)
	k.ends++
	q.noteHandoff(k.key, op.Token)
	if k.n > 0 {
		q.linger.opArrived(q.mono) // counts the grant to the next waiter, which sends no request for it
	}
}

// cancel removes the session's waiters with this owner and answers them Timeout.
func (q *sequencer) cancel(s *session, owner uint64) {
	waiters := s.waiters.of(owner)
	if len(waiters) == 0 {
		// The acquire may be in no queue because its grant is in flight; see requeue.
		s.unmatchedCancels++
		s.lastUnmatchedOwner = owner
	}

	q.removeWaiters(waiters, func(w *waiter) {
		if w.isWatcher() {
			q.reply(s, &wire.Reply{Op: wire.OpTimeout, Owner: owner}, grantRef{})
		} else {
			q.replyTimeout(s, owner, w.key.key)
		}
	})
}

// replyState describes g, a grant of key in the applied state or the zero Grant. Like the grant rule, it
// counts a shared grant until its expiry is applied: the key may have other holders.
func (q *sequencer) replyState(s *session, owner uint64, key string, g *fsm.Grant) {
	reply := wire.Reply{Op: wire.OpState, Owner: owner, Waiters: q.waitersFor(key)}
	if g.Deadline > q.clock.cluster || g.Limit > 1 {
		reply.Token = g.Token
		reply.Holder = g.Owner
		reply.RemainingMS = q.remainingMS(g)
	}
	q.reply(s, &reply, grantRef{})
}

// refuse answers a request that is not executed.
func (q *sequencer) refuse(s *session, owner uint64, code wire.Code, reason string) {
	q.stats.refused.Add(1)
	// Truncation may split a UTF-8 sequence.
	reason = strings.ToValidUTF8(reason[:min(len(reason), wire.MaxTextLen)], "")
	q.reply(s, &wire.Reply{Op: wire.OpRefused, Code: code, Owner: owner, Text: []byte(reason)}, grantRef{})
}

// timeOut answers an acquire whose wait has ended. Callers take Timeout to mean that others held the key for the whole
// wait. So the answer is Busy during a grant pause, and also after one that has cut the wait short.
func (q *sequencer) timeOut(w *waiter) {
	if w.awaitsBusy || q.grantPause.active() {
		q.busyAcquire(w.sess, w.owner, w.key.key, limitGrantPause)
		return
	}
	q.replyTimeout(w.sess, w.owner, w.key.key)
}

// replyTimeout answers an acquire with Timeout.
func (q *sequencer) replyTimeout(s *session, owner uint64, key string) {
	q.contention.Add(key, activity.Waiting{Failed: 1}, q.mono)
	q.stats.timeouts.Add(1)
	q.reply(s, &wire.Reply{Op: wire.OpTimeout, Owner: owner}, grantRef{})
}

// replyMoved answers Moved to a request that was not executed here and never will be.
func (q *sequencer) replyMoved(s *session, owner uint64) {
	q.stats.moved.Add(1)
	q.reply(s, &wire.Reply{Op: wire.OpMoved, Owner: owner, Text: []byte(q.replicated.LeaderClientAddr())}, grantRef{})

	// A leader that answers Moved can serve the session's next request, and a subscriber stays as a standby session.
	if !q.leading && !s.subscribed.Load() {
		s.startGrace()
	}
}

// reply puts one reply into a session's outbox. It returns false if the client will not see the reply:
// the session has ended, or it is aborted now because the client is not reading.
func (q *sequencer) reply(s *session, r *wire.Reply, grant grantRef) bool {
	s.countReply(r, q.mono)
	if s.closed || !s.out.put(r, grant) {
		s.releaseSlots(1)
		s.abort()
		return false
	}

	q.markDirty(s)
	return true
}

// markDirty lists a session among those whose outboxes are flushed next.
func (q *sequencer) markDirty(s *session) {
	if !s.dirty {
		s.dirty = true
		q.dirty = append(q.dirty, s)
	}
}

// sessionEnded removes a closed session's acquires from the queues and releases the grants whose reply
// never reached the socket. A grant that is still in flight is released when it is resolved.
func (q *sequencer) sessionEnded(s *session, lost []grantRef) {
	s.closed = true
	q.announcer.remove(s)
	q.removeSessionWaiters(s, func(*waiter) {})
	for _, g := range lost {
		q.releaseOrphan(g)
	}
}

// removeSessionWaiters removes all of a session's queued acquires and watchers, and calls reply for each.
func (q *sequencer) removeSessionWaiters(s *session, reply func(*waiter)) {
	q.removeWaiters(slices.Clone(s.waiters.all), reply) // dequeue reorders the original
}

// removeWaiters dequeues the waiters and calls reply for each. It reconciles their keys only afterwards,
// so that removing one waiter cannot grant the key to another that is about to be removed.
func (q *sequencer) removeWaiters(all []*waiter, reply func(*waiter)) {
	for _, w := range all {
		q.dequeue(w)
		reply(w)
	}
	for _, w := range all {
		if !w.isWatcher() {
			q.reconcileKey(w.key)
		}
	}
}

// releaseOrphan releases a grant that its client cannot know about. If this node is not the leader, the
// grant is left to expire.
func (q *sequencer) releaseOrphan(g grantRef) {
	if q.leading {
		q.stats.orphans.Add(1)
		q.addOrphanRelease(g.key, g.token)
	}
}
