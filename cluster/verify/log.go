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
	bad := func(key, format string, args ...any) {
		found = append(found, Violation{"log", key, fmt.Sprintf(format, args...)})
	}
	x := indexLog(log, bad)
	var order []placed
	for i := range h.Ops {
		op := &h.Ops[i]
		var d *Done
		switch op.Result {
		case Acquired:
			if d = x.granted[op.Token]; d != nil && (d.Key != op.Key || d.Owner != op.Owner && op.Owner != 0) {
				bad(op.Key, "%v, but entry %d granted that token to owner %d for key %q", op, d.Index, d.Owner, d.Key)
			}
			if d != nil && (max(d.Limit, 1) != op.limit() || d.Slot != op.Slot) {
				bad(op.Key, "%v, but entry %d has %s and slot %d", op, d.Index, describeLimit(d.Limit), d.Slot)
			}
		case Released:
			if d = x.released[op.Token]; d != nil && d.Delay != op.Delay {
				bad(op.Key, "%v, but entry %d has a delay of %v", op, d.Index, d.Delay)
			}
		case Kept:
			if x.kept[op.Token]--; x.kept[op.Token] < 0 {
				bad(op.Key, "%v is not in the log", op)
			}
			continue
		case Timeout, Busy, NotExecuted:
			if d = x.byOwner[op.Owner]; op.Kind == Acquire && op.Owner != 0 && d != nil && (x.released[d.Token] == nil || x.released[d.Token].Delay > 0) {
				bad(op.Key, "%v, but entry %d granted it", op, d.Index)
			}
			continue
		default:
			continue
		}
		if d == nil {
			bad(op.Key, "%v is not in the log", op)
			continue
		}
		order = append(order, placed{op, d.Index})
	}
	for _, m := range misplaced(order) {
		bad(m.later.Key, "entry %d has %v, and entry %d %v", m.later.at, m.later.Op, m.earlier.at, m.earlier.Op)
	}
	return found
}

// logIndex finds the operations of a log by token, and its grants by owner.
type logIndex struct {
	granted, released, byOwner map[uint64]*Done
	kept                       map[uint64]int // the number of renewals
}

// indexLog indexes a log, and reports the defects that show without a history.
func indexLog(log []Done, bad func(key, format string, args ...any)) logIndex {
	x := logIndex{granted: map[uint64]*Done{}, released: map[uint64]*Done{}, byOwner: map[uint64]*Done{}, kept: map[uint64]int{}}
	last := uint64(0)
	for i := range log {
		switch d := &log[i]; d.Kind {
		case Acquire:
			if d.Token <= last {
				bad(d.Key, "entry %d granted token %d after %d", d.Index, d.Token, last)
			}
			if before := x.byOwner[d.Owner]; before != nil {
				bad(d.Key, "entries %d and %d granted the same request, of owner %d", before.Index, d.Index, d.Owner)
			}
			last, x.granted[d.Token], x.byOwner[d.Owner] = d.Token, d, d
		case Release:
			if before := x.released[d.Token]; before != nil {
				bad(d.Key, "entries %d and %d released token %d", before.Index, d.Index, d.Token)
			}
			x.released[d.Token] = d
		case Keep:
			if before := x.released[d.Token]; before != nil {
				bad(d.Key, "entry %d renewed token %d, which entry %d had released", d.Index, d.Token, before.Index)
			}
			x.kept[d.Token]++
		}
	}
	return x
}
