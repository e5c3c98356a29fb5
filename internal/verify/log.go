package verify

import (
	"fmt"
	"time"
)

// Done is an operation that was executed by an entry of the Raft log.
type Done struct {
	Index uint64 // of the entry
	Kind  Kind   // Acquire, Release or Keep
	Key   string
	Token uint64
	Owner uint64        // of an acquire
	Limit uint32        // of an acquire; 0 means 1
	Slot  uint32        // of an acquire
	Delay time.Duration // of a release
}

// Log checks a history against the complete committed log, given in order. Every acknowledged operation
// must be in the log exactly once, with its limit, slot and delay, and before any operation that was sent
// after the acknowledgement. A rejected acquire must be absent, or its grant released without a delay.
// The log may also contain other clients' operations.
func Log(h *History, log []Done) (found []Violation) {
	report := func(key, format string, args ...any) {
		found = append(found, Violation{"log", key, fmt.Sprintf(format, args...)})
	}
	x := indexLog(log, report)

	var order []placed
	for i := range h.Ops {
		op := &h.Ops[i]
		var d *Done
		switch op.Result {
		case Acquired:
			d = x.granted[op.Token]
			if d == nil {
				break
			}

			wrongOwner := op.Owner != 0 && d.Owner != op.Owner // an HTTP client does not know its owner
			if d.Key != op.Key || wrongOwner {
				report(op.Key, "%v, but entry %d granted that token to owner %d for key %q", op, d.Index, d.Owner, d.Key)
			}
			wrongLimit := max(d.Limit, 1) != op.limit()
			if wrongLimit || d.Slot != op.Slot {
				report(op.Key, "%v, but entry %d has %s and slot %d", op, d.Index, describeLimit(d.Limit), d.Slot)
			}
		case Released:
			d = x.released[op.Token]
			if d != nil && d.Delay != op.Delay {
				report(op.Key, "%v, but entry %d has a delay of %v", op, d.Index, d.Delay)
			}
		case Kept:
			// The renewals of one token cannot be told apart, so only their number is checked.
			x.kept[op.Token]--
			if x.kept[op.Token] < 0 {
				report(op.Key, "%v is not in the log", op)
			}
			continue
		case Timeout, Busy, NotExecuted:
			if granted := x.grantOf(op); granted != nil && !x.releasedWithoutDelay(granted.Token) {
				report(op.Key, "%v, but entry %d granted it", op, granted.Index)
			}
			continue
		default:
			continue
		}

		if d == nil {
			report(op.Key, "%v is not in the log", op)
			continue
		}
		order = append(order, placed{op, d.Index})
	}

	for _, m := range misplaced(order) {
		report(m.later.Key, "entry %d has %v, and entry %d %v", m.later.at, m.later.Op, m.earlier.at, m.earlier.Op)
	}
	return found
}

// logIndex finds the operations of a log by token, and its grants by owner.
type logIndex struct {
	granted, released, byOwner map[uint64]*Done
	kept                       map[uint64]int // the number of renewals
}

// grantOf returns the grant that the log has for an acquire. It returns nil if there is none, or if op is not an
// acquire with a known owner.
func (x logIndex) grantOf(op *Op) *Done {
	if op.Kind != Acquire || op.Owner == 0 {
		return nil
	}
	return x.byOwner[op.Owner]
}

// releasedWithoutDelay reports whether the log has a release of the token that freed its slot at once.
func (x logIndex) releasedWithoutDelay(token uint64) bool {
	release := x.released[token]
	return release != nil && release.Delay <= 0
}

// indexLog indexes a log, and reports the defects that show without a history.
func indexLog(log []Done, report func(key, format string, args ...any)) logIndex {
	x := logIndex{
		granted:  map[uint64]*Done{},
		released: map[uint64]*Done{},
		byOwner:  map[uint64]*Done{},
		kept:     map[uint64]int{},
	}

	lastToken := uint64(0)
	for i := range log {
		switch d := &log[i]; d.Kind {
		case Acquire:
			if d.Token <= lastToken {
				report(d.Key, "entry %d granted token %d after %d", d.Index, d.Token, lastToken)
			}
			if before := x.byOwner[d.Owner]; before != nil {
				report(d.Key, "entries %d and %d granted the same request, of owner %d", before.Index, d.Index, d.Owner)
			}

			lastToken = d.Token
			x.granted[d.Token] = d
			x.byOwner[d.Owner] = d
		case Release:
			if before := x.released[d.Token]; before != nil {
				report(d.Key, "entries %d and %d released token %d", before.Index, d.Index, d.Token)
			}
			x.released[d.Token] = d
		case Keep:
			if before := x.released[d.Token]; before != nil {
				report(d.Key, "entry %d renewed token %d, which entry %d had released", d.Index, d.Token, before.Index)
			}
			x.kept[d.Token]++
		}
	}
	return x
}
