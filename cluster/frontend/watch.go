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

// watchers holds the holders requests that wait.
type watchers struct {
	n         int
	byKey     map[string]*waitList
	few, many pageLane // for keys with fewer than manyHolders, and for the others
}

// backlogged reports whether any session has due watchers.
func (ws *watchers) backlogged() bool { return len(ws.few.sessions)+len(ws.many.sessions) > 0 }

// holders answers a holders request, or makes it wait.
func (q *sequencer) holders(s *session, r *request, key string) {
	if s.closed { // the session's close was handled before this request
		s.releaseSlots(1)
		return
	}
	if !q.mayQuery(s, key) { // the access rules have changed since the reader checked them
		q.replyWatchRevoked(s, r.owner, key)
		return
	}

	page := pageID{key, r.token}
	lane, version := q.laneFor(key)
	due := r.wait == 0 || r.known != version
	exceeded := q.bytesLimit(s, watcherBytes(key))
	if exceeded == noLimit && q.watchers.n >= q.cfg.MaxWatchers {
		exceeded = limitWatchers
	}

	// A request that is due still waits for its turn, behind the due watchers of its session and of the lane.
	answerNow := due && s.due.n == 0 && s.out.size() < maxPageBacklog && len(lane.sessions) == 0 && lane.hasBudget(q.mono)
	switch {
	case answerNow:
		q.replyPage(s, r.owner, page, lane, version)
	case exceeded != noLimit && r.wait == 0:
		q.replyShortPage(s, r.owner, page)
	case exceeded != noLimit:
		q.replyBusy(s, r.owner, key, exceeded)
	case !due && q.blocksSession(s, r.wait, 1):
		q.replyBusy(s, r.owner, key, limitSession)
	default:
		w := &waiter{sess: s, owner: r.owner, waitEnd: r.readAt.mono + r.wait, watch: &watch{page, r.known},
			account: q.accountOf(s), bytes: int32(watcherBytes(key))}

		// All watchers in a list must know the same version, but the table may be ahead of the resolved entries.
		// Waking the outdated ones deletes their list, so it is looked up again.
		q.wakeOutdated(q.watchers.byKey[key], version)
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

// wakeWatchers makes the watchers of key due if an applied operation with this outcome has changed its holders.
func (q *sequencer) wakeWatchers(key string, outcome fsm.OutcomeCode) {
	list := q.watchers.byKey[key]
	if list == nil {
		return
	}
	switch outcome {
	case fsm.Granted, fsm.Released, fsm.Expired, fsm.Delayed:
		q.wakeOutdated(list, q.holdersVersion(key))
	}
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

	// It stays in the wait heap, where follow and the access rules find it, but needs no timer.
	w.waitEnd = never
	heap.Fix(&q.waits, w.heapPos)

	if !s.backlogged {
		s.backlogged = true
		q.watchers.few.sessions = append(q.watchers.few.sessions, s) // serveLane moves it to the other lane if need be
	}
}
