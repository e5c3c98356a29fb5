package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// A page of holders is the only reply whose cost grows with the state: when a key with n holders changes, its
// n watchers fetch n² holders. Pages are therefore cached and paced. Keys with many holders have a lane of their
// own, so that they delay neither other requests nor the watchers of other keys.

const (
	// maxPageBacklog is the unsent output of a session at which its holders requests wait.
	maxPageBacklog = 64 << 10
	// backlogPoll is how often sessions with due watchers are checked.
	backlogPoll = time.Millisecond
	// pageHolders is how many holders are read for one page, which is more than fit in it.
	pageHolders = wire.MaxPageLen / 100
	// manyHolders is the number of holders from which a key uses the second lane.
	manyHolders = 32
	// pageMaxAge is how long that lane reuses a page while the key has the same holders. Only their ages and
	// leases can be out of date. The first lane's pages last for one iteration of the sequencer.
	pageMaxAge = 100 * time.Millisecond

	// A lane is charged several times what a byte takes to send or to encode, which leaves most of a core idle.
	sendCost  = 4 * time.Nanosecond
	buildCost = 40 * time.Nanosecond
	// pageBurst is how far a lane may be charged ahead of the clock. No reply is written before an iteration
	// ends, so this also keeps a burst within the replyBudget.
	pageBurst = 2 * time.Millisecond
)

// pageID names the holders of a key whose tokens are above after.
type pageID struct {
	key   string
	after uint64
}

// pageLane paces and caches the pages of one class of keys.
type pageLane struct {
	sessions  []*session    // those whose next due watcher is in this lane, in FIFO order
	chargedTo time.Duration // monotonic: the lane has been charged for the time until then
	cache     map[pageID]wire.Reply
	cachedAt  time.Duration // monotonic time of the oldest page in cache
}

func (l *pageLane) hasBudget(mono time.Duration) bool { return l.chargedTo < mono+pageBurst }

// expireCache empties the cache if it has reached maxAge.
func (l *pageLane) expireCache(mono, maxAge time.Duration) {
	if len(l.cache) > 0 && mono >= l.cachedAt+maxAge {
		clear(l.cache)
	}
}

// laneFor returns the lane of key and the version of its holders.
func (q *sequencer) laneFor(key string) (*pageLane, uint64) {
	h := q.table.Holders(key, 0, 0)
	if h.Count >= manyHolders {
		return &q.watchers.many, h.Version
	}
	return &q.watchers.few, h.Version
}

// answerWatchers answers due watchers for as long as their lanes have budget.
func (q *sequencer) answerWatchers() {
	ws := &q.watchers
	q.serveLane(&ws.few)
	q.serveLane(&ws.many)
	ws.few.expireCache(q.mono, 0)
}

// serveLane lets the sessions of a lane take turns. A turn ends when the session's outbox is full.
func (q *sequencer) serveLane(lane *pageLane) {
	// Each session gets at most one turn, although it may rejoin the lane.
	for turns := len(lane.sessions); turns > 0 && lane.hasBudget(q.mono); turns-- {
		s := lane.sessions[0]
		lane.sessions = shift(lane.sessions, 1)

		nextLane := lane
		for s.due.n > 0 && s.out.size() < maxPageBacklog && lane.hasBudget(q.mono) {
			w := s.due.head
			var version uint64
			nextLane, version = q.laneFor(w.watch.page.key)
			if nextLane != lane { // a session's watchers are answered in order, so the whole session changes lanes
				break
			}
			q.dequeue(w)
			q.replyPage(s, w.owner, w.watch.page, lane, version)
		}

		s.backlogged = s.due.n > 0
		if s.backlogged {
			nextLane.sessions = append(nextLane.sessions, s)
		}
	}
}

// replyPage answers a holders request and charges the lane. version is that of the key's holders now.
func (q *sequencer) replyPage(s *session, owner uint64, page pageID, lane *pageLane, version uint64) {
	lane.expireCache(q.mono, pageMaxAge)
	cost := sendCost
	reply := lane.cache[page]
	if reply.HoldersVersion != version { // also if the page is not cached, because no version is 0
		if len(lane.cache) == 0 {
			lane.cachedAt = q.mono
		}
		reply = q.buildPage(page, pageHolders)
		cost = sendCost + buildCost
		lane.cache[page] = reply
	}

	lane.chargedTo = max(lane.chargedTo, q.mono) + cost*time.Duration(len(reply.Text))

	reply.Owner = owner
	reply.Waiters = q.waitersFor(page.key)
	q.reply(s, &reply, grantRef{})
}

// replyShortPage answers a holders request with at most one holder, when a limit leaves the request no room to wait for
// its turn. A renewal by token looks up its lease this way, and no limit may refuse a renewal. Letting the request wait
// anyway would let an identity exceed its quota. The lane is not charged, because the cost of a short page does not
// grow with the state, and because a flood of them would otherwise delay the watchers of other identities.
func (q *sequencer) replyShortPage(s *session, owner uint64, page pageID) {
	reply := q.buildPage(page, 1)
	reply.Owner = owner
	reply.Waiters = q.waitersFor(page.key)
	q.reply(s, &reply, grantRef{})
}

// buildPage returns a reply with up to maxHolders holders, without its owner and the number of waiters.
func (q *sequencer) buildPage(page pageID, maxHolders int) wire.Reply {
	h := q.table.Holders(page.key, page.after, maxHolders)
	list := make([]wire.Holder, len(h.Grants))
	for i := range h.Grants {
		g := &h.Grants[i]
		age, exact := q.replicated.GrantAge(g.Token)
		list[i] = wire.Holder{Token: g.Token, Owner: g.Owner, Slot: g.Slot, Limit: g.Limit,
			RemainingMS: q.remainingMS(g), LeaseMS: uint32(g.Lease.Milliseconds()),
			Released: g.Released, Label: g.Label, Value: g.Value,
			LeaseVersion: leaseVersion(g), NeverRenewed: neverRenewed(g), Regrantable: regrantable(g),
			AgeMS: age.Milliseconds(), AgeExact: exact}
	}

	text, n := wire.AppendPage(nil, list)
	reply := wire.Reply{Op: wire.OpPage, HoldersVersion: h.Version, Holders: uint32(h.Count), Text: text}
	if h.More || n < len(list) {
		reply.Token = list[n-1].Token // the client asks for the next page with this token
	}
	return reply
}
