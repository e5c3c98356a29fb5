package frontend

import "github.com/holdfast-lock/holdfast/fsm"

// auditNoteKind is the kind of the record of an audit note. The note is encoded as an expiry, but it ends no grant and
// no request waits for it, so the sequencer resolves it like a tick.
const auditNoteKind = fsm.KindTick

// appendPending appends the first n pending operations and their records to those of an entry. An audit note precedes
// each run of breaks, with their author, each release that has a result, and each release from addJobNote.
func (q *sequencer) appendPending(ops []fsm.Op, recs []record, n int) ([]fsm.Op, []record) {
	for from, to := 0, 0; from < n; from = to {
		first := &q.recs[from]
		to++
		for to < n && q.recs[to].brokenBy == first.brokenBy && q.recs[to].result == 0 && q.recs[to].note == nil {
			to++
		}

		switch {
		case first.brokenBy != "":
			ops = append(ops, fsm.BreakNote(first.brokenBy, to-from))
			recs = append(recs, record{kind: auditNoteKind})
		case first.note != nil:
			ops = append(ops, *first.note)
			recs = append(recs, record{kind: auditNoteKind})
		case first.result != 0:
			ops = append(ops, fsm.ResultNote(first.result))
			recs = append(recs, record{kind: auditNoteKind})
		}
		ops = append(ops, q.ops[from:to]...)
		recs = append(recs, q.recs[from:to]...)
	}
	return ops, recs
}

// addJobNote adds a note about a job to the batch. A release without a token follows it, which only carries the key and
// the caller's identity.
func (q *sequencer) addJobNote(note fsm.Op, key string, r record) {
	op := fsm.Op{Kind: fsm.KindRelease, Key: key, Token: voidToken}
	if r.sess != nil {
		op.Identity = r.sess.identity
	}
	r.note = &note
	q.addEnding(op, r)
}
