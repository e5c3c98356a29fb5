package frontend

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/holdfast-lock/holdfast/fsm"
)

var (
	// ErrNotLeading means that this node is not the leader and the operation had no effect.
	ErrNotLeading = errors.New("node is not the leader")
	// ErrNotHeld means that the token is not an active grant of the key.
	ErrNotHeld = errors.New("token is not an active grant of the key")
)

// Break forcibly ends exactly one grant, even after a delayed release, and returns it. As with a client's
// release, the next waiter is granted in the same log entry. An error other than ErrNotLeading and ErrNotHeld
// means that it is unknown whether the grant was released. by names the operator in the history.
func (s *Server) Break(ctx context.Context, key string, token uint64, by string) (fsm.Grant, error) {
	if !mayNameGrant(key, token) {
		return fsm.Grant{}, ErrNotHeld
	}

	b := s.startBreaks([]grantRef{{key, token}}, by, (*sequencer).addBreak)
	n, err := s.awaitBreaks(ctx, b)
	switch {
	case err != nil:
		return fsm.Grant{}, err
	case n == 0:
		return fsm.Grant{}, ErrNotHeld
	}
	return b.last, nil
}

// mayNameGrant reports whether a grant could have this key and token. An operation with an invalid key would keep its
// whole entry from being encoded.
func mayNameGrant(key string, token uint64) bool {
	return key != "" && len(key) <= fsm.MaxKeyLen && token != voidToken
}

// BreakAll is Break for many grants, and returns how many it ended. It skips those that have ended already. At
// most one entry's worth of breaks is ahead of any client's request. After an error, some of the grants that are
// not counted may have ended too.
func (s *Server) BreakAll(ctx context.Context, grants iter.Seq[fsm.Grant], by string) (broken int, err error) {
	broken, _, err = s.breakInBatches(ctx, grants, by, (*sequencer).addBreak)
	return broken, err
}

// breakFunc adds one kind of break to a batch.
type breakFunc func(q *sequencer, b *breaks, ref grantRef, by string)

// breakInBatches returns the number of grants that it broke, and the one with the latest deadline.
func (s *Server) breakInBatches(
	ctx context.Context, grants iter.Seq[fsm.Grant], by string, add breakFunc,
) (broken int, last fsm.Grant, err error) {
	// pipeline starts a batch, if refs has any grants, and then waits for the previous one. One batch is thus pending
	// while another is in flight.
	var running *breaks
	pipeline := func(refs []grantRef) {
		previous := running
		running = nil
		if len(refs) > 0 {
			running = s.startBreaks(refs, by, add)
		}

		if previous != nil {
			n, failed := s.awaitBreaks(ctx, previous)
			if n > 0 && previous.last.Deadline >= last.Deadline {
				last = previous.last
			}
			broken += n
			if err == nil {
				err = failed
			}
		}
	}

	var refs []grantRef
	size := 0
	for g := range grants {
		if !mayNameGrant(g.Key, g.Token) {
			continue
		}
		refs = append(refs, grantRef{strings.Clone(g.Key), g.Token}) // the key would retain its whole shard
		size += encodedSize(&fsm.Op{Key: g.Key})

		// Leave a quarter of each entry to the clients.
		if len(refs) >= s.cfg.MaxBatchOps*3/4 || size >= maxEntryBytes*3/4 {
			pipeline(refs)
			refs = nil
			size = 0
			if err != nil {
				break
			}
		}
	}

	pipeline(refs)
	pipeline(nil) // waits for the last batch
	return broken, last, err
}

// breaks is a batch of breaks. The sequencer owns it until done is closed.
type breaks struct {
	last       fsm.Grant // the broken grant with the latest deadline
	unresolved int
	broken     int
	err        error
	done       chan struct{}
}

// resolve records the result of the break of g.
func (b *breaks) resolve(g fsm.Grant, err error) {
	switch {
	case err == nil:
		b.broken++
		if g.Deadline >= b.last.Deadline {
			b.last = g
		}
	case errors.Is(err, ErrNotHeld): // the grant had ended already, which is no failure of the batch
	case errors.Is(b.err, fsm.ErrUnknown): // no later error may claim that the batch had no effect
	default:
		b.err = err
	}

	b.unresolved--
	if b.unresolved == 0 {
		close(b.done)
	}
}

// startBreaks submits a batch to the sequencer. On a follower, or if the server has stopped, the batch is done at once
// with ErrNotLeading.
func (s *Server) startBreaks(refs []grantRef, by string, add breakFunc) *breaks {
	b := &breaks{err: ErrNotLeading, done: make(chan struct{})}
	started := false
	s.do(func() {
		started = s.q.leading
		if started {
			b.err = nil
			b.unresolved = len(refs)
			for _, ref := range refs {
				add(s.q, b, ref, by)
			}
		}
	})

	if !started {
		close(b.done)
	}
	return b
}

// addBreak adds an immediate break to a batch.
func (q *sequencer) addBreak(b *breaks, ref grantRef, by string) {
	var g fsm.Grant
	g = q.breakGrant(ref.key, ref.token, by, func(err error) {
		if q.breakSuccessor((*sequencer).addBreak, b, ref, by, err) {
			return
		}

		// The break was proposed as a release, which fails if a delayed release was applied first. It is then repeated,
		// and breakGrant makes it a KindBreak.
		if errors.Is(err, ErrNotHeld) && q.leading && !g.Released {
			if latest, _ := q.table.LookupToken(ref.key, ref.token); latest.Released {
				q.addBreak(b, ref, by)
				return
			}
		}
		b.resolve(g, err)
	})
}

// awaitBreaks waits for a batch and returns the number of grants that it broke.
func (s *Server) awaitBreaks(ctx context.Context, b *breaks) (broken int, err error) {
	select {
	case <-b.done:
	case <-s.stop:
	case <-ctx.Done():
	}

	// Prefer the result, even if the server has stopped or ctx has ended too.
	select {
	case <-b.done:
		return b.broken, b.err
	default:
		return 0, fmt.Errorf("%w: the node stopped or timed out", fsm.ErrUnknown)
	}
}

// breakGrant ends a grant for an operator and returns it as the table has it now.
func (q *sequencer) breakGrant(key string, token uint64, by string, notify func(error)) fsm.Grant {
	g, _ := q.table.LookupToken(key, token)
	op := fsm.Op{Kind: fsm.KindRelease, Key: key, Token: token}
	// Only KindBreak ends a delayed release. Any other grant gets a plain release, which is not an extended operation.
	if g.Released {
		op.Kind = fsm.KindBreak
	}
	q.addEnding(op, record{notify: notify, brokenBy: by})
	return g
}
