package client

import (
	"errors"
	"fmt"
	"time"
)

// longestMaximum keeps the end of a maximum hold time from overflowing.
const longestMaximum = 100 * 365 * 24 * time.Hour

var errMaximumHold = errors.New("reached its maximum hold time")

// A maximumHold ends a lock at the limit of WithAtMost. It has its own timer, because the limit also applies to a lock
// that is already lost and still renewed. Guarded by Client.mu.
type maximumHold struct {
	lock  *Lock
	limit time.Duration
	end   time.Duration
	timer
}

// startMaximum starts the maximum hold time, unless limit is 0. Requires c.mu.
func (l *Lock) startMaximum(start, limit time.Duration) {
	if limit == 0 {
		return
	}

	m := &maximumHold{lock: l, limit: limit, end: start + min(limit, longestMaximum)}
	m.handler = m
	l.maximum = m
	l.c.timers.schedule(&m.timer, m.end)
}

// startMaximum starts the maximum hold time of all keys.
func (s *Locks) startMaximum(start, limit time.Duration) {
	for _, l := range s.locks {
		l.c.lock()
		l.startMaximum(start, limit)
		l.c.unlock()
	}
}

// heldUntil returns when the lock counts as lost unless it is renewed first. Requires c.mu.
func (l *Lock) heldUntil() time.Duration {
	if l.maximum == nil {
		return l.validUntil
	}
	return min(l.validUntil, l.maximum.end)
}

// check ends the lock and its renewals if the limit has passed. It does not release the grant, because the rest of the
// lease is the job's time to stop.
func (m *maximumHold) check(now time.Duration) {
	if now < m.end {
		return
	}

	l := m.lock
	l.renews = false
	if l.state == held && m.end <= l.validUntil { // after a pause, the loss names the earlier of the two deadlines
		l.lose(fmt.Errorf("%w of %s", errMaximumHold, m.limit))
	}
}

// onTimer fires at the limit, and again one lease later if the job still runs.
func (m *maximumHold) onTimer(now time.Duration) {
	l := m.lock
	l.checkExpiry(now)
	if l.renewCall != nil {
		l.c.dropCall(l.renewCall, ErrNotHeld) // it may be waiting for a leader, and would then start a whole new lease
	}

	if !l.lostUnderJob() {
		l.forget() // it may have been renewed until now because its program was not told of an earlier loss
		return
	}
	if expiry := m.end + l.Lease(); now < expiry {
		l.c.timers.schedule(&m.timer, expiry)
		return
	}

	// No renewal will reveal that the lease has run out, and a closed client must not wait for a job that hangs.
	l.guardsJob = false
	l.forget()
	l.c.signalIfIdle()
}

// stopCause returns the cause with which the context of a function under the lock is cancelled.
func (l *Lock) stopCause() error {
	if err := l.Err(); errors.Is(err, errMaximumHold) {
		return err
	}
	return ErrLost
}
