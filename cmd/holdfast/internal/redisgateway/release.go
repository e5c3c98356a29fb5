package redisgateway

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

// A caller that gives up on a release may take the key again with the same value, while the release is still in the
// gateway or on its way to the leader. The release must not end that lock. So every acquire gives the lock a new token,
// and a command releases only a token that existed while its caller waited. That holds for a new grant, as redsync
// makes, and for an acquire that finds its own value and extends it, as Spring Integration's does (execution.regrant).
//
// A caller can also adopt the old grant under its old token: by reading its value, or by a plain extension. Either
// renews the grant, and wire.OpAbandon spares a renewed grant, so a release tries that first. A grant that was renewed
// already needs wire.OpRelease.

// release ends the grant that the view has seen, and repeats that by its token until a leader answers.
func (e *execution) release(ctx context.Context, v *view) error {
	op, err := e.admitRelease(v.before)
	if err != nil {
		return err
	}

	if !v.sawValue {
		e.conn.uncheckedRelease.Store(new(time.Now()))
	}
	e.conn.srv.reported.forget(e.key, v.before.value)

	// Forgetting a grant makes the next GET renew it, which protects it from wire.OpAbandon. One that was renewed already
	// is remembered until it has ended, because a driver that times out sends the release again.
	recent := &e.conn.srv.recent
	if op == wire.OpAbandon {
		recent.forget(e.key, v.before.token)
	}

	result, err := e.send(ctx, relay.Request{Op: op, Token: v.before.token})
	if err == nil || errors.Is(err, client.ErrNotHeld) {
		recent.forget(e.key, v.before.token)
	}
	if op == wire.OpAbandon && mayBeSpared(err) {
		ended, failure := e.hasEnded(ctx, v.before.token, err)
		if failure != nil {
			return failure
		}

		switch {
		case ended && errors.Is(err, client.ErrIndeterminate):
			err = client.ErrRepeated
		case ended: // err says whether this command may have ended it
		case e.conn.hasLeft():
			return errGone
		case e.mayHaveTimedOut() && errors.Is(err, client.ErrNotHeld): // the renewal may be the caller's adoption
			return errLateRelease
		default:
			result, err = e.send(ctx, relay.Request{Op: wire.OpRelease, Token: v.before.token})
		}
	}
	return e.settleRelease(ctx, v, result.Leader, err)
}

// admitRelease returns the operation with which the command may first try to end a grant. It must be called after the
// token is known, so that the grant is older than the check that the caller still waits.
func (e *execution) admitRelease(l lock) (wire.Op, error) {
	acquiredHere := e.conn.srv.recent.acquiredBy(e.conn.id, e.key, l.token)
	predatesCommand := acquiredHere || l.token <= e.newestToken
	left := e.conn.hasLeft()
	overdue := e.mayHaveTimedOut()

	// A renewal that the gateway did not know of when the command began may be the adoption by a caller that gave up.
	remembered := e.guessed.before
	renewedBefore := remembered.token == l.token && !remembered.neverRenewed
	readAsRenewed := !l.guessed() && !l.neverRenewed && !overdue
	switch {
	case left && !acquiredHere: // a program may release its own lock, and exit without waiting for the reply
		return 0, errGone
	case overdue && !predatesCommand:
		return 0, errLateRelease
	case !left && (readAsRenewed || renewedBefore):
		return wire.OpRelease, nil
	}
	return wire.OpAbandon, nil
}

// mayHaveTimedOut reports whether the caller of a release may have given up and locked again, although its connection
// looks open. That is before the command is overdue, because Jedis waits for only 2 s by default.
func (e *execution) mayHaveTimedOut() bool {
	return time.Since(e.arrived) >= e.conn.srv.cfg.CommandTimeout*3/4
}

// mayBeSpared reports whether the grant may still exist after wire.OpAbandon has returned err: because it was renewed,
// or because the request may not have been executed.
func mayBeSpared(err error) bool {
	return errors.Is(err, client.ErrNotHeld) || errors.Is(err, client.ErrIndeterminate)
}

// hasEnded reports whether a grant is gone after wire.OpAbandon has returned abandonErr.
func (e *execution) hasEnded(ctx context.Context, token uint64, abandonErr error) (bool, error) {
	current, err := readKey(ctx, e.command, false)
	unanswered := errors.Is(abandonErr, client.ErrRepeated) || errors.Is(abandonErr, client.ErrIndeterminate)
	switch {
	case err != nil && unanswered:
		return false, errUnknown
	case err != nil:
		return false, err
	}
	return current.token != token, nil
}

// settleRelease takes the error of a release, and the leader that answered it, to the result of the commit.
func (e *execution) settleRelease(ctx context.Context, v *view, leader relay.Leader, err error) error {
	guessed := v.before.guessed()
	repeated := errors.Is(err, client.ErrRepeated) // the grant is gone, and an unanswered attempt may have ended it
	endedSinceRead := errors.Is(err, client.ErrNotHeld) && !guessed && leader == v.before.leader
	if !repeated && !endedSinceRead {
		return translate(err)
	}

	current, err := readKey(ctx, e.command, false)
	mayHaveItsValue := err != nil || (current.held && current.value == v.before.value)
	switch {
	case err == nil && current.succeeds(v.before):
		return errConflict // nothing has released the lock; admitRelease decides whether this command still may
	case repeated && guessed && mayHaveItsValue:
		return errUnknown // the guessed grant may have ended long before, so this one may be the caller's or the next holder's
	case repeated:
		return nil
	}
	return e.answerAsFree(v)
}
