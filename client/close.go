package client

import (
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
// or [Client.Campaign] function is renewed until the function returns, as after any loss, and then released. Close
// waits for that, and leaves no goroutines behind unless the function takes longer: they then end with it, or when
// the cluster reports that its grant has ended. See also [WithRenewalUntilRelease].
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

	c.closed = true
	c.closeDone = make(chan struct{})
	c.endLocks()
	c.abandonCalls()
	idle := c.isIdle()
	jobsRunning := len(c.locks) > 0 // endLocks has removed all other locks
	c.unlock()

	if !idle {
		idle = awaitAll(closeTimeout, c.idle)
	}

	// A job that is still running keeps its key, so the client goes on in the background until the job has ended.
	if jobsRunning && !idle {
		go func() {
			<-c.idle
			c.terminate()
		}()
		close(c.closeDone)
		return
	}

	c.terminate()
	close(c.closeDone)

	// This wait is bounded, because a connection's Close or a hook may block, and a hook may have called Close.
	connsClosed := make(chan struct{})
	go func() {
		c.mayBlock.Wait()
		close(connsClosed)
	}()
	awaitAll(closeTimeout, connsClosed, c.eventsDone)
}

// doneRenewing reports whether the client is closed and no job still runs under one of its locks (see
// Lock.lostUnderJob). Until then it maintains its sessions, so that renewals survive a leader change. Requires c.mu.
func (c *Client) doneRenewing() bool { return c.closed && len(c.locks) == 0 }

// isIdle reports whether the client is closed and has nothing left to wait for. Requires c.mu.
func (c *Client) isIdle() bool { return c.doneRenewing() && c.openCalls == 0 }

// signalIfIdle lets Close terminate a client that is idle. Requires c.mu.
func (c *Client) signalIfIdle() {
	if c.isIdle() {
		poke(c.idle)
	}
}

// endLocks marks the held locks as lost, and releases them if WithReleaseOnClose asks for that. Requires c.mu.
func (c *Client) endLocks() {
	locks := slices.Collect(maps.Values(c.locks))
	for _, l := range locks {
		l.markToldLocked() // the program has ended the lock itself
		l.finish(lost)
	}

	if c.cfg.releaseOnClose {
		c.afterContextsDone(func() {
			for _, l := range locks {
				if !l.guardsJob { // the others are released when their jobs end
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
	// a closing one, or granted and not yet collected. Ending a call changes the heap, so iterate over a copy.
	for _, t := range slices.Clone(c.timers.flush()) {
		k, ok := t.handler.(*call)
		if !ok {
			continue
		}
		if k.acquire != nil {
			c.abandon(k.acquire, ErrClosed, closeTimeout/2)
		} else if k.op == wire.OpHolders && k.state != settled {
			c.dropCall(k, ErrClosed)
		}
	}
}

// terminate ends the sessions, fails the remaining calls, and waits for the goroutines in c.wg.
func (c *Client) terminate() {
	c.lock()
	c.terminated = true
	for len(c.sessions) > 0 {
		s := c.sessions[0]
		s.fail(ErrClosed) // removes it from c.sessions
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

// awaitAll receives from each channel in turn, for at most timeout in total. It reports whether all were ready.
func awaitAll(timeout time.Duration, channels ...<-chan struct{}) bool {
	t := time.NewTimer(timeout)
	defer t.Stop()
	for _, ch := range channels {
		select {
		case <-ch:
		case <-t.C:
			return false
		}
	}
	return true
}

// failWaiting fails the calls that wait for a session with ErrClosed, except those that mayWait.
// Requires c.mu.
func (c *Client) failWaiting() {
	c.settleWaiting(ErrClosed, nil, func(k *call) bool { return !c.mayWait(k) })
}

// mayWait reports whether a call may still wait for a session. After Close, the renewals for a running job may. So
// may releases: a new leader may appear shortly, and another client may be waiting for the key.
func (c *Client) mayWait(k *call) bool {
	if !c.closed {
		return true
	}
	renewsForJob := k.lock != nil && k.lock.renewCall == k && k.lock.renewable()
	return (renewsForJob || k.op == wire.OpRelease) && !c.terminated
}

// settleWaiting settles the calls that wait for a session and match which. Requires c.mu.
func (c *Client) settleWaiting(kind, cause error, which func(*call) bool) {
	for _, l := range []*callList{&c.urgent, &c.waiting, &c.watching} {
		for _, k := range l.all() {
			if k.list == l && which(k) { // settling an earlier call may have removed this one
				k.settleUnsent(kind, cause)
			}
		}
	}
}
