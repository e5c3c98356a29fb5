package client

import (
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// maxBackgroundReleases bounds the memory of unanswered releases. Beyond it, only lease expiry frees a key.
const maxBackgroundReleases = 65536

// A grantRef identifies a grant.
type grantRef struct {
	key        string
	token      uint64
	generation generation
	results    *jobs.Reporter // nil unless the grant is a job's
}

// asRelease initializes an empty call as a release of g that keeps the key taken until holdUntil.
func (k *call) asRelease(g grantRef, holdUntil, now, deadline time.Duration) *call {
	k.op = wire.OpRelease
	k.key = g.key
	k.token = g.token
	k.generation = g.generation
	k.results = g.results
	k.holdUntil = holdUntil
	k.start = now
	k.deadline = deadline
	k.attemptTimeout = maxAttemptTimeout
	return k
}

// unanswered reports whether a settled call ended without a reply from a leader.
func (k *call) unanswered() bool {
	return errors.Is(k.kind, ErrUnavailable) || errors.Is(k.kind, ErrIndeterminate)
}

// A backgroundRelease repeats a release until a leader answers it or the client is closed. It does not stop at the
// end of the lease, because nothing expires while the cluster has no leader. A late release is harmless: its token
// names one grant, which no caller uses any more. Guarded by Client.mu.
type backgroundRelease struct {
	c         *Client
	grant     grantRef
	holdUntil time.Duration
	timer     // for the next call; not scheduled while one is open
}

// releaseInBackground releases a grant, keeping the key taken until holdUntil. Requires c.mu.
func (c *Client) releaseInBackground(g grantRef, holdUntil time.Duration) {
	r := &backgroundRelease{c: c, grant: g, holdUntil: holdUntil}
	r.handler = r
	c.releasing++
	r.onTimer(c.now())
}

// onTimer submits the next call.
func (r *backgroundRelease) onTimer(now time.Duration) {
	timeout := transportTimeout
	if r.c.closed {
		timeout = closeTimeout
	}

	k := new(call).asRelease(r.grant, r.holdUntil, now, now+timeout)
	k.onSettle = r.onCallDone
	r.c.submit(k)
}

// onCallDone repeats an unanswered call, or ends the release. Requires c.mu.
func (r *backgroundRelease) onCallDone(k *call) {
	c := r.c
	if k.unanswered() && !c.closed && c.releasing <= maxBackgroundReleases {
		// The next call needs no pause. This one has waited until its deadline, or for discovery, which backs off.
		c.timers.schedule(&r.timer, c.now())
		return
	}

	c.releasing--
	delayed := r.holdUntil > k.start
	if delayed && errors.Is(k.kind, ErrRefused) {
		c.logLocked(slog.LevelWarn, "delayed release refused, the lock will expire with its lease", "key", k.key, "token", k.token, "err", k.cause)
	}
	c.logLocked(slog.LevelDebug, "background release finished", "key", k.key, "token", k.token, "err", k.kind)
}
