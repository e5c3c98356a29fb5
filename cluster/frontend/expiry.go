package frontend

import (
	"cmp"
	"slices"

	"github.com/holdfast-lock/holdfast/fsm"
)

// expire adds an expiry to the batch for each lease that has run out, followed by the grant to the next
// waiter. It skips keys with an operation in flight until that is resolved, because the operation may be
// a renewal. An unpredicted key is not skipped: its other holders may keep it busy forever, and the table
// ignores the expiry of a grant that was renewed.
func (q *sequencer) expire() {
	if q.mono < q.retryAt {
		return
	}
	if deadline, some := q.table.NextDeadline(); !some || deadline > q.clock.cluster {
		return
	}
	// Expiries have their own limit, so that overload from other operations cannot starve them.
	limit := q.cfg.MaxBatchOps*q.cfg.MaxEntriesInflight - q.expiring
	if limit <= 0 {
		return
	}
	due := q.table.DueGrants(q.clock.cluster, limit, func(d fsm.Due) bool {
		k := q.keys[d.Key]
		return k != nil && k.inflight > 0 && k.holder != unpredicted || q.expiryTokens[d.Token]
	})
	slices.SortFunc(due, func(a, b fsm.Due) int { return cmp.Compare(a.Token, b.Token) }) // the oldest grant first
	for _, d := range due {
		k := q.stateFor(d.Key)
		g, _ := q.table.LookupToken(d.Key, d.Token)
		q.expiryTokens[d.Token] = true
		q.add(fsm.Op{Kind: fsm.KindExpire, Key: d.Key, Token: d.Token}, record{key: k, token: d.Token, expired: &g})
		q.freed(k)
	}
}

// forgetExpiries allows the grants that a resolved entry tried to expire to be expired again.
func (q *sequencer) forgetExpiries(e *entry) {
	for i := 0; i < len(e.recs) && len(q.expiryTokens) > 0; i++ {
		if r := &e.recs[i]; r.kind == fsm.KindExpire {
			delete(q.expiryTokens, r.token)
		}
	}
}

// tick proposes a timestamp-only entry if nothing else has been proposed for TickInterval, so that the
// next leader's clock starts close behind this one's.
func (q *sequencer) tick() {
	if len(q.ops) > 0 || q.inflight > 0 || q.mono < max(q.stamped+q.cfg.TickInterval, q.retryAt) || q.table.Len() == 0 {
		return
	}
	q.add(fsm.Op{Kind: fsm.KindTick}, record{})
}
