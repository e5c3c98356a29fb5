package frontend

import (
	"slices"
	"time"
)

const (
	// retryPause is how long nothing is proposed after the log has turned an entry away: the
	// waiters of a key that has become free would all be sent away, one after the other.
	retryPause = 50 * time.Millisecond
	// hintPatience is how long acquires that waited in a queue stay unanswered
	// after the loss of leadership, so that Moved can name the next leader.
	hintPatience = 300 * time.Millisecond
	// sittingPoll is how often the next leader's address is asked for then.
	sittingPoll = 5 * time.Millisecond
)

// lead begins a term of leadership: epoch is the index of our Takeover, base
// the cluster time that its Apply returned.
func (q *sequencer) lead(epoch uint64, base time.Duration) {
	q.follow()
	q.answerSitting(anySession)
	q.leading, q.epoch = true, epoch
	q.clock.start(base, q.moment)
	q.stamped, q.retryAt = q.mono, 0
	q.log.Info("serving clients", "epoch", epoch, "grants", q.table.Len())
}

// follow ends a term of leadership. What was only queued or built was never
// proposed, so it is answered Moved; what is in the log answers as it settles.
func (q *sequencer) follow() {
	if !q.leading {
		return
	}
	q.leading = false
	for i := range q.recs {
		q.undo(&q.recs[i], false, false)
	}
	q.ops, q.recs, q.expiring = nil, nil, 0
	for len(q.waits) > 0 {
		w := q.waits[0]
		q.dequeue(w)
		w.waitEnd = q.mono + min(hintPatience, q.cfg.CloseGrace/2) // its session may be closing
		q.sitting = append(q.sitting, w)
	}
	q.log.Info("no longer serving clients", "epoch", q.epoch, "moved_waiters", len(q.sitting))
	clear(q.keys)
	clear(q.keeping)
	q.flying, q.grants, q.missing = 0, 0, 0
}

// abdicate ends our leadership from this side.
func (q *sequencer) abdicate(why string, err error) {
	q.log.Warn("giving up leadership", "epoch", q.epoch, "why", why, "err", err)
	q.follow()
	go q.replicated.Resign(why)
}

// moveSitting answers the acquires that waited when leadership was lost, once
// the next leader is known or patience ends.
func (q *sequencer) moveSitting() {
	if len(q.sitting) == 0 {
		return
	}
	if q.replicated.LeaderClientAddr() != "" || q.mono >= q.sitting[0].waitEnd {
		q.answerSitting(anySession)
	}
}

// answerSitting answers those that came by one of these sessions.
func (q *sequencer) answerSitting(by func(*session) bool) {
	q.sitting = slices.DeleteFunc(q.sitting, func(w *waiter) bool {
		if !by(w.sess) {
			return false
		}
		q.moved(w.sess, w.owner)
		return true
	})
}

func anySession(*session) bool { return true }
