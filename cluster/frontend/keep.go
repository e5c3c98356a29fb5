package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// The table gives a grant the lease that a keep names, also a shorter one. But who has no answer yet still
// believes in the old end. So the length is decided when the keep is proposed, from the table and the keeps
// that are in the log already, and from nothing that is predicted: a prediction may be wrong.

// keepEnd is what a keep in flight makes of its grant.
type keepEnd struct {
	deadline time.Duration // cluster time
	entry    uint64        // entry.number
}

// keepLease returns the length that a keep gets in the entry being sealed: what was asked for, or
// more where the lease would otherwise end earlier than without it.
func (q *sequencer) keepLease(op *fsm.Op) time.Duration {
	if op.Token > q.table.LastToken() { // before the lookup: entries are applied meanwhile
		return fsm.MaxLease // guessed; it may be that of any grant on its way
	}
	g, ok := q.table.Lookup(op.Key)
	if !ok || g.Token != op.Token || !g.BelongsTo(op.Identity) {
		return op.Lease // it will change nothing
	}
	rest := max(g.Deadline, q.keeping[op.Token].deadline) - q.clock.cluster
	lease := max(op.Lease, (rest + time.Second - 1).Truncate(time.Second))
	lease = min(lease, fsm.MaxLease) // the table may be ahead, with a successor's entries
	q.keeping[op.Token] = keepEnd{q.clock.cluster + lease, q.proposed}
	return lease
}

// forgetKeeps leaves those of a settled entry to the table. Where it was turned away while earlier ones
// are in flight, nothing is proposed until they have settled too (sequencer.missing).
func (q *sequencer) forgetKeeps(e *entry) {
	for i := range e.recs {
		if r := &e.recs[i]; r.kind == fsm.KindKeep && q.keeping[r.token].entry == e.number {
			delete(q.keeping, r.token)
		}
	}
}
