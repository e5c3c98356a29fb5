package frontend

import (
	"container/heap"

	"github.com/holdfast-lock/holdfast/fsm"
)

// A holders request that waits is a waiter too, so it shares the timers, cancellation and redirects of
// queued acquires. It is in its key's watch list until the holders change or its wait ends, and then in its
// session's due list until the outbox has space and its turn has come (pages.go).
// The reply is built only then, so a slow client skips intermediate states instead of filling a buffer.

// watch is the part of a waiter that only a holders request has.
type watch struct {
	page    pageID
	version uint64 // of the holders that the client knows
}

// watchers is the sequencer's state for this file.
type watchers struct {
	n         int
	byKey     map[string]*waitList
	few, many pageLane // for keys with fewer than manyHolders, and for the others
}

// backlogged reports whether any session has due watchers.
func (ws *watchers) backlogged() bool { return len(ws.few.sessions)+len(ws.many.sessions) > 0 }

// holders answers a holders request, or makes it wait.
func (q *sequencer) holders(s *session, r *request, key string) {
	if s.closed {
		s.releaseSlots(1)
		return
	}
	if !q.mayQuery(s, key) {
		q.replyWatchRevoked(s, r.owner, key)
		return
	}
	page := pageID{key, r.token}
	lane, version := q.laneFor(key)
	due := r.wait == 0 || r.known != version
	switch exceeded := q.bytesLimit(s, watcherBytes(key)); {
	case due && s.due.n == 0 && s.out.size() < maxPageBacklog && len(lane.sessions) == 0 && lane.hasBudget(q.mono):
		q.replyPage(s, r.owner, page, lane, version)
	case exceeded != noLimit:
		q.replyBusy(s, r.owner, key, exceeded)
	case q.watchers.n >= q.cfg.MaxWatchers:
		q.replyBusy(s, r.owner, key, limitWatchers)
	case !due && q.blocksSession(s, r.wait, 1):
		q.replyBusy(s, r.owner, key, limitSession)
	default:
		w := &waiter{sess: s, owner: r.owner, waitEnd: r.readAt.mono + r.wait, watch: &watch{page, r.known},
			account: q.accountOf(s), bytes: int32(watcherBytes(key))}
		q.wakeOutdated(q.watchers.byKey[key], version) // the table may be ahead of the resolved entries
		list := q.watchers.byKey[key]
		if list == nil {
			list = new(waitList)
			q.watchers.byKey[key] = list
		}
		list.insertAfter(list.tail, w)
		q.watchers.n++
		q.track(w)
		if due {
			q.makeDue(w)
		}
	}
}

func (q *sequencer) holdersVersion(key string) uint64 { return q.table.Holders(key, 0, 0).Version }

// wakeWatchers runs after an operation on key has been applied.
func (q *sequencer) wakeWatchers(key string, o fsm.OutcomeCode) {
	list := q.watchers.byKey[key]
	if list == nil || (o != fsm.Granted && o != fsm.Released && o != fsm.Expired && o != fsm.Delayed) {
		return
	}
	q.wakeOutdated(list, q.holdersVersion(key))
}

// wakeOutdated makes the watchers in a key's list, which may be nil, due unless they know this version.
// They all know the same one, so an operation that changes nothing costs nothing per watcher.
func (q *sequencer) wakeOutdated(list *waitList, version uint64) {
	for list != nil && list.n > 0 && list.head.watch.version != version {
		q.makeDue(list.head)
	}
}

// unlinkWatcher takes w out of its key's watch list or its session's due list.
func (q *sequencer) unlinkWatcher(w *waiter) {
	list := w.list
	list.unlink(w)
	if list.n == 0 && list != &w.sess.due {
		delete(q.watchers.byKey, w.watch.page.key)
	}
}

// makeDue moves w to its session's due list.
func (q *sequencer) makeDue(w *waiter) {
	s := w.sess
	q.unlinkWatcher(w)
	s.due.insertAfter(s.due.tail, w)
	w.waitEnd = never
	heap.Fix(&q.waits, w.heapPos)
	if !s.backlogged {
		s.backlogged = true
		q.watchers.few.sessions = append(q.watchers.few.sessions, s) // serveLane moves it if need be
	}
}
