package client

import (
	"context"
	"errors"
	"time"
)

const (
	maxStillRenewedInterval = 5 * time.Minute

	stillRenewedMessage = "lost lock is still renewed because its job has not ended, which keeps other holders out; " +
		"make the job return when the lock is lost, or stop this process; " +
		"after `holdfast break KEY`, the next holder would run beside the job"
)

// A stillRenewedWarning reports a job that keeps its key although it was told that the lock is lost. A job that has
// stopped working but never returns would otherwise block its standbys in silence. Guarded by Client.mu.
type stillRenewedWarning struct {
	lock     *Lock
	lostAt   time.Duration
	interval time.Duration // since the loss or the previous warning
	timer
}

// warnWhileRenewed starts the warnings for a lock whose job has just been told to stop. Later calls do nothing.
// Requires c.mu.
func (l *Lock) warnWhileRenewed() {
	if l.warningsStarted || !l.renewedForJob() {
		return
	}

	l.warningsStarted = true
	w := &stillRenewedWarning{lock: l, lostAt: l.c.now(), interval: l.Lease()}
	w.handler = w
	l.c.timers.schedule(&w.timer, w.lostAt+w.interval)
}

// warnWhileRenewed runs when the context of the set has ended. The loss of one key stops the job, which still holds the
// others.
func (s *Locks) warnWhileRenewed() {
	if errors.Is(context.Cause(s.ctx), ErrReleased) {
		return
	}

	for _, l := range s.locks {
		l.c.lock()
		l.warnWhileRenewed()
		l.c.unlock()
	}
}

// renewedForJob reports whether the client renews the grant until a job ends. Requires c.mu.
func (l *Lock) renewedForJob() bool { return l.mayHaveJob() && l.renews && l.renewable() }

// onTimer logs a warning and schedules the next, for as long as the lock is renewed.
func (w *stillRenewedWarning) onTimer(now time.Duration) {
	l := w.lock
	if !l.renewedForJob() || l.recording {
		return
	}

	sinceLoss := (now - w.lostAt).Round(time.Second)
	l.c.warnVisibly(stillRenewedMessage, "key", l.key, "token", l.token, "since_loss", sinceLoss)

	w.interval = min(2*w.interval, maxStillRenewedInterval)
	l.c.timers.schedule(&w.timer, now+w.interval)
}
