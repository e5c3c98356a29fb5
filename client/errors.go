package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Errors returned by this package. Test for them with [errors.Is].
var (
	// ErrTimeout means that the leader has answered that the key stayed taken, and the lock was definitely not granted.
	// After a retry, an earlier attempt may yet take the key; see [WithRetry].
	ErrTimeout = errors.New("timed out waiting for the lock")
	// ErrBusy means that the server rejected the acquire because it is at capacity, or because an operator has paused
	// grants. The lock was definitely not granted.
	ErrBusy = errors.New("server is at capacity")
	// ErrIndeterminate means that the request may or may not have taken effect. After an acquire, do not
	// enter the critical section.
	ErrIndeterminate = errors.New("outcome unknown")
	// ErrNotHeld means that the token is not the key's active grant: it was released, has expired, or never
	// existed.
	ErrNotHeld = errors.New("not held")
	// ErrRefused means that the request is invalid or not permitted, and was not executed. Where the
	// protocol defines a code for the reason, [errors.As] finds a [*wire.Refusal].
	ErrRefused = errors.New("refused")
	// ErrUnsupported accompanies ErrRefused when the nodes are too old for this client. The request was definitely not
	// executed.
	ErrUnsupported = errors.New("not supported by this cluster")
	// ErrAtLeast accompanies ErrRefused when the cluster refuses to keep the key for the time given to
	// [WithAtLeast], because that exceeds its --max-lease or the client's quota.
	ErrAtLeast = errors.New("minimum hold refused")
	// ErrUnavailable means that the request reached no leader in time, and was definitely not executed. It may also
	// have been queued in this client behind thousands of others, or its wait may have been too short to send it.
	ErrUnavailable = errors.New("no leader could be reached")
	// ErrClosed means that the client was closed. An acquire was definitely not granted.
	ErrClosed = errors.New("client is closed")
	// ErrUnknownRun means that [Client.Once] has not called its function, because the leader cannot tell whether the job is
	// complete. That happens if the caller was suspended or cut off for a whole period.
	ErrUnknownRun = errors.New("the job was not started, and may be complete or due")
	// ErrNotRecorded means that the function of [Client.Once] has succeeded, but no leader has confirmed a record of that.
	// Another caller may repeat the job.
	ErrNotRecorded = errors.New("the job succeeded, but may run again because that is not recorded")
	// ErrMoving is returned by [Sharded] for a key that is moving to another cluster. The lock was
	// definitely not granted. The key can be acquired again once the change of [Shards] is complete.
	ErrMoving = errors.New("the key is moving to another cluster")
	// ErrLost is the cause with which [Lock.Context] is cancelled when the lock is no longer known to be
	// held.
	ErrLost = errors.New("lock lost")
	// ErrRepeated accompanies ErrNotHeld from a release that was retried: the lock may have been held until
	// an earlier attempt of the same call released it.
	ErrRepeated = errors.New("an earlier attempt of this call may have released it")
	// ErrReleased is the cause with which [Lock.Context] is cancelled by [Lock.Release].
	ErrReleased = errors.New("lock released")
)

// Error describes a failed operation. [errors.Is] matches both its Kind and its Cause.
type Error struct {
	Op  string // "acquire", "release", "keep", "query", "ping", "holders", "watch", "once" or "campaign"
	Key string
	// Kind is one of this package's Err values, or a context's error.
	Kind error
	// Cause is the underlying error, or nil.
	Cause error
	// Scope says whether the connection or the client failed along with the call.
	Scope Scope
	// TakenUntil is set for an indeterminate acquire and zero otherwise. It is the time by which a grant
	// that the client never received will have expired, provided that the leader does not change.
	TakenUntil time.Time
}

// Scope is the extent of a failure.
type Scope uint8

const (
	ScopeCall    Scope = iota // only this call failed
	ScopeSession              // its connection was closed; the client opens another
	ScopeClient               // the client was closed
)

// Error formats the error as `op "key": kind (cause)`. For [ErrRefused] the cause replaces the kind.
func (e *Error) Error() string {
	s := e.Op
	if e.Key != "" {
		s += fmt.Sprintf(" %q", e.Key)
	}

	switch {
	case e.Cause == nil:
		s += ": " + e.Kind.Error()
	case e.causeReplacesKind():
		s += ": " + terse{e.Cause}.Error()
	default:
		s += ": " + e.Kind.Error() + " (" + e.Cause.Error() + ")"
	}

	if !e.TakenUntil.IsZero() {
		layout := time.TimeOnly
		if time.Until(e.TakenUntil) > 12*time.Hour {
			layout = time.DateTime
		}
		s += "; the key may stay locked until " + e.TakenUntil.Format(layout)
	}
	return s
}

// causeReplacesKind reports whether the cause is a refusal or names a limit, and so says all that the kind would.
func (e *Error) causeReplacesKind() bool {
	if errors.Is(e.Kind, ErrRefused) || errors.Is(e.Kind, ErrBusy) {
		return true
	}
	return errors.Is(e.Cause, errSessionLimit) && errors.Is(e.Kind, ErrUnavailable)
}

// describeFailure words a definite failure for the text of an indeterminate one. The cause of ErrBusy stands alone,
// because a pause of grants is no lack of capacity.
func describeFailure(kind, cause error) string {
	switch {
	case cause == nil:
		return kind.Error()
	case errors.Is(kind, ErrBusy):
		return terse{cause}.Error()
	}
	return kind.Error() + ": " + terse{cause}.Error()
}

// Unwrap returns the kind and, if there is one, the cause.
func (e *Error) Unwrap() []error {
	if e.Cause == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Cause}
}

// Values of Error.Cause, and reasons for closing a session or losing a lock.
var (
	errNoReply         = errors.New("no reply in time")
	errLateGrant       = errors.New("grant arrived too late and is being released")
	errSessionLimit    = errors.New("session limit")
	errStillQueued     = errors.New("request was still queued in the client")
	errDrained         = errors.New("session no longer needed")
	errUnresponsive    = errors.New("no response")
	errSuperseded      = errors.New("another node has become the leader, and no response")
	errLeaseExpired    = errors.New("lease expired")
	errNotHolder       = errors.New("the cluster reports that this token no longer holds the key")
	errReleasedByToken = errors.New("released by ReleaseToken")
	errEnclosed        = errors.New(`a parent "holdfast lock" holds this key until this program exits; remove one of the two locks, or start a service with "setsid -f"`)
)

// definiteErrors are the errors that an indeterminate one must not match.
var definiteErrors = []error{
	ErrClosed, ErrUnavailable, ErrTimeout, ErrBusy, ErrRefused, ErrUnsupported, ErrAtLeast, ErrWrongCluster, ErrNotHeld,
	context.Canceled, context.DeadlineExceeded,
}

// newError builds an Error. If the outcome is indeterminate, it hides a cause that would make errors.Is
// match a definite outcome as well.
func newError(op, key string, kind, cause error) *Error {
	if kind == ErrIndeterminate { //nolint:errorlint // a kind is never wrapped
		for _, definite := range definiteErrors {
			if errors.Is(cause, definite) {
				cause = opaque{cause}
				break
			}
		}
	}

	e := &Error{Op: op, Key: key, Kind: kind, Cause: cause}
	if kind == ErrClosed { //nolint:errorlint // as above
		e.Scope = ScopeClient
	}
	return e
}

// explained is an error with its own text that matches err.
type explained struct {
	err  error
	text string
}

func (e explained) Error() string { return e.text }
func (e explained) Unwrap() error { return e.err }

// unsupported returns an error that matches ErrUnsupported.
func unsupported(why string) error {
	return explained{ErrUnsupported, ErrUnsupported.Error() + ": " + why}
}

func isUnsupported(err error) bool { return errors.Is(err, ErrUnsupported) }

// opaque keeps an error's text but hides it from errors.Is. For example, a dial timeout must not look like
// the expiry of the caller's context.
type opaque struct{ err error }

func (o opaque) Error() string { return o.err.Error() }

// terse formats a *wire.Refusal as "reason (code)", without the wire package's own prefixes. It leaves the
// text of other errors unchanged and is transparent to errors.Is and errors.As.
type terse struct{ err error }

func (t terse) Unwrap() error { return t.err }

func (t terse) Error() string {
	r, ok := t.err.(*wire.Refusal) //nolint:errorlint // a wrapped refusal has context that must be kept
	switch {
	case !ok:
		return t.err.Error()
	case r.Reason == "":
		return r.Code.String()
	}
	return r.Reason + " (" + r.Code.String() + ")"
}

// refusal converts a Refused reply into a *wire.Refusal.
func refusal(reply *wire.Reply) error {
	return &wire.Refusal{Code: reply.Code, Owner: reply.Owner, Reason: string(reply.Text), Fatal: reply.Code.Fatal()}
}
