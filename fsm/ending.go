package fsm

import "time"

// Ending reports that a grant was released, with or without a delay, or was broken or has expired.
type Ending struct {
	Grant               // as it was before
	Code  OutcomeCode   // Released, Delayed or Expired; the grant stays in the table only if it is Delayed
	Delay time.Duration // Delayed
	// Broken is set if an operator ended the grant. By is the author in the note, if there is one; see BreakNote.
	Broken bool
	By     string
	Result uint32 // of the holder's job, or 0 if the release has reported none; see ResultNote
}

// OnEnd makes Apply call f for each grant that ends. It must be called before the first Apply. f runs under the
// table's lock, so it must not call the table's methods. The Ending, its Key and its By are valid only during the call.
func (t *Table) OnEnd(f func(*Ending)) { t.endings.observer = f }

// OnValue is like [Table.OnEnd] for each new grant that has a value. A grant from a backup is not new. The Grant's Key
// is valid only during the call.
func (t *Table) OnValue(f func(Grant)) { t.onValue = f }

// endings is the state behind OnEnd. It is not replicated, and only the goroutine that calls Apply uses it.
type endings struct {
	observer   func(*Ending)
	scratch    Ending // passed to the observer, so that an Ending needs no allocation
	noteAuthor string // of the latest audit note of this entry
	noteCovers int    // operations that the note still covers, including the current one
	result     uint32 // for the current operation, from the note before it
	nextResult uint32 // if the current operation is such a note
}

// beginOp must be called before each operation of an entry. It tracks which operations an audit note covers.
func (e *endings) beginOp(op *Op) {
	e.result = e.nextResult
	e.nextResult = op.result()

	e.noteCovers = max(e.noteCovers-1, 0)
	if author, breaks := op.Breaks(); breaks > 0 {
		e.noteAuthor = author
		e.noteCovers = breaks + 1 // the current operation is the note itself
	}
}

// reset must be called after the last operation of an entry. A note does not cover the next entry, and the strings
// must not be retained, because they alias this one.
func (e *endings) reset() { *e = endings{observer: e.observer} }

// released reports the effect of a release or break.
func (e *endings) released(g *grantRecord, op *Op, code OutcomeCode) {
	if e.observer == nil {
		return
	}

	noted := e.noteCovers > 0
	e.scratch = Ending{Grant: g.grant(), Code: code, Delay: op.Delay, Broken: noted || op.Kind == KindBreak, Result: e.result}
	if noted {
		e.scratch.By = e.noteAuthor
	}
	e.observer(&e.scratch)
}

// expired reports that a grant was removed or replaced after its deadline.
func (e *endings) expired(g *grantRecord) {
	if e.observer != nil {
		e.scratch = Ending{Grant: g.grant(), Code: Expired}
		e.observer(&e.scratch)
	}
}
