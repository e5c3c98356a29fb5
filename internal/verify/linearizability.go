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

// The sequential model of one key is a set of holders. An acquire adds one if its token is the next in
// order, no holder has its slot, and the holders then number at most the smallest limit among them. A
// delayed release disables a holder's token and leaves it in the set.
//
// A model step has no notion of time, so the end of a lease or of a delayed release is an operation of its
// own. It may take effect from earliestEnd on, never before, and has taken effect when the grant's
// successor returns. That bounds the search: about one such operation per slot is pending at any time.
// An unanswered release and the expiry are merged into one operation that starts at the earlier of the
// two, because no client can tell which of them ended the grant. If that release has a delay, it also
// becomes an operation that only disables the token.
//
// Unanswered acquires are omitted. If one was granted, no client knows its token, and the grant may have
// ended at any time (a server releases a grant that it cannot deliver), so including it never changes
// the verdict. Such a grant occupies a slot, so the model cannot require the lowest free slot, only one
// below the limit. Timeouts and refusals are omitted too, because they are always legal. Late and
// Answered check that clients do not wait too long.

// Kinds of the model's operations that no client observes.
const (
	ends     Kind = "end of"
	disables Kind = "unanswered delayed release of"
)

// holder is a grant in the model.
type holder struct {
	rank             int // of the token among the key's tokens, from 1; 0 for a token that was never granted
	slot, maxHolders uint32
	released         bool // with a delay
}

func (h holder) limit() uint32 { return h.maxHolders }

// input is an operation's request. Its output is a Result.
type input struct {
	kind    Kind
	holder       // the slot and the limit are set for an acquire only
	delayed bool // of a release
}

// state is immutable, because the search returns to earlier states.
type state struct {
	holders []holder // in rank order
	last    int      // the highest rank so far
}

func (s state) without(at int) state {
	return state{slices.Concat(s.holders[:at], s.holders[at+1:]), s.last}
}

func (s state) disable(at int) state {
	s.holders = slices.Clone(s.holders)
	s.holders[at].released = true
	return s
}

// step is the model's transition function. It reports whether the operation with this input and output is legal in
// state s, and returns the next state.
func step(s, in, out any) (bool, any) {
	st := s.(state)
	i := in.(input)

	if i.kind == Acquire {
		nextInOrder := i.rank == st.last+1
		sameSlot := func(h holder) bool { return h.slot == i.slot }
		if !nextInOrder || i.slot >= i.maxHolders || slices.ContainsFunc(st.holders, sameSlot) {
			return false, s
		}

		// Clip makes append copy the holders, which earlier states share.
		next := state{append(slices.Clip(st.holders), i.holder), i.rank}
		return fit(next.holders), next
	}

	at := slices.IndexFunc(st.holders, func(h holder) bool { return h.rank == i.rank })
	held := at >= 0 && !st.holders[at].released
	switch {
	case i.kind == ends && at >= 0:
		return true, st.without(at)
	case i.kind == disables && held:
		return true, st.disable(at)
	case i.kind == ends || i.kind == disables:
		return i.rank <= st.last, s // it cannot precede the grant
	case out.(Result) == NotHeld:
		return !held, s
	case !held: // only a holder can renew or release
		return false, s
	case i.kind == Keep:
		return true, s
	case i.delayed:
		return true, st.disable(at)
	default:
		return true, st.without(at)
	}
}

func model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: step,
		Equal: func(a, b any) bool {
			return a.(state).last == b.(state).last && slices.Equal(a.(state).holders, b.(state).holders)
		},
		DescribeOperation: func(in, out any) string { return in.(input).describe(out.(Result)) },
		DescribeState:     func(s any) string { return s.(state).String() },
	}
}

func (i input) describe(res Result) string {
	switch {
	case i.kind == ends || i.kind == disables:
		return fmt.Sprintf("%s #%d", i.kind, i.rank)
	case i.delayed:
		return fmt.Sprintf("delayed release #%d: %v", i.rank, res)
	}
	return fmt.Sprintf("%s %v: %v", i.kind, i.holder, res)
}

func (h holder) String() string {
	s := fmt.Sprint("#", h.rank)
	if h.maxHolders > 1 || h.slot > 0 {
		s += fmt.Sprintf(" (%s, slot %d)", describeLimit(h.maxHolders), h.slot)
	}
	if h.released {
		s += " (released)"
	}
	return s
}

func (s state) String() string {
	if len(s.holders) == 0 {
		return fmt.Sprintf("free, last was #%d", s.last)
	}

	var names []string
	for _, h := range s.holders {
		names = append(names, h.String())
	}
	return "held by " + strings.Join(names, ", ")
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

			in := input{kind: op.Kind, holder: holder{rank: rank[op.Token]}, delayed: op.Delay > 0}
			if op.Kind == Acquire {
				in.slot = op.Slot
				in.maxHolders = op.limit()
			}
			all = append(all, porcupine.Operation{
				ClientId: rows[op.Client], Call: int64(op.Call), Return: int64(op.Return), Input: in, Output: op.Result,
			})
		}
	}

	for i, g := range gs {
		unobserved := func(kind Kind, from time.Duration) {
			from, to := g.window(from)
			// ClientId only selects a row of the visualization. These operations share 8 rows below the clients.
			all = append(all, porcupine.Operation{
				ClientId: len(rows) + i%8, Call: int64(from), Return: int64(to),
				Input: input{kind: kind, holder: holder{rank: i + 1}}, Output: Unknown,
			})
		}

		if g.earliestEnd != forever {
			unobserved(ends, g.earliestEnd)
		}
		mayBeReleased := g.released == nil && len(g.unanswered) > 0
		if mayBeReleased && g.unanswered[0].Delay > 0 {
			unobserved(disables, g.unanswered[0].Call)
		}
	}
	return all
}

// window returns the interval in which the grant's token can have stopped working unobserved, at earliest
// or later. It starts after every successful renewal, which saves the search from backtracking over them.
func (g *grant) window(earliest time.Duration) (from, to time.Duration) {
	from = earliest
	for _, k := range g.keeps {
		if k.Result == Kept {
			from = max(from, k.Call)
		}
	}

	if g.successor == nil {
		return from, forever
	}
	return from, max(g.successor.Return, from)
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
