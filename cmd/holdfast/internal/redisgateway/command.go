package redisgateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// slowCommand is the time after which a command's caller may have given up.
	slowCommand = 100 * time.Millisecond
	// acquireTimeouts is how long an acquire waits for the cluster, in multiples of Config.CommandTimeout.
	acquireTimeouts = 4
	// reviewInterval is the time between the decisions whether an overdue command goes on waiting.
	reviewInterval = 500 * time.Millisecond
	// retryPause spaces the attempts of a request that fails at once, as after a TLS error.
	retryPause = 100 * time.Millisecond
)

// A command is one request of a connection, from its arrival to its reply. Its methods decide how long it waits for the
// cluster. What it does there is up to an execution.
type command struct {
	scope
	conn        *conn
	caller      *caller
	name        string // as typed
	args        []string
	clientName  string
	program     program    // nil for a command that concerns the connection
	execution   *execution // of the program
	key         string     // in the cluster; empty if it needs none
	number      uint64     // its position among the connection's commands
	newestToken uint64     // the highest that the gateway had seen when the command arrived
	resp3       bool
	authFailed  bool // so its connection runs no later command
	size        int  // of its arguments and its likely reply
	first       bool // it found the pipeline empty
	hasSlot     bool

	ctx    context.Context // ends when the command is answered, at the latest
	cancel context.CancelCauseFunc
	expiry expiryTimer

	done      chan struct{} // closed once the fields below are final
	reply     reply
	changed   bool         // it has committed a change
	uncertain bool         // an attempt at a change had an unknown outcome
	grant     *recentGrant // that it has made
	expires   time.Time    // when a reply that reports a lock may become untrue; zero for other replies
	lastRead  *reading     // nil if it has tried to change the key since
}

func (c *command) finished() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// abandoned reports whether the caller has given up. It may have gone on through another connection.
func (c *command) abandoned() bool { return c.conn.gone.Load() && time.Since(c.arrived) > slowCommand }

// overdue reports whether the caller may have timed out. Across a partition, its connection would still look open.
func (c *command) overdue() bool { return time.Since(c.arrived) >= c.conn.srv.cfg.CommandTimeout }

// run calls f once the caller is connected, and returns the reply. f's context ends when the command must stop waiting.
func (c *command) run(f func(context.Context) (reply, error)) reply {
	if c.overdue() && !c.mayWait(c.classify()) {
		return errTimeout
	}

	srv := c.conn.srv
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()

	// Classifying runs the program several times, so this timer does it only once the command is overdue.
	review := time.AfterFunc(srv.cfg.CommandTimeout-time.Since(c.arrived), func() {
		kind := c.classify()
		for ctx.Err() == nil && c.mayWait(kind) {
			srv.warn("commands are waiting for the cluster", "from", c.conn.raw.RemoteAddr())
			sleep.For(ctx, reviewInterval)
		}
		cancel()
	})
	defer review.Stop()

	r, err := c.whenConnected(ctx, f)
	switch {
	case err == nil:
		return r
	case c.uncertain: // the errors below would claim that nothing was done
		return errUnknown
	case isUnavailable(err) && errors.Is(context.Cause(ctx), errMayHaveExpired):
		return errMayHaveExpired
	case errors.Is(err, errConflict):
		return unavailable("the key keeps changing; nothing was done")
	default:
		return err
	}
}

// A commandKind determines how long a command waits for the cluster.
type commandKind int

const (
	ordinary commandKind = iota // such as a read
	extension
	checkedRelease
	// A driver that times out sends a command again, and an uncheckedRelease would then delete the next holder's lock.
	uncheckedRelease
	// No lock depends on an acquisition yet, and a caller without a timeout should learn that the cluster is down.
	acquisition
	// AUTH and WATCH keep the connection's reader from later commands.
	blocksReader
)

// classify finds a command's kind by running it on possible states of its key.
func (c *command) classify() commandKind {
	if c.program == nil {
		return blocksReader
	}

	onOtherHolder := c.tryOn(c.program, otherHolder)
	acquires := c.tryOn(c.program, lock{}).op == wire.OpAcquire
	own := c.tryOnOwnLock()
	switch {
	case onOtherHolder.op == wire.OpRelease:
		return uncheckedRelease
	case own != nil && own.op == wire.OpRelease:
		return checkedRelease
	case c.tryOn(c.program, c.conn.srv.recent.guess(c.key)).op == wire.OpKeep:
		return extension
	case own != nil && !acquires: // the lock may come from another gateway
		return extension
	case acquires && !onOtherHolder.sawValue:
		return acquisition
	}
	return ordinary
}

// tryOnOwnLock returns the command's run on a lock that it extends or releases, or nil if it finds none. The value of
// that lock is the one that was last reported, or one of the arguments.
func (c *command) tryOnOwnLock() *view {
	if c.program == nil {
		return nil
	}

	reported, _ := c.conn.srv.reported.find(c.key, c.arrived)
	for _, value := range slices.Concat([]string{reported.value}, c.args) {
		v := c.tryOn(c.program, lock{held: true, value: value, ttl: 1})
		if v.op != 0 {
			return v
		}
	}
	return nil
}

// mayWait decides whether an overdue command goes on waiting for the cluster. Most do, because a stalled Redis answers
// late too, and a library takes an error as final: after a failed extension, its job runs on while the lock expires.
// The command's expiryTimer ends the wait once the lock may have expired anyway.
func (c *command) mayWait(kind commandKind) bool {
	srv := c.conn.srv
	switch {
	case kind == uncheckedRelease, srv.stopped.Load(), c.conn.hasLeft():
		return false
	case kind == extension:
		return true
	case c.conn.releasedUncheckedSince(c.arrived.Add(-slowCommand)):
		return false // go-redis sends a whole batch again if one of its replies is late
	case kind == acquisition, kind == blocksReader:
		return time.Since(c.arrived) < acquireTimeouts*srv.cfg.CommandTimeout
	}
	return true
}

// whenConnected calls f once the caller has a session. If the cluster cannot be reached, it connects again.
func (c *command) whenConnected(ctx context.Context, f func(context.Context) (reply, error)) (reply, error) {
	err := c.caller.await(ctx)
	for isUnavailable(err) && sleep.For(ctx, retryPause) {
		callers := &c.conn.srv.callers
		next, errJoin := callers.join(c.caller.name)
		if errJoin != nil {
			return nil, errJoin
		}

		c.caller = next
		err = next.await(ctx)
		if err == nil {
			defer callers.leave(next) // f still needs the session
			break
		}
		callers.leave(next)
	}

	if err != nil {
		return nil, err
	}
	return f(ctx)
}

// send makes a request for the command's key, and returns the client's error. The client gives up after 5 s, so send
// repeats the request until ctx ends. It never repeats an acquire that may have been executed.
func (c *command) send(ctx context.Context, r relay.Request) (result relay.Result, err error) {
	r.Key = c.key
	var unanswered error // of an attempt that may have been executed
	for {
		result, err = c.caller.relay(ctx, r)
		if errors.Is(err, client.ErrIndeterminate) && r.Op != wire.OpAcquire {
			unanswered = err
		} else if !errors.Is(err, client.ErrUnavailable) {
			break
		}
		if !sleep.For(ctx, retryPause) {
			break
		}
	}

	switch {
	case err == nil, unanswered == nil:
		return result, err
	case errors.Is(err, client.ErrNotHeld): // the unanswered attempt may have ended the grant
		return result, errors.Join(err, client.ErrRepeated)
	}
	return result, unanswered
}

// abandonGrant releases the command's grant, if it has one, in the background.
func (c *command) abandonGrant() {
	if c.grant != nil {
		abandon := relay.Request{Op: wire.OpAbandon, Key: c.key, Token: c.grant.token}
		c.conn.srv.running.Go(func() { _, _ = c.caller.relay(context.Background(), abandon) })
	}
}
