package client

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"
)

// The end of an attempt. With WithRetry, an indeterminate attempt is followed by another. The call keeps its
// deadlines and gets a new owner, so the server sees an independent attempt and nothing is resent.

// The backoff before a new attempt doubles from firstRetryBackoff to maxRetryBackoff.
const (
	firstRetryBackoff = 20 * time.Millisecond
	maxRetryBackoff   = 500 * time.Millisecond
)

// endAttempt decides what the outcome of one attempt means for an acquire: a new attempt, a check of the earlier
// ones, or the outcome of the call. Requires c.mu.
func (k *acquisition) endAttempt(kind, cause error) {
	c := k.c
	switch {
	case errors.Is(kind, ErrIndeterminate):
		now := c.now()
		retry := k.mayRetry(now)
		// A grant that has arrived is released by its token. It needs a search only if another attempt follows, whose
		// timeout must be confirmed.
		if retry || k.state != granted {
			k.searchForOrphan(retry, now)
		}
		if retry {
			k.nextAttempt(cause, now)
		} else {
			k.endAcquire(kind, cause)
		}
	case kind == nil || len(k.orphans) == 0 || endsRun(cause): // no earlier attempt can change the result
		k.endAcquire(kind, cause)
	case errors.Is(kind, ErrTimeout) && !c.closed:
		// A timeout promises that no lock is held for the caller, which includes the earlier attempts. The queries
		// miss a grant that is not committed yet, so endAcquire lets the searches go on.
		k.state = confirming
		k.cause = cause
		k.confirmAt = c.now()
		for _, o := range k.orphans {
			k.confirmAt = max(k.confirmAt, o.waitEnd)
		}
		c.timers.schedule(&k.timer, k.deadline)
		k.confirmTimeout(k.confirmAt)
	default:
		k.endUnconfirmed(kind, cause)
	}
}

// mayRetry reports whether an indeterminate attempt is followed by another. An acquire with a wait of 0 is always
// past its send deadline, and the Ticket of Submit cannot wait again once its Done channel is closed. Requires c.mu.
func (k *acquisition) mayRetry(now time.Duration) bool {
	wanted := k.retry && k.abandonErr == nil && !k.c.closed
	canWaitAgain := k.pooled() || !k.signaled
	return wanted && now < k.waitEnd && canWaitAgain
}

// nextAttempt schedules a new attempt after an indeterminate one. Requires c.mu.
func (k *acquisition) nextAttempt(cause error, now time.Duration) {
	k.c.logLocked(slog.LevelDebug, "acquire is indeterminate, starting a new attempt", "key", k.key, "reason", cause)

	k.state = backingOff
	k.owner = 0 // session.encode draws a new one; a grant to the old one is released as an orphan
	k.redirects = 0
	k.scope = ScopeCall
	k.orphanCause = cause

	doublings := min(len(k.orphans)-1, 10) // each indeterminate attempt has left an orphan
	backoff := min(firstRetryBackoff<<doublings, maxRetryBackoff)
	k.c.timers.schedule(&k.timer, min(now+backoff/2+rand.N(backoff/2), k.waitEnd))
}

// confirmTimeout ends the call with ErrTimeout if every orphan has been found absent since confirmAt. Otherwise it
// brings the next query for each remaining orphan forward to at, or to confirmAt if that is later. Requires c.mu.
func (k *acquisition) confirmTimeout(at time.Duration) {
	confirmed := true
	for _, o := range k.orphans {
		if o.absentAt < k.confirmAt {
			confirmed = false
			o.queryBy(max(at, k.confirmAt))
		}
	}
	if confirmed {
		k.endAcquire(ErrTimeout, k.cause)
	}
}

// endUnconfirmed settles a call whose last attempt definitely failed while an earlier one may still hold
// the key or be granted. Requires c.mu.
func (k *acquisition) endUnconfirmed(kind, cause error) {
	k.endAcquire(ErrIndeterminate, opaque{fmt.Errorf("%w; next attempt: %s", k.orphanCause, describeFailure(kind, cause))})
}

// endAcquire records the outcome of an acquire. The searches for its orphans go on without it. Requires c.mu.
func (k *acquisition) endAcquire(kind, cause error) {
	for _, o := range k.orphans {
		o.detach(k.c.now())
	}
	k.conclude(kind, cause)
}
