package client

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// closeTimeout bounds how long Close waits for replies.
const closeTimeout = time.Second

// afterContextsDone calls release, with c.mu held, after the contexts of the locks that just ended have
// been cancelled. Work running under those locks is thus told to stop before another client can acquire the
// keys. Until then it counts as an open call. Requires c.mu.
func (c *Client) afterContextsDone(release func()) {
	c.openCalls++
	c.afterUnlock(func() {
		c.lock()
		defer c.unlock()
		release()
		c.callDone()
	})
}

// Close shuts the client down. It returns within about a second. Calling it again has no effect.
//
// Held locks are lost immediately, which cancels their contexts. The key of a running [Client.Do], [Client.DoAll]
// or [Client.Campaign] function is released when the function returns. Close waits for that, and leaves no
// goroutines behind unless the function takes longer: they then end with it, or with its lease.
//
// Other keys stay locked until their leases expire. With [WithReleaseOnClose] they are released, with the delay
// that [WithAtLeast] asks for. Releases that are in flight continue while Close waits, at a new leader if necessary.
//
// Acquires that have not been sent fail with [ErrClosed]. Those that may have been sent are cancelled on
// the server and fail with ErrClosed, or with [ErrIndeterminate] if no reply arrives. Grants that have not
// been collected from their [Ticket] are released and also fail with ErrIndeterminate.
func (c *Client) Close() {
	c.lock()
	if c.closed {
		c.unlock()
		<-c.closeDone
		return
	}
	c.closed, c.closeDone = true, make(chan struct{})
	c.endLocks()
	c.abandonCalls()
	open := c.openCalls
	c.unlock()

	if open > 0 {
		awaitAll(closeTimeout, c.idle)
	}
	terminated := c.terminateAfterAwaited()
	close(c.closeDone)
	if !terminated {
		return
	}
	connsClosed := make(chan struct{})
	go func() {
		c.closers.Wait()
		close(connsClosed)
	}()
	awaitAll(closeTimeout, connsClosed, c.eventsDone) // a connection's Close or a hook may block, or a hook may have called Close
}

// terminateAfterAwaited terminates the client once the awaited functions have returned or their leases have ended.
// It reports whether that was at once, rather than in the background.
func (c *Client) terminateAfterAwaited() bool {
	c.lock()
	var leaseLeft time.Duration
	for l := range c.awaited {
		leaseLeft = max(leaseLeft, l.validUntil-c.now())
	}
	c.unlock()
	if leaseLeft == 0 {
		c.terminate()
		return true
	}
	go func() {
		awaitAll(leaseLeft, c.idle)
		c.terminate()
	}()
	return false
}

// releaseAwaited frees the key of a function that has returned after Close. It waits for the reply, because the
// process may be about to exit.
func (c *Client) releaseAwaited(ctx context.Context, l *Lock, holdUntil time.Duration) {
	c.lock()
	if !c.awaited[l] || l.endedOnServer || c.terminated {
		c.unlock()
		return
	}
	l.endedOnServer = true
	now := c.now()
	k := c.tickets.get().call.asRelease(l.grantRef(), holdUntil, now, now+closeTimeout)
	c.submit(k)
	c.unlock()
	_ = c.await(ctx, k) // after a failure, the lease frees the key

	c.lock()
	defer c.unlock()
	delete(c.awaited, l)
	c.callDone()
}

// endLocks marks the held locks as lost, and releases them if WithReleaseOnClose asks for that. Requires c.mu.
func (c *Client) endLocks() {
	locks := slices.Collect(maps.Values(c.locks))
	c.awaited = make(map[*Lock]bool)
	for _, l := range locks {
		l.finish(lost)
		if l.runsFunc {
			c.awaited[l] = true
			c.openCalls++ // until releaseAwaited
		}
	}
	if c.cfg.releaseOnClose {
		c.afterContextsDone(func() {
			for _, l := range locks {
				if !l.runsFunc {
					c.releaseInBackground(l.grantRef(), l.holdUntil)
				}
			}
		})
	}
}

// abandonCalls fails or cancels the calls that Close does not wait for. Requires c.mu.
func (c *Client) abandonCalls() {
	c.failWaiting()
	// The timers are the one place that lists every unsettled acquire, whether it is on a live session, on
	// a closing one, or granted and not yet collected.
	for _, t := range slices.Clone(c.timers.flush()) {
		if k, ok := t.handler.(*call); ok {
			if k.acquire != nil {
				c.abandon(k.acquire, ErrClosed, closeTimeout/2)
			} else if k.op == wire.OpHolders && k.state != settled {
				c.dropCall(k, ErrClosed)
			}
		}
	}
}

// terminate ends the sessions, fails the remaining calls, and waits for the goroutines in c.wg.
func (c *Client) terminate() {
	c.lock()
	c.terminated = true
	for len(c.sessions) > 0 {
		s := c.sessions[0]
		s.fail(ErrClosed)
		c.afterUnlock(func() { _ = s.raw.Close() })
	}
	c.failWaiting()
	c.unlock()
	close(c.stop)
	c.cancel()
	c.wg.Wait()
	c.cfg.dialer.CancelLookups()
	close(c.stopped)
}

// awaitAll receives from each channel in turn, for at most timeout in total.
func awaitAll(timeout time.Duration, channels ...<-chan struct{}) {
	t := time.NewTimer(timeout)
	defer t.Stop()
	for _, ch := range channels {
		select {
		case <-ch:
		case <-t.C:
			return
		}
	}
}

// failWaiting fails the calls that wait for a session with ErrClosed, except those that mayWait.
// Requires c.mu.
func (c *Client) failWaiting() {
	c.settleWaiting(ErrClosed, nil, func(k *call) bool { return !c.mayWait(k) })
}

// mayWait reports whether a call may still wait for a session. After Close only releases may: a new leader
// may appear shortly, and another client may be waiting for the key.
func (c *Client) mayWait(k *call) bool { return !c.closed || k.op == wire.OpRelease && !c.terminated }

// settleWaiting settles the calls that wait for a session and match which. Requires c.mu.
func (c *Client) settleWaiting(kind, cause error, which func(*call) bool) {
	for _, l := range []*callList{&c.urgent, &c.waiting, &c.watching} {
		for _, k := range l.all() {
			if k.list == l && which(k) {
				k.settleUnsent(kind, cause)
			}
		}
	}
}
