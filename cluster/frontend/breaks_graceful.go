package frontend

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// A graceful break is a delayed release whose delay is the rest of the lease. The table then refuses renewals and
// further releases, so neither a repetition nor a later leader can move the deadline.

// BreakGracefully is like BreakAll, but each grant keeps its slot until its lease ends, and cannot be renewed or
// released meanwhile. It reads only the grants' keys and tokens. A grant that is in a delayed release already counts as
// broken, and keeps its deadline. last is the broken grant that ends last, as it is afterwards.
func (s *Server) BreakGracefully(
	ctx context.Context, grants iter.Seq[fsm.Grant], by string,
) (broken int, last fsm.Grant, err error) {
	return s.breakInBatches(ctx, grants, by, (*sequencer).addGracefulBreak)
}

// addGracefulBreak adds a graceful break to a batch.
func (q *sequencer) addGracefulBreak(b *breaks, ref grantRef, by string) {
	before, _ := q.table.LookupToken(ref.key, ref.token)
	notify := func(err error) {
		if q.breakSuccessor((*sequencer).addGracefulBreak, b, ref, by, err) {
			return
		}

		g, found := q.table.LookupToken(ref.key, ref.token)
		if !found { // a later entry may have ended it already
			g = before
		} else if g.Released && errors.Is(err, ErrNotHeld) {
			err = nil // it was in a delayed release already, which counts as broken
		}
		b.resolve(g, err)
	}

	// setBreakDelay raises the delay. It is never 0, which would free the key at once.
	op := fsm.Op{Kind: fsm.KindRelease, Key: ref.key, Token: ref.token, Delay: time.Millisecond}
	q.addEnding(op, record{notify: notify, brokenBy: by, graceful: true})
}

// setBreakDelay sets the delay of a graceful break in the entry being proposed. Only now are all renewals known that
// precede it in the log. Their holder will rely on them, although the table may not show them yet. A minimum hold
// is such a renewal too.
func (q *sequencer) setBreakDelay(op *fsm.Op) {
	g, ok := q.table.LookupToken(op.Key, op.Token)
	if !ok {
		op.Token = voidToken // a guessed token must not match a grant in flight, whose deadline is unknown
		return
	}

	remaining := max(g.Deadline, q.renewals[op.Token].deadline) - q.clock.cluster
	roundedUp := (remaining + time.Millisecond - 1).Truncate(time.Millisecond)
	// The table may already hold a later leader's entries. This entry then has no effect, but must be valid.
	op.Delay = min(max(roundedUp, op.Delay), fsm.MaxExtendedLease)
}
