package frontend

import "github.com/holdfast-lock/holdfast/fsm"

// auditNoteKind is the kind of the record of an audit note. The note is encoded as an expiry, but it ends no grant and
// no request waits for it, so the sequencer resolves it like a tick.
const auditNoteKind = fsm.KindTick

// appendPending appends the first n pending operations and their records to those of an entry. An audit note precedes
// each run of breaks, with their author, each release that has a result, and each report that a run could not start.
func (q *sequencer) appendPending(ops []fsm.Op, recs []record, n int) ([]fsm.Op, []record) {
	for from, to := 0, 0; from < n; from = to {
		first := &q.recs[from]
		to++
		for to < n && q.recs[to].brokenBy == first.brokenBy && q.recs[to].result == 0 && !q.recs[to].notStarted {
			to++
		}

		switch {
		case first.brokenBy != "":
			ops = append(ops, fsm.BreakNote(first.brokenBy, to-from))
			recs = append(recs, record{kind: auditNoteKind})
		case first.notStarted:
			ops = append(ops, fsm.NotStartedNote(first.sess.addr, *first.sess.label.Load()))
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
