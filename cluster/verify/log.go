package verify

import "fmt"

// Done is an operation that was executed by an entry of the Raft log.
type Done struct {
	Index uint64 // of the entry
	Kind  Kind   // Acquire, Release or Keep
	Key   string
	Token uint64
	Owner uint64 // of an acquire
}

// Log checks a history against the complete committed log, given in order. Every acknowledged operation
// must be in the log exactly once, and before any operation that was sent after the acknowledgement. A
// rejected acquire must be absent, or its grant released. The log may also contain other clients'
// operations.
func Log(h *History, log []Done) (found []Violation) {
	granted, released, kept := map[uint64]*Done{}, map[uint64]*Done{}, map[uint64]int{}
	byOwner := map[uint64]*Done{}
	bad := func(key, format string, args ...any) {
		found = append(found, Violation{"log", key, fmt.Sprintf(format, args...)})
	}
	last := uint64(0)
	for i := range log {
		switch d := &log[i]; d.Kind {
		case Acquire:
			if d.Token <= last {
				bad(d.Key, "entry %d granted token %d after %d", d.Index, d.Token, last)
			}
			if before := byOwner[d.Owner]; before != nil {
				bad(d.Key, "entries %d and %d granted the same request, of owner %d", before.Index, d.Index, d.Owner)
			}
			last, granted[d.Token], byOwner[d.Owner] = d.Token, d, d
		case Release:
			if before := released[d.Token]; before != nil {
				bad(d.Key, "entries %d and %d released token %d", before.Index, d.Index, d.Token)
			}
			released[d.Token] = d
		case Keep:
			kept[d.Token]++
		}
	}
	var order []placed
	for i := range h.Ops {
		op := &h.Ops[i]
		var d *Done
		switch op.Result {
		case Acquired:
			if d = granted[op.Token]; d != nil && (d.Key != op.Key || d.Owner != op.Owner && op.Owner != 0) {
				bad(op.Key, "%v, but entry %d granted that token to owner %d for key %q", op, d.Index, d.Owner, d.Key)
			}
		case Released:
			d = released[op.Token]
		case Kept:
			if kept[op.Token]--; kept[op.Token] < 0 {
				bad(op.Key, "%v is not in the log", op)
			}
			continue
		case Timeout, Busy, NotExecuted:
			if d = byOwner[op.Owner]; op.Kind == Acquire && op.Owner != 0 && d != nil && released[d.Token] == nil {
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
