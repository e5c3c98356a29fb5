package frontend

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// expire adds an expiry to the batch for each lease that has run out. A renewal may be in flight: the table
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

	// Skip the grants whose expiry is already pending or in flight.
	due := q.table.Due(q.clock.cluster, limit, func(d fsm.Due) bool { return q.expiryTokens[d.Token] })
	slices.SortFunc(due, func(a, b fsm.Due) int { return cmp.Compare(a.Token, b.Token) }) // the oldest grant first
	for _, d := range due {
		g, _ := q.table.LookupToken(d.Key, d.Token)
		q.expiryTokens[d.Token] = true
		q.addEnding(fsm.Op{Kind: fsm.KindExpire, Key: d.Key, Token: d.Token}, record{expired: &g})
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

// At most expiryLogLines expiries are logged per expiryLogInterval. One more line counts the rest.
const (
	expiryLogLines    = 20
	expiryLogInterval = 10 * time.Second
)

// expiryLog counts the expiries of one interval.
type expiryLog struct {
	until time.Duration // monotonic
	n     int
}

// unlogged returns the number of expiries beyond expiryLogLines. It is negative while lines are left.
func (l *expiryLog) unlogged() int { return l.n - expiryLogLines }

func (q *sequencer) logExpiry(g *fsm.Grant) {
	q.summarizeExpiries()
	if q.expiryLog.n == 0 {
		q.expiryLog.until = q.mono + expiryLogInterval
	}

	q.expiryLog.n++
	if q.expiryLog.unlogged() <= 0 {
		q.log.Info("lease expired", "key", g.Key, "token", g.Token, "lease", g.Lease,
			"from", g.Addr, "identity", g.Identity, "label", g.Label)
	}
}

// summarizeExpiries ends the interval of the expiry log if it is over, or if the term is.
func (q *sequencer) summarizeExpiries() {
	if q.leading && q.mono < q.expiryLog.until {
		return
	}

	if n := q.expiryLog.unlogged(); n > 0 {
		q.log.Info("more leases expired than are logged; holdfast history --ended expired lists them", "unlogged", n)
	}
	q.expiryLog = expiryLog{}
}

// tick proposes a timestamp-only entry if nothing else has been proposed for TickInterval, so that the
// next leader's clock starts close behind this one's.
func (q *sequencer) tick() {
	busy := q.pending() || q.inflight > 0
	if busy || q.mono < q.nextTick() || !q.clockMatters() {
		return
	}
	q.add(fsm.Op{Kind: fsm.KindTick}, record{})
}

// nextTick returns the monotonic time at which an idle leader's next tick is due.
func (q *sequencer) nextTick() time.Duration {
	interval := q.cfg.TickInterval
	if q.clock.awaitsCommit() { // the last entry was rejected, and a long interval would keep the clock stopped
		interval = min(interval, clockInterval)
	}
	return max(q.proposedAt+interval, q.retryAt)
}
