package frontend

import "time"

// grantPausePoll is how often an idle sequencer reads the wall clock during a grant pause. Timers run on the monotonic
// clock, so a single one would miss a step of the wall clock.
const grantPausePoll = time.Second

// busyDelay is how long a caller waits for the Busy of a grant pause. Without it, callers that try again would spin,
// and systemd would give up on their units, which it starts at most five times in 10 s.
const busyDelay = 3 * time.Second

// maxDelayedPerSession is the number of a session's waiters from which Busy is not delayed. The Go client sends at most
// 8192 acquires at a time, and reports a timeout for those that it could not send within their wait.
const maxDelayedPerSession = 4096

// grantPause is the sequencer's view of the two deadlines before which it grants nothing. The table's pause is on the
// cluster clock. Config.NoGrantsUntil follows the wall clock in both directions, so a node that starts with its clock
// ahead pauses once that is corrected.
type grantPause struct {
	// As of the latest updateGrantPause.
	left      time.Duration // until the later deadline
	bySetting bool          // the later deadline is NoGrantsUntil
}

func (p *grantPause) active() bool { return p.left > 0 }

// grantPauseLeft returns the time until NoGrantsUntil by the wall clock, or 0 if that is unset or has passed.
func (c *Config) grantPauseLeft() time.Duration {
	if c.NoGrantsUntil.IsZero() {
		return 0
	}
	until := c.NoGrantsUntil.Round(0) // without a monotonic reading, which Sub would prefer
	return max(until.Sub(c.wallClock()), 0)
}

// grantPauseReason returns what a client is told with Busy.
func (q *sequencer) grantPauseReason() string {
	if q.grantPause.bySetting {
		return "the leader grants no new locks until " + q.cfg.NoGrantsUntil.UTC().Format(time.RFC3339Nano) + " (--no-grants-until)"
	}
	if !q.grantPause.active() { // the pause has ended since it cut the wait short
		return "grants were paused (holdfast pause)"
	}
	return "the cluster grants no new locks for another " + max(q.grantPause.left.Round(time.Second), time.Second).String() + " (holdfast pause)"
}

// updateGrantPause compares both deadlines with their clocks, and begins or ends the pause.
func (q *sequencer) updateGrantPause() {
	p := &q.grantPause
	wasActive := p.active()
	stored := q.storedPause.left(q.clock.cluster)
	setting := q.cfg.grantPauseLeft()
	p.left = max(stored, setting)
	if p.active() {
		p.bySetting = setting > stored
	}
	if p.active() == wasActive {
		return
	}

	switch {
	case p.active():
		q.log.Warn("grants are paused", "reason", q.grantPauseReason(), "left", p.left.Round(time.Second).String())
		return
	case p.bySetting:
		q.log.Info("grants are no longer paused; remove --no-grants-until", "waiters", q.queuedAcquires())
	case q.leading: // a follower merely stops tracking the table's pause
		q.log.Info("grants are no longer paused", "waiters", q.queuedAcquires())
	}
	for _, w := range q.waits { // not q.keys, whose order is random
		if !w.isWatcher() && w == w.key.head {
			q.reconcileKey(w.key)
		}
	}
}

// announceGrantPause tells the sessions with queued acquires how long a new pause lasts.
func (q *sequencer) announceGrantPause() {
	if !q.grantPause.active() {
		return
	}
	for _, w := range q.waits {
		if !w.isWatcher() && !w.awaitsBusy {
			q.sendNotice(w.sess, limitGrantPause)
		}
	}
}

// endsInGrantPause reports whether the wait of a new acquire ends before anything can be granted.
func (q *sequencer) endsInGrantPause(r *request) bool {
	waitLeft := r.readAt.mono + r.wait - q.mono
	return q.grantPause.active() && waitLeft < q.grantPause.left
}

// delayBusy handles an acquire whose wait ends within the pause. It queues until its Busy is due, so that cancels and
// the limits on waiters apply as usual. If it cannot queue, it gets Busy now.
func (q *sequencer) delayBusy(s *session, r *request, key string) {
	// The delay counts from the start of the call. Clients cancel a long wait themselves when it ends, and would
	// report a timeout if a request that was sent near that end were still queued.
	r.wait = min(r.wait, busyDelay-r.waited)

	// A gateway's call occupies a whole connection. Delayed calls would fill the caller's pool, and block its renewals.
	_, isCall := s.conn.(*callConn)
	wantsDelay := r.wait > 0 && !isCall

	k := q.stateFor(key)
	bytes := acquireBytes(s, r, key)
	sessionHasRoom := len(s.waiters.all) < min(maxDelayedPerSession, q.cfg.MaxInflightPerSession/2)
	if wantsDelay && sessionHasRoom && q.limitFor(s, r, k, bytes, false) == noLimit {
		w := q.newWaiter(s, r, k, bytes)
		w.awaitsBusy = true
		q.enqueue(w, false)
	} else {
		q.busyAcquire(s, r.owner, key, limitGrantPause)
	}
	q.evictKey(k)
}
