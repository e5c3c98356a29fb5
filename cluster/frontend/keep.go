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

// sealKeep gives a keep its length in the entry being sealed: what was asked for, or more where the
// lease would otherwise end earlier than without it.
func (q *sequencer) sealKeep(op *fsm.Op) {
	if op.Token > q.table.LastToken() { // before the lookup: entries are applied meanwhile
		op.Token = 0 // guessed: it has come before that grant, and must not find it
		return
	}
	g, ok := q.table.Lookup(op.Key)
	if !ok || g.Token != op.Token || !g.BelongsTo(op.Identity) {
		return // it will change nothing
	}
	rest := max(g.Deadline, q.keeping[op.Token].deadline) - q.clock.cluster
	lease := max(op.Lease, (rest + time.Second - 1).Truncate(time.Second))
	op.Lease = min(lease, fsm.MaxLease) // the table may be ahead, with a successor's entries
	q.keeping[op.Token] = keepEnd{q.clock.cluster + op.Lease, q.proposed}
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
