package redisgateway

import (
	"runtime"
	"time"
)

// writeTimeout applies to a caller whose socket is full of unread replies.
const writeTimeout = 2 * time.Second

var errExpired = refusef("the lock expired before this reply could be sent: use a longer TTL")

// writer sends a connection's replies in order.
type writer struct {
	*conn
	out     []byte
	expires time.Time // the earliest end of a lock that out reports; zero if there is none
	failed  bool
}

// run returns once the pipeline has ended and the write side is closed.
func (w *writer) run() {
	for cmd := w.pipeline.head(); cmd != nil; cmd = w.pipeline.head() {
		if cmd.first && cmd.execution != nil {
			cmd.execution.complete(nil) // a new goroutine would have to grow its stack, and then wake this one
		}
		<-cmd.done
		w.answer(cmd)

		next := w.pipeline.advance()
		if next != nil && !next.finished() {
			runtime.Gosched() // the commands of one commit finish together, and can share a write
		}
		if next == nil && w.srv.closing.Load() && w.pipeline.closeIfIdle() {
			break
		}
		nextIsReady := next != nil && next.finished()
		if !nextIsReady || len(w.out) >= bufferSize {
			w.flush()
		}
	}

	// A pool checks a connection before each use. If the end arrives together with the last reply, no command is lost.
	cork(w.raw)
	w.flush()
	for _, layer := range []any{w.stream, w.raw} {
		if half, ok := layer.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
	}
}

// answer buffers the reply of a finished command. It releases a grant of which the caller will not learn.
func (w *writer) answer(cmd *command) {
	cmd.expiry.stop()
	cmd.cancel(nil)

	switch {
	case cmd.grant != nil && (w.failed || cmd.abandoned()):
		cmd.abandonGrant()
		cmd.reply = errGone
	case cmd.expires.IsZero(): // the reply reports no lock
	case !time.Now().Before(cmd.expires):
		cmd.abandonGrant()
		cmd.reply = errExpired
	default:
		if w.expires.IsZero() || cmd.expires.Before(w.expires) {
			w.expires = cmd.expires
		}
		if cmd.grant != nil {
			cmd.grant.delivered.Store(true)
		}
	}

	w.srv.record(cmd)
	if why, ok := cmd.reply.(unavailable); ok && !w.mayResend(cmd) {
		cmd.reply = refusef("%s", string(why))
	}
	w.out = appendReply(w.out, cmd.reply, cmd.resp3)
}

// mayResend reports whether TRYAGAIN is a safe answer to cmd. If the first command of a batch gets it, go-redis sends
// the whole batch again, so none of the others may have changed anything. Nor may a resend keep a holder from
// learning that its lock may have expired.
func (w *writer) mayResend(cmd *command) bool {
	if cmd.authFailed {
		return true
	}

	w.flush() // earlier replies must not wait for the rest of the batch

	if w.pipeline.isReading() { // the batch may have commands that are not in the pipeline yet
		return false
	}

	batch := w.pipeline.matching(func(later *command) bool { return later.arrived.Sub(cmd.arrived) < slowCommand })
	for _, later := range batch {
		<-later.done
		if later.changed || later.uncertain || later.reply == errMayHaveExpired {
			return false
		}
	}
	return true
}

// flush writes the buffered replies. If that fails, it closes the connection, and later replies are dropped.
func (w *writer) flush() {
	if len(w.out) > 0 && !w.failed {
		timeout := writeTimeout
		if !w.expires.IsZero() { // a blocked write must not deliver a reply long after its lock has ended
			timeout = min(timeout, max(time.Until(w.expires), slowCommand))
		}

		_ = w.raw.SetWriteDeadline(time.Now().Add(timeout))
		if _, err := w.stream.Write(w.out); err != nil {
			w.failed = true
			w.hangUp()
			_ = w.raw.Close()
		}
	}

	w.out = w.out[:0]
	w.expires = time.Time{}
	if cap(w.out) > 2*bufferSize {
		w.out = nil
	}
}
