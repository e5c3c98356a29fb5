package frontend

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// The memory budget and the quotas of the access file limit the same things, in total and by identity. What the
// grants take is read from the table, so it is right on any leader. The sequencer adds what only it has: waiters,
// watchers and grants in flight.
//
// An acquire reserves enough for its grant when it arrives, so a waiter is never refused for lack of memory.

// waiterBytes is the memory of an acquire or a watcher, apart from its key and value: the waiter, its entries in
// the wait heap and its session, and its key's state or watch list.
const waiterBytes = 512

// account counts what an identity uses in the sequencer. Without an access file there are no accounts, so the methods
// accept nil.
type account struct {
	bytes    int // reserved by its waiters, watchers and grants in flight
	waiters  int // queued acquires that are not tentative
	granting int // grants in flight
}

// accountOf returns the account of a session's identity in this term, or nil.
func (q *sequencer) accountOf(s *session) *account {
	if q.cfg.Access == nil {
		return nil
	}

	a := q.accounts[s.identity]
	if a == nil {
		a = new(account)
		q.accounts[s.identity] = a
	}
	return a
}

func (a *account) addWaiters(n int) {
	if a != nil {
		a.waiters += n
	}
}

func (a *account) addGranting(n int) {
	if a != nil {
		a.granting += n
	}
}

// watcherBytes returns what a holders request reserves while it waits.
func watcherBytes(key string) int { return waiterBytes + len(key) + len(key)/8 }

// acquireBytes returns what an acquire reserves until its grant is in the table.
func acquireBytes(s *session, r *request, key string) int {
	grant := fsm.Op{Key: key, Limit: r.limit, Value: r.value, Label: *s.label.Load(), Addr: s.addr, Identity: s.identity}
	return max(grant.GrantBytes(), watcherBytes(key)+len(r.value)+len(r.value)/8)
}

// reserve counts the memory of w if delta is 1, and stops counting it if delta is -1.
func (q *sequencer) reserve(w *waiter, delta int) {
	q.reserveBytes(w.account, delta*int(w.bytes), delta*len(w.value))
}

// reserveBytes adds to the memory that is reserved in total and by a, and to the part of it that values take.
func (q *sequencer) reserveBytes(a *account, bytes, valueBytes int) {
	q.reserved += bytes
	q.valueBytes += valueBytes
	if a != nil {
		a.bytes += bytes
	}
}

// exceedsValueBytes reports whether one more grant with this value would exceed MaxValueBytes.
func (q *sequencer) exceedsValueBytes(value string) bool {
	return value != "" && q.table.ValueBytes()+q.valueBytes+len(value) > q.cfg.MaxValueBytes
}

// bytesLimit returns the limit that a session would exceed by reserving n bytes, or noLimit.
func (q *sequencer) bytesLimit(s *session, n int) limit {
	a := q.accountOf(s)
	switch {
	case a != nil && q.table.Usage(s.identity).Bytes+a.bytes+n > q.cfg.Access.Quota(s.identity).Bytes:
		return limitQuotaBytes
	case q.cfg.MemoryBudget > 0 && q.table.Bytes()+q.reserved+n > q.cfg.MemoryBudget:
		return limitMemory
	}
	return noLimit
}

func (q *sequencer) atWaiterQuota(s *session) bool {
	a := q.accountOf(s)
	return a != nil && a.waiters >= q.cfg.Access.Quota(s.identity).Waiters
}

// atGrantQuota reports whether a grant to w in the entry being closed would exceed its identity's quota.
func (q *sequencer) atGrantQuota(w *waiter) bool {
	if w.account == nil {
		return false
	}

	identity := w.sess.identity
	room := q.grantsLeft(identity, w.account)
	// The entry's own releases make room too. Counting them takes a pass over the entry, so it is done only at the quota.
	return room <= 0 && room+q.endedBy()[identity] <= 0
}

// grantsLeft returns how many more grants the quota of an identity allows, whose account is a.
func (q *sequencer) grantsLeft(identity string, a *account) int {
	return q.cfg.Access.Quota(identity).Grants - q.table.Usage(identity).Grants - a.granting
}

// endedBy returns how many grants of each identity the entry being closed removes.
func (q *sequencer) endedBy() map[string]int {
	a := &q.admission
	if a.endedBy == nil {
		a.endedBy = make(map[string]int)
		var ending []*fsm.Op
		for i := range a.closing {
			if op := &a.closing[i]; op.Kind != fsm.KindKeep && op.Kind != fsm.KindTick {
				ending = append(ending, op)
			}
		}
		q.eachRemoved(ending, func(g fsm.Grant) { a.endedBy[g.Identity]++ })
	}
	return a.endedBy
}

// withinLeaseQuota reports whether op's lease or delay is allowed for the session's identity. If not, it refuses
// the request.
func (q *sequencer) withinLeaseQuota(s *session, owner uint64, op *fsm.Op) bool {
	longest := q.cfg.Access.Quota(s.identity).Lease
	switch {
	case op.Delay > longest:
		q.refuse(s, owner, wire.CodeBadDelay, fmt.Sprintf("the delay of a release must be at most %s, this client's quota", longest))
	case op.Lease > longest && !q.renewsEarlierLease(op):
		q.refuse(s, owner, wire.CodeBadLease, fmt.Sprintf("the lease must be 1s to %s, this client's quota", longest))
	default:
		return true
	}
	return false
}

// maxPending returns the number of pending operations at which the sequencer stops taking input. One takes up
// to about 1 KiB, and together they stay within a quarter of the budget.
func (c *Config) maxPending() int {
	if c.MemoryBudget == 0 {
		return 2 * c.MaxQueue
	}
	withinBudget := c.MemoryBudget / 4 >> 10
	return min(2*c.MaxQueue, max(withinBudget, 4*c.MaxBatchOps))
}

// maxUnread returns the limit of the replyBudget.
func (c *Config) maxUnread() int64 {
	if c.MemoryBudget == 0 {
		return maxUnreadBytes
	}
	return min(maxUnreadBytes, max(int64(c.MemoryBudget)/2, 8<<20))
}

// limit is a capacity limit, or the grant pause, for which a request is answered Busy.
type limit uint8

const (
	noLimit limit = iota
	limitQueue
	limitWaitersPerKey
	limitWaiters
	limitSession
	limitGrants
	limitHoldersPerKey
	limitValueBytes
	limitWatchers
	limitMemory
	limitQuotaGrants
	limitQuotaBytes
	limitQuotaWaiters
	limitGrantPause
	limitCount
)

// limits has each limit's name, for metrics and logs, and the reason that a client is given.
var limits = [limitCount]struct{ name, reason string }{
	limitQueue:         {"max-queue", "the leader has too many operations waiting for the log (--max-queue)"},
	limitWaitersPerKey: {"max-waiters-per-key", "the key's queue is full (--max-waiters-per-key)"},
	limitWaiters:       {"max-waiters", "the queues of all keys together are full (--max-waiters)"},
	limitSession:       {"max-inflight-per-session", "the connection has too many long waits (--max-inflight-per-session)"},
	limitGrants:        {"max-grants", "the cluster holds as many locks as it may (--max-grants)"},
	limitHoldersPerKey: {"max-holders-per-key", "the key has as many holders as it may (--max-holders-per-key)"},
	limitValueBytes:    {"max-value-bytes", "the values of all locks take as much space as they may (--max-value-bytes)"},
	limitWatchers:      {"max-watchers", "too many watches are waiting (--max-watchers)"},
	limitMemory:        {"memory-budget", "locks, waiters and watches take as much memory as they may (--memory-budget)"},
	limitQuotaGrants:   {"quota-grants", "this client holds as many locks as it may (its quota of grants in --access-file)"},
	limitQuotaBytes:    {"quota-bytes", "this client's locks, waiters and watches take as much memory as they may (its quota of bytes in --access-file)"},
	limitQuotaWaiters:  {"quota-waiters", "this client has as many waiters as it may (its quota of waiters in --access-file)"},
	limitGrantPause:    {name: "no-grants-until"}, // alert rules match this label; busyReason has the reason
}

// busyLogInterval is the shortest time between two log lines about the same limit.
const busyLogInterval = 5 * time.Second

// busyLog rate-limits the log lines about one limit.
type busyLog struct {
	nextAt   time.Duration // monotonic
	unlogged int           // Busy replies since the last line
}

// busyAcquire answers an acquire that would exceed a limit.
func (q *sequencer) busyAcquire(s *session, owner uint64, key string, l limit) {
	q.stats.busy.Add(1)
	q.contention.Add(key, activity.Waiting{Failed: 1}, q.mono)
	q.replyBusy(s, owner, key, l)
}

// replyBusy answers Busy. The frame has no field for a reason, so the limit is named in the metrics, in the log, to a
// gateway, and to a subscriber in a notice before the reply.
func (q *sequencer) replyBusy(s *session, owner uint64, key string, l limit) {
	q.stats.busyBy[l].Add(1)
	if log := &q.busyLogs[l]; q.mono < log.nextAt {
		log.unlogged++
	} else {
		q.log.Warn("answered Busy", "limit", limits[l].name, "from", s.addr, "identity", s.identity, "label", *s.label.Load(),
			"key", key, "unlogged", log.unlogged)
		*log = busyLog{nextAt: q.mono + busyLogInterval}
	}

	if call, ok := s.conn.(*callConn); ok {
		call.busyReason = q.busyReason(l)
	}

	q.sendNotice(s, l)
	q.reply(s, &wire.Reply{Op: wire.OpBusy, Owner: owner}, grantRef{})
}

// sendNotice names a limit to a subscribed session. A notice applies until the next one, so it is sent only if its text
// has changed. The text of a grant pause changes with the time left.
func (q *sequencer) sendNotice(s *session, l limit) {
	if !s.subscribed.Load() || s.closed {
		return
	}
	reason := q.busyReason(l)
	if reason == s.lastNotice {
		return
	}

	notice := wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Owner: wire.StandbyOwner, Text: []byte(reason)}
	if s.out.put(&notice, grantRef{}) {
		s.lastNotice = reason
		s.acquireExtraSlot()
		q.markDirty(s)
	}
}

func (q *sequencer) busyReason(l limit) string {
	if l == limitGrantPause {
		return q.grantPauseReason()
	}
	return limits[l].reason
}

// BusyReplies returns the number of requests that were answered Busy since the process started, by the name
// of the limit.
func (s *Server) BusyReplies() map[string]uint64 {
	counts := make(map[string]uint64)
	for l := noLimit + 1; l < limitCount; l++ {
		counts[limits[l].name] = s.stats.busyBy[l].Load()
	}
	return counts
}
