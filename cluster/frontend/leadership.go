package frontend

import (
	"slices"
	"time"
)

const (
	// retryPause is how long the sequencer backs off after the log rejects an entry. Without it, the
	// waiters of a free key would all be proposed and rejected in quick succession.
	retryPause = 50 * time.Millisecond
	// redirectTimeout is how long queued acquires may stay unanswered after leadership is lost, so that
	// Moved can name the next leader.
	redirectTimeout = 300 * time.Millisecond
	// redirectPoll is how often the next leader's address is polled during that time.
	redirectPoll = 5 * time.Millisecond
	// redirectBatch is the number of subscribers that are redirected per redirectPoll. Writing to thousands at once would
	// keep the node from Raft for longer than the heartbeat timeout, just when the next leader needs its answers.
	redirectBatch = 128
)

// lead begins a term of leadership: epoch is the index of our Takeover, base
// the cluster time that its Apply returned.
func (q *sequencer) lead(epoch uint64, base time.Duration) {
	// End the previous term, if there is one, and answer its waiters here, because a leader does not poll redirects.
	q.follow()
	q.sendRedirects(anySession)

	q.leading = true
	q.epoch = epoch
	q.clock.start(base, q.timestamp)
	q.reconnect.beginTerm(&q.clock)
	q.grantPause.end = q.table.PauseEnd()
	q.updateGrantPause()

	q.ledAt = q.mono
	q.tokenAtLead = q.table.LastToken()
	q.proposedAt = q.mono
	q.retryAt = 0
	q.announcedAt = q.mono + leaderRound(q.spread())
	q.announcing = true

	q.stats.leading.Store(true)
	q.log.Info("serving clients", "epoch", epoch, "grants", q.table.Len())
}

// follow ends a term of leadership. Queued and pending requests were never proposed, so they are
// answered Moved. Entries in flight are answered as they are resolved.
func (q *sequencer) follow() {
	if !q.leading {
		return
	}

	q.leading = false
	q.stats.leading.Store(false)
	q.reconnect.end(q.mono)

	for i := range q.recs {
		q.rejectRecord(&q.recs[i], false)
	}
	q.pendingOps = pendingOps{}

	// The waiters are answered later, by pollRedirects, so that Moved can name the next leader. The grace period of a
	// session may already be running, so they wait for at most half of one.
	for len(q.waits) > 0 {
		w := q.waits[0]
		q.dequeue(w)
		if w.awaitsBusy { // Moved may arrive after its wait has ended, which clients report as a timeout
			q.timeOut(w)
			continue
		}
		w.waitEnd = q.mono + min(redirectTimeout, q.cfg.CloseGrace/2)
		q.redirects = append(q.redirects, w)
	}
	q.log.Info("no longer serving clients", "epoch", q.epoch, "moved_waiters", len(q.redirects))

	// Reset last, because dequeue subtracts each waiter from the term's counts.
	q.resetTerm()
}

// resetTerm zeroes the termState. It empties the maps in place, so that a scanQueues in progress visits no more keys of
// the term that has ended.
func (q *sequencer) resetTerm() {
	clear(q.keys)
	clear(q.accounts)
	clear(q.renewals)
	clear(q.expiryTokens)
	clear(q.replacedTokens)
	q.termState = termState{
		keys: q.keys, accounts: q.accounts, renewals: q.renewals, expiryTokens: q.expiryTokens, replacedTokens: q.replacedTokens,
	}
}

// stepDown stops serving and asks the log to give up leadership.
func (q *sequencer) stepDown(reason string, err error) {
	q.log.Warn("giving up leadership", "epoch", q.epoch, "why", reason, "err", err)
	q.follow()
	go q.replicated.Resign(reason)
}

// pollRedirects answers Moved to the acquires that were queued when leadership was lost, once the next
// leader is known or redirectTimeout has passed.
func (q *sequencer) pollRedirects() {
	if len(q.redirects) == 0 || q.mono < q.redirectAt {
		return
	}
	leaderUnknown := q.replicated.LeaderClientAddr() == ""
	if leaderUnknown && q.mono < q.redirects[0].waitEnd {
		return
	}

	// Each session that gets a reply becomes dirty, so the dirty sessions measure the batch.
	batchEnd := len(q.dirty) + redirectBatch
	q.sendRedirects(func(s *session) bool {
		inBatch := len(q.dirty) < batchEnd || s.dirty
		// Only subscribers that stay open can wait for a later batch: a grace period must not end before the reply.
		return inBatch || !s.subscribed.Load() || s.graceStarted()
	})
	if len(q.redirects) > 0 {
		q.redirectAt = q.mono + redirectPoll
	}
}

// sendRedirects answers Moved to the waiters in q.redirects whose session matches.
func (q *sequencer) sendRedirects(match func(*session) bool) {
	q.redirects = slices.DeleteFunc(q.redirects, func(w *waiter) bool {
		if !match(w.sess) {
			return false
		}
		q.replyMoved(w.sess, w.owner)
		return true
	})
}

func anySession(*session) bool { return true }
