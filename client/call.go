package client

import (
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// callState is the stage that a call has reached. The server can know of a request only from possiblySent
// on. A call returns from possiblySent to waiting after a Moved reply, or if the connection accepted none
// of its bytes.
type callState uint8

const (
	waiting      callState = iota // in the list that Client.listFor returns; has no session
	queued                        // in session.out; no byte has been sent
	possiblySent                  // passed to Write; in session.pending
	granted                       // acquire only: the grant has arrived, Ticket.collect has not checked it yet
	backingOff                    // acquire only: between two attempts, or held back by submitUnlessEnclosed
	confirming                    // acquire with retries only: timed out; checking that no earlier attempt holds the key
	settled                       // the outcome is final
)

// call tracks one request of any kind from submission to its single outcome. All fields after the first
// block are guarded by Client.mu.
type call struct {
	c          *Client
	op         wire.Op
	generation generation // of the cluster that issued token or sent the reply; 0 if neither applies
	lease      uint32     // seconds
	key        string
	token      uint64        // of the grant to renew or release
	holdUntil  time.Duration // a release keeps the key taken until then
	selector   selector
	start      time.Duration
	waitEnd    time.Duration  // until when the server may keep the request waiting
	deadline   time.Duration  // of the whole operation
	done       chan struct{}  // signaled when there is a result to collect; nil for background calls
	onSettle   func(*call)    // optional callback for the outcome; runs with c.mu held
	relay      *relayed       // set if a gateway makes the call; see relay.go
	run        *scheduledRun  // set if the call is about a scheduled run; see run.go
	results    *jobs.Reporter // set if the releases of an acquire's grants, or this release, report a job's result
	lock       *Lock          // the lock to renew or release, if the caller has one
	acquire    *acquisition   // contains this call, if op is OpAcquire

	timer
	state          callState
	redirects      uint8         // Moved replies so far
	retried        bool          // an earlier attempt may have been executed
	toleratesDelay bool          // a renewal that is not urgent before lock.overdueAt; see startRenewal
	signaled       bool          // done has been signaled
	attemptTimeout time.Duration // how long a retryable call waits before trying another session
	abandonErr     error         // why the caller stopped waiting, if it has
	session        *session
	lastOverdue    *overdueAttempt
	callLinks
	transmission
	outcome
}

// A selector says which holders of a key a read is about.
type selector struct {
	holder  uint64 // if not 0, only the grant to this owner
	after   uint64 // only those with a higher token
	version uint64 // if not 0, wait until they differ from this version
}

// A transmission is the latest frame that was written for a call.
type transmission struct {
	owner    uint64 // 0 until the attempt is first written; see session.encode
	sentTo   term
	sentAt   time.Duration // read just before the request was written
	waitSent time.Duration
	sentOp   wire.Op // the call's op, or its version 2 counterpart
}

// An outcome is the result of a call.
type outcome struct {
	reply wire.Reply // the successful reply; only a page of holders keeps its Text
	kind  error      // see Error.Kind; nil on success. Set before settled if the caller has its result early
	cause error
	scope Scope // see Error.Scope
}

// hasWait reports whether the server may keep the request waiting. An acquire without a wait is one immediate attempt.
func (k *call) hasWait() bool { return k.waitEnd > k.start }

// seeksOrphan reports whether the call is the query of an orphan, which asks for the grant to one owner.
func (k *call) seeksOrphan() bool { return k.selector.holder != 0 }

// sendUntil is the last time at which the request may be sent: the end of an acquire's wait, or else the deadline. So an
// immediate attempt has the whole transport timeout to find a leader.
func (k *call) sendUntil() time.Duration {
	if k.op == wire.OpAcquire && k.hasWait() {
		return k.waitEnd
	}
	return k.deadline
}

// onTimer handles whichever deadline is due: the send deadline, the attempt timeout, the cancel deadline or
// the deadline of the whole operation.
func (k *call) onTimer(now time.Duration) {
	c := k.c
	if k.toleratesDelay {
		if now < k.lock.overdueAt {
			c.timers.schedule(&k.timer, k.lock.overdueAt)
			return
		}
		// The renewal is overdue. From here on it counts as a prompt call, which makes the search for a leader urgent.
		k.toleratesDelay = false
		c.promptCalls++
		c.tracker.notify()
	}

	switch {
	case k.state == waiting || k.state == queued:
		if now < k.sendUntil() {
			c.timers.schedule(&k.timer, k.sendUntil())
			return
		}
		kind, cause := k.unsentError()
		k.settleUnsent(kind, cause)
	case k.acquire != nil:
		k.acquire.checkDeadline(now)
	case k.state == possiblySent:
		k.checkAttemptTimeout(now)
	}
}

// checkAttemptTimeout handles an unanswered release, renewal, query or ping. These can be retried, so the
// session is only marked as suspected, not closed.
func (k *call) checkAttemptTimeout(now time.Duration) {
	c := k.c
	s := k.session

	// The whole call is out of time.
	if now >= k.deadline {
		if c.timers.postponeAfterPause(&k.timer, now) {
			return
		}
		s.drop(k)
		s.suspect(now)
		k.settleUnanswered(errNoReply)
		c.assignCalls(now)
		return
	}

	// A long poll is not overdue before the wait that it asked for has ended.
	if due := k.sentAt + k.waitSent + k.attemptTimeout; now < due {
		c.timers.schedule(&k.timer, min(due, k.deadline))
		return
	}

	// Only this attempt is out of time.
	s.drop(k)
	keepOutstanding(k, s)
	s.suspect(now)
	k.prepareRetry()
	k.attemptTimeout *= 2 // a slow server needs more time, and fewer requests
	c.logLocked(slog.LevelDebug, "no reply, retrying on another session", "op", opName(k.op), "key", k.key, "addr", s.addr.Name)
	c.enqueue(k)
	c.assignCalls(now)
}

// prepareRetry gives the next attempt a new owner number, because the retry may use the same session. If a
// late reply to the first attempt were matched with the second, which was sent later, the client would
// consider the lease valid for too long.
func (k *call) prepareRetry() {
	k.retried = !k.readOnly()
	k.owner = 0
}

// readOnly reports whether the call changes nothing on the server.
func (k *call) readOnly() bool {
	return k.op == wire.OpQuery || k.op == wire.OpPing || k.op == wire.OpHolders
}

// isPrompt reports whether a leader answers the call at once, and a caller or a lease depends on that. Such calls are
// counted in Client.promptCalls.
func (k *call) isPrompt() bool {
	return !k.waitsForKey() && !k.seeksOrphan() && !k.toleratesDelay
}

// waitsForKey reports whether the call is of a kind that the server may hold until the key changes.
func (k *call) waitsForKey() bool { return k.op == wire.OpAcquire || k.op == wire.OpHolders }

// settle ends a call, or the current attempt of an acquire. Requires c.mu.
func (k *call) settle(kind, cause error) {
	if k.op == wire.OpAcquire {
		k.acquire.endAttempt(kind, cause)
		return
	}
	k.conclude(kind, cause)
}

// conclude records the call's final outcome. Requires c.mu.
func (k *call) conclude(kind, cause error) {
	c := k.c
	c.timers.unschedule(&k.timer)
	k.state = settled
	if k.kind == nil { // otherwise the caller already has its result; see acquisition.checkReplyDeadline
		k.kind = kind
		k.cause = cause
	}
	for a := k.lastOverdue; a != nil; a = a.previous {
		a.forget()
	}

	// The callback runs before the call is counted as done, so that a closed client does not look idle between this
	// call and one that the callback submits.
	if k.onSettle != nil {
		k.onSettle(k)
	}

	if k.isPrompt() {
		c.promptCalls--
	}
	k.notify()
	c.callDone()
}

// reject settles a call that was never submitted. Requires c.mu.
func (k *call) reject(kind, cause error) {
	k.state = settled
	k.kind = kind
	k.cause = cause
	k.notify()
}

// notify wakes the waiting caller once c.mu is unlocked. Requires c.mu.
func (k *call) notify() {
	if k.done != nil && !k.signaled {
		k.signaled = true
		k.c.toSignal = append(k.c.toSignal, k.done)
	}
}

// settleUnsent ends a call whose current attempt was definitely not executed. Requires c.mu.
func (k *call) settleUnsent(kind, cause error) {
	k.list.remove(k)
	if k.session != nil {
		k.session.detach(k) // its entry in the session's queue is skipped
	}

	if k.retried {
		// An earlier attempt may have been executed after all.
		if cause == nil {
			cause = kind
		}
		k.settleUnanswered(cause)
		return
	}

	if k.abandonErr != nil {
		kind = k.abandonErr
	}
	k.settle(kind, cause)
}

// settleUnanswered ends a call that may or may not have been executed. That makes no difference for a read, so
// only the others are indeterminate. Requires c.mu.
func (k *call) settleUnanswered(cause error) {
	if k.readOnly() {
		k.settle(ErrUnavailable, cause)
		return
	}

	if a := k.acquire; a != nil {
		a.mayHoldUntil(a.latestExpiry(k.c.now()))
	}
	k.settle(ErrIndeterminate, cause)
}

// failure returns the error of a settled call, or nil if it succeeded. now matters only for an acquire.
func (k *call) failure(now time.Duration) error {
	if k.kind == nil {
		return nil
	}

	cause := k.cause
	if k.retried && k.op == wire.OpRelease && errors.Is(k.kind, ErrNotHeld) {
		cause = ErrRepeated
	}

	e := newError(opName(k.op), k.key, k.kind, cause)
	e.Scope = max(e.Scope, k.scope)
	if a := k.acquire; a != nil && a.takenUntil > 0 && errors.Is(k.kind, ErrIndeterminate) {
		// Convert from the client's clock to the caller's.
		e.TakenUntil = time.Now().Add(a.takenUntil - now)
	}
	return e
}

// settleUngranted ends a call that the leader has answered with Timeout or Busy. If the caller has given up, that is
// the result instead, because Timeout is also the reply to its cancel. Requires c.mu.
func (k *call) settleUngranted(kind, cause error) {
	if k.abandonErr != nil {
		kind = k.abandonErr
		cause = nil
	}
	k.settle(kind, cause)
}

// unsentError explains why a call reached its send deadline without being sent. Requires c.mu.
func (k *call) unsentError() (kind, cause error) {
	hasLeader := k.state == queued || k.c.anyUsable()
	switch {
	case k.session != nil && k.session.awaitsPong:
		return ErrUnavailable, errNoReply
	case hasLeader: // not ErrTimeout, which callers take to mean that the key is held
		return ErrUnavailable, errStillQueued
	}
	return ErrUnavailable, k.c.whyNoLeader()
}
