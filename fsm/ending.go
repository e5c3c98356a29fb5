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
}

// OnEnd makes Apply call f for each grant that ends. It must be called before the first Apply. f runs under the
// table's lock, so it must not call the table's methods. The Ending, its Key and its By are valid only during the call.
func (t *Table) OnEnd(f func(*Ending)) { t.endings.observer = f }

// endings is the state behind OnEnd. It is not replicated, and only the goroutine that calls Apply uses it.
type endings struct {
	observer func(*Ending)
	scratch  Ending
	author   string // of the latest note of this entry
	noted    int    // operations that the note still covers, including the current one
}

// next must be called before each operation of an entry, and with nil after the last.
func (e *endings) next(op *Op) {
	e.noted = max(e.noted-1, 0)
	if op == nil {
		*e = endings{observer: e.observer} // the strings alias the entry
	} else if author, n := op.Breaks(); n > 0 {
		e.author = author
		e.noted = n + 1
	}
}

// released reports the effect of a release or break.
func (e *endings) released(g *grantRecord, op *Op, code OutcomeCode) {
	if e.observer == nil {
		return
	}
	e.scratch = Ending{Grant: g.grant(), Code: code, Delay: op.Delay, Broken: e.noted > 0 || op.Kind == KindBreak}
	if e.noted > 0 {
		e.scratch.By = e.author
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
