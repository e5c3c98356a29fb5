package frontend

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// storedPause is a leader's view of the table's pause. Within a term, only its own operations replace that pause.
type storedPause struct {
	end        time.Duration // cluster time; the latest of the table's deadline and those of the unresolved operations
	unresolved int
}

func (p *storedPause) left(now time.Duration) time.Duration { return max(p.end-now, 0) }

// Pause replaces the table's pause with one that lasts for d, in whole milliseconds. 0 ends it. No grant follows the
// new pause in the log. An error that wraps fsm.ErrUnknown means that the pause may have been replaced.
func (s *Server) Pause(ctx context.Context, d time.Duration) error {
	// An invalid operation would keep its whole entry from being encoded.
	if _, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindPause, Delay: d}}}); err != nil {
		return fmt.Errorf("pause for %v: want whole milliseconds up to %v", d, fsm.MaxPause)
	}

	return s.commit(ctx, func(notify func(error)) { s.q.addPause(d, notify) })
}

// addPause adds a pause operation to the batch. A longer pause takes effect at once, and a shorter one when it is applied.
func (q *sequencer) addPause(d time.Duration, notify func(error)) {
	p := &q.storedPause
	p.unresolved++
	p.end = max(p.end, q.clock.cluster+d)
	q.updateGrantPause()

	epoch := q.epoch
	q.add(fsm.Op{Kind: fsm.KindPause, Delay: d}, record{notify: func(err error) {
		if q.leading && q.epoch == epoch {
			q.pauseResolved()
		}
		notify(err)
	}})
}

// pauseResolved takes the deadline from the table, once no operation can change it.
func (q *sequencer) pauseResolved() {
	p := &q.storedPause
	p.unresolved--
	p.end = max(p.end, q.table.PauseEnd())
	if p.unresolved == 0 {
		p.end = q.table.PauseEnd()
	}
	q.updateGrantPause()
	q.announceGrantPause()
}

// clockMatters reports whether the table has a deadline, so that the cluster clock must run and reach the log.
func (q *sequencer) clockMatters() bool { return q.table.Len() > 0 || q.table.PauseEnd() != 0 }
