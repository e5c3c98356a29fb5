package redisgateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// maxAttempts bounds the runs of a program whose key keeps changing.
	maxAttempts = 16
	// replyTime is what a lock must have left for a read to report it. Otherwise the read is repeated after its end.
	replyTime = 5 * time.Millisecond
)

// An execution takes a command's program to the cluster, in these phases:
//
//  1. Guess: commit the change that the program makes to the likely state of the key. Most commands end here.
//  2. Read the key.
//  3. Decide: run the program on what was read.
//  4. Commit its change or, if it makes none, verify that its reply may be sent.
//
// A phase returns errConflict if the key is not as it assumed, or if another attempt can settle an unknown outcome.
// The execution then goes on with a new read.
type execution struct {
	*command
	guessed       *view    // the program's run on the gateway's latest grant of the key, or on a free key
	onOtherHolder *view    // its run on a lock that is not the caller's; set after the guess has failed
	polling       bool     // it was queued behind a command that changed nothing
	orphans       []uint64 // the owners of its attempts to acquire that had an unknown outcome
	shortenFrom   uint64   // the version of the lease that it first tried to shorten
	regranted     bool     // it has given the lock a new token
}

// complete gives the command its reply. previous is the unanswered command before it on the same key, if any.
func (e *execution) complete(previous *command) {
	defer close(e.done)
	if previous != nil {
		e.follow(previous)
	}
	e.reply = e.run(e.execute)
}

// follow waits for the previous command, and takes over what that has learned.
func (e *execution) follow(previous *command) {
	<-previous.done
	e.guessed = e.try(e.program, e.conn.srv.recent.guess)
	e.polling = !previous.changed

	// A read can be shared only if it began after this command had arrived.
	if r := previous.lastRead; r != nil && e.number <= r.upTo {
		e.lastRead = r
	}
}

// execute runs the phases, and repeats those after the guess while they conflict.
func (e *execution) execute(ctx context.Context) (reply, error) {
	guess := e.guess()
	if guess != nil {
		if err := e.commit(ctx, guess); !errors.Is(err, errConflict) {
			return guess.reply, err
		}
	}

	e.onOtherHolder = e.tryOn(e.program, otherHolder)
	taken := guess != nil && guess.op == wire.OpAcquire && !e.uncertain
	deniedByAnyHolder := e.onOtherHolder.denies() && !e.onOtherHolder.inspected()
	if taken && deniedByAnyHolder { // no read is needed to learn who holds the key
		return e.onOtherHolder.reply, nil
	}

	// A change is checked by its commit, and a denial may be stale. Any other reply needs a confirmed read.
	onlyReads := e.onOtherHolder.op == 0 && !e.onOtherHolder.denies()
	confirm := onlyReads || e.uncertain
	for range maxAttempts {
		r, err := e.attempt(ctx, confirm)
		if !errors.Is(err, errConflict) {
			return r, err
		}
		e.lastRead = nil
		confirm = true // a confirmation also waits for the commit that caused the conflict
	}
	return nil, errConflict
}

// guess returns a run whose change may be committed without a read, or nil. The cluster rejects a wrong guess: an
// acquire because the key is held, and a release because its token has ended.
func (e *execution) guess() *view {
	v := e.guessed
	// A grant's value never changes, so its token confirms that. The guessed TTL is only a placeholder.
	checksOnlyValue := v.sawValue && !v.sawTTL
	switch {
	case v.op == wire.OpRelease && checksOnlyValue:
		return v
	case e.polling: // one read can answer the whole queue
		return nil
	case v.before.held && !v.inspected(): // the grant may have ended at another gateway
		v = e.tryOn(e.program, lock{})
	}

	if v.op != wire.OpAcquire {
		return nil
	}
	return v
}

// attempt runs the phases after the guess once.
func (e *execution) attempt(ctx context.Context, confirm bool) (_ reply, err error) {
	if e.lastRead == nil {
		e.lastRead, err = readKey(ctx, e.command, confirm)
		if err != nil {
			return nil, err
		}
	}

	current := e.lastRead
	v := e.decide(current.lock)
	switch {
	case v.op == wire.OpRelease && e.outlasted(current.lock):
		err = e.answerAsFree(v)
	case v.op != 0:
		err = e.commit(ctx, v)
	case current.held && slices.Contains(e.orphans, current.owner):
		err = e.clearOrphan(ctx, current.lock)
	default:
		err = e.verify(ctx, v, current)
	}
	return v.reply, err
}

// decide returns the program's run on the current state of the key.
func (e *execution) decide(current lock) *view {
	if e.guessed.op == 0 && e.guessed.appliesTo(current) {
		return e.guessed
	}
	return e.tryOn(e.program, current)
}

// outlasted reports whether the lock that the key had on arrival has expired while the command waited, and current is
// the next holder's.
func (e *execution) outlasted(current lock) bool {
	first := e.guessed.before
	expiredMeanwhile := first.expires.After(e.arrived) && time.Now().After(first.expires)
	waitedLong := time.Since(e.arrived) > slowCommand
	return first.token != current.token && expiredMeanwhile && waitedLong
}

// answerAsFree replaces the reply of a release whose grant has ended during the command. The key was free at that
// moment, and the program must not run on the next holder's grant.
func (e *execution) answerAsFree(v *view) error {
	free := e.tryOn(e.program, lock{})
	if free.op != 0 {
		return errConflict
	}
	v.reply = free.reply
	return nil
}

// clearOrphan releases the grant of an earlier attempt, and returns errConflict so that a new attempt follows.
func (e *execution) clearOrphan(ctx context.Context, l lock) error {
	e.lastRead = nil
	if !l.neverRenewed { // a caller may rely on it
		return errUnknown
	}

	if _, err := e.send(ctx, relay.Request{Op: wire.OpAbandon, Token: l.token}); err != nil {
		return translate(err)
	}
	return errConflict
}

// verify returns nil if the reply of a run that changes nothing may be sent.
func (e *execution) verify(ctx context.Context, v *view, current *reading) error {
	deniedLikeAnyone := current.held && v.denies() && e.onOtherHolder.denies() && v.reply == e.onOtherHolder.reply
	switch {
	case v.refused != "", deniedLikeAnyone:
		return nil
	case !current.confirmed:
		return errConflict // the next attempt confirms its read
	case current.held && v.sawValue:
		return e.confirmOwnership(ctx, current)
	}
	return nil
}

// confirmOwnership prepares a reply from which the caller may conclude that the lock is its own.
func (e *execution) confirmOwnership(ctx context.Context, current *reading) error {
	onFree := e.tryOn(e.program, lock{})
	contends := onFree.op == wire.OpAcquire && onFree.after.value != current.value
	if contends { // the caller wants the key for another value, so it does not take this lock for its own
		return nil
	}

	// A resent command may adopt the grant of its first attempt, which a gateway could still release as an orphan.
	// A command that acquires may also adopt a grant whose release another gateway has sent, and is delayed.
	mayBeOrphan := !e.conn.srv.recent.delivered(e.key, current.token)
	retakes := onFree.op == wire.OpAcquire
	if current.neverRenewed && (mayBeOrphan || retakes) {
		e.lastRead = nil
		err := protect(ctx, e.command, current.lock)
		if isForbidden(err) { // the lock of another identity, which the queued commands cannot adopt either
			e.lastRead = current
			current.neverRenewed = false
		} else if err != nil {
			return err
		}
	}

	if left := time.Until(current.expires); left < replyTime {
		time.Sleep(left)
		return errConflict
	}
	e.report(current.value, current.expires)
	return nil
}

// report records that the reply tells the caller of a lock, which lasts at least until expires.
func (e *execution) report(value string, expires time.Time) {
	e.expires = expires
	e.conn.srv.reported.add(e.key, value, expires)
}

// commit makes the view's change in the cluster.
func (e *execution) commit(ctx context.Context, v *view) (err error) {
	e.lastRead = nil
	switch {
	case e.abandoned():
		return errGone
	case ctx.Err() != nil:
		return errTimeout
	case v.op == wire.OpAcquire:
		err = e.acquire(ctx, v)
	case v.op == wire.OpKeep && e.adopts(v):
		err = e.regrant(ctx, v)
	case v.op == wire.OpKeep:
		err = e.renew(ctx, v)
	default:
		err = e.release(ctx, v)
	}

	e.changed = err == nil
	if errors.Is(err, errUnknown) {
		e.uncertain = true
		if v.op != wire.OpRelease { // another run of a release could end a second grant
			return errConflict
		}
	}
	return err
}

// acquire takes the key without waiting. It returns errConflict if the key is held.
func (e *execution) acquire(ctx context.Context, v *view) error {
	// Round up to an even number of milliseconds. The leader makes every renewed lease odd, so an
	// even lease marks a grant that it may still release as an orphan. See frontend.neverRenewed.
	lease := (v.lease() + time.Millisecond).Truncate(2 * time.Millisecond)
	value := relay.ValuePrefix + escapeBinary(v.after.value)
	result, err := e.send(ctx, relay.Request{Op: wire.OpAcquire, Value: value, Lease: lease})
	if errors.Is(err, client.ErrIndeterminate) {
		e.orphans = append(e.orphans, result.Owner) // a later read recognizes the grant by its owner
	}
	if err != nil {
		return translate(err)
	}

	e.grant = &recentGrant{key: e.key, value: v.after.value, token: result.Token, owner: result.Owner, conn: e.conn.id}
	e.report(v.after.value, result.SentAt.Add(lease)) // the lease cannot have begun before the request was sent
	e.conn.srv.recent.add(e.grant, e.expires)
	return nil
}

// adopts reports whether a run that extends a lock has yet to regrant it. A command that would also take the free key
// is an acquire, and its caller may have given up on a release of this lock. See release.go.
func (e *execution) adopts(v *view) bool {
	return v.before.regrantable && !e.regranted && e.tryOn(e.program, lock{}).op == wire.OpAcquire
}

// regrant gives the lock that the view has seen a new token, and its new TTL. A regrant cannot shorten a lease or name
// its version. For such a TTL, it returns errConflict, so that the next attempt renews the successor.
func (e *execution) regrant(ctx context.Context, v *view) error {
	setsTTL := !v.sawTTL && !v.shortens()
	lease := shortestLease
	if setsTTL {
		lease = v.lease()
	}

	result, err := e.send(ctx, relay.Request{Op: wire.OpRegrant, Token: v.before.token, Lease: lease, Leader: v.before.leader})
	if err != nil {
		return translate(err)
	}

	e.regranted = true
	recent := &e.conn.srv.recent
	if !setsTTL {
		recent.regranted(e.conn.id, e.key, v.before, result.Token, v.before.expires)
		return errConflict
	}

	e.report(v.before.value, result.SentAt.Add(lease))
	recent.regranted(e.conn.id, e.key, v.before, result.Token, e.expires)
	return nil
}

// renew gives the grant that the view has seen its new TTL.
func (e *execution) renew(ctx context.Context, v *view) error {
	send := func(r relay.Request) error {
		r.Token = v.before.token
		r.Lease = v.lease()
		result, err := e.send(ctx, r)
		if err == nil {
			e.report(v.before.value, result.SentAt.Add(r.Lease))
			e.conn.srv.recent.renewed(e.key, v.before, e.expires)
		}
		return err
	}

	// A caller that has given up may have extended the lock through another connection. An overdue shortening
	// therefore becomes a plain renewal, which never cuts a lease.
	shortens := v.shortens()
	versioned := v.before.leaseVersion != 0
	switch {
	case shortens && e.conn.hasLeft():
		return errGone
	case shortens && e.overdue(): // the plain renewal below
	case shortens && !versioned:
		return refusef("the leader is too old to shorten a TTL: upgrade the cluster")
	case shortens, v.sawTTL && versioned:
		// Another attempt at a fixed TTL names the same lease as the first, so that it cannot cut a renewal since then.
		if v.sawTTL || e.shortenFrom == 0 {
			e.shortenFrom = v.before.leaseVersion
		}
		err := send(relay.Request{Op: wire.OpShorten, LeaseVersion: e.shortenFrom, Leader: v.before.leader})
		if v.sawTTL || !errors.Is(err, client.ErrNotHeld) {
			return translate(err) // a TTL that was computed from a replaced lease is a conflict
		}
		// A renewal came in between, and counts as the later of the two. The one below cannot cut it.
	}
	return translate(send(relay.Request{Op: wire.OpKeep}))
}
