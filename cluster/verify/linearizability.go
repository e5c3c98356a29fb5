package verify

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The sequential model of one key: at most one grant at a time, with tokens increasing in grant order.
//
// A model step has no notion of time, so lease expiry is an operation of its own. It may take effect
// from earliestEnd on, never before, and has taken effect when the next grant returns. An unanswered
// release and the expiry are merged into one operation that starts at the earlier of the two, because no
// client can tell which of them ended the grant.
//
// Unanswered acquires are omitted. If one was granted, no client knows its token, and the grant may have
// ended at any time (a server releases a grant that it cannot deliver), so including it never changes
// the verdict. Timeouts and refusals are omitted too, because they are always legal. Late and Answered
// check that clients do not wait too long.

// input is an operation's request. Its output is a Result.
type input struct {
	kind Kind // "" is the end of a grant
	rank int  // of the token among the key's tokens, from 1; 0 for a token that was never granted
}

// state is the rank of the current holder (0 for none) and the highest rank so far.
type state struct{ holder, last int }

func step(s, in, out any) (bool, any) {
	st, i := s.(state), in.(input)
	held := st.holder == i.rank && i.rank != 0
	switch {
	case i.kind == Acquire:
		return st.holder == 0 && i.rank == st.last+1, state{i.rank, i.rank}
	case i.kind == "":
		if held {
			st.holder = 0
		}
		return true, st
	case out.(Result) == NotHeld:
		return !held, st
	case i.kind == Release:
		return held, state{0, st.last}
	default: // kept
		return held, st
	}
}

func model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: step,
		DescribeOperation: func(in, out any) string {
			i := in.(input)
			if i.kind == "" {
				return fmt.Sprintf("lease of #%d ends", i.rank)
			}
			return fmt.Sprintf("%s #%d: %v", i.kind, i.rank, out)
		},
		DescribeState: func(s any) string {
			st := s.(state)
			if st.holder == 0 {
				return fmt.Sprintf("free, last was #%d", st.last)
			}
			return fmt.Sprintf("held by #%d", st.holder)
		},
	}
}

// operations converts the recorded operations on one key to model operations.
func operations(ops []*Op) (all []porcupine.Operation) {
	gs := grants(ops)
	rank := map[uint64]int{}
	for i, g := range gs {
		rank[g.Token] = i + 1
	}
	rows := map[int]int{} // dense client numbers, so that the visualization has no empty rows
	for _, op := range ops {
		if op.Kind != Acquire && op.Kind != Release && op.Kind != Keep {
			continue
		}
		switch op.Result {
		case Acquired, Released, Kept, NotHeld:
			if _, ok := rows[op.Client]; !ok {
				rows[op.Client] = len(rows)
			}
			all = append(all, porcupine.Operation{
				ClientId: rows[op.Client], Call: int64(op.Call), Return: int64(op.Return),
				Input: input{op.Kind, rank[op.Token]}, Output: op.Result,
			})
		}
	}
	for i, g := range gs {
		if g.earliestEnd == forever {
			continue
		}
		end := forever
		if i+1 < len(gs) {
			end = max(gs[i+1].Return, g.earliestEnd)
		}
		all = append(all, porcupine.Operation{
			ClientId: len(rows) + i%8, Call: int64(g.earliestEnd), Return: int64(end), Input: input{"", i + 1}, Output: Unknown,
		})
	}
	return all
}

const undecided = "undecided after"

// Undecided reports whether v stands for a check that ran out of time, and so proves nothing.
func (v Violation) Undecided() bool {
	return v.Check == "linear" && strings.Contains(v.Text, undecided)
}

// Linear checks that the operations on each key are linearizable. It searches for at most limit per key,
// and reports an undecided key as a violation.
func Linear(h *History, limit time.Duration) (found []Violation) {
	keys := h.byKey()
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		ops := operations(keys[key])
		switch res := porcupine.CheckOperationsTimeout(model(), ops, limit); res {
		case porcupine.Ok:
		case porcupine.Unknown:
			found = append(found, Violation{"linear", key, fmt.Sprintf("linearizability of %d operations %s %v", len(ops), undecided, limit)})
		default:
			found = append(found, Violation{"linear", key, fmt.Sprintf("its %d operations are not linearizable", len(ops))})
		}
	}
	return found
}

// Visualize writes an HTML page that shows the operations on one key and their longest linearizable
// prefixes.
func Visualize(h *History, key string, limit time.Duration, w io.Writer) error {
	m := model()
	_, info := porcupine.CheckOperationsVerbose(m, operations(h.byKey()[key]), limit)
	return porcupine.Visualize(m, info, w)
}
