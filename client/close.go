package client

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// closeTime bounds how long Close waits for answers.
const closeTime = time.Second

// afterTelling calls release, with c.mu, once the contexts of the locks that were just finished have ended: what works
// under them is told before somebody else may have the keys. It counts as an open call meanwhile. Needs c.mu.
func (c *Client) afterTelling(release func()) {
	c.open++
	c.later(func() {
		c.lock()
		defer c.unlock()
		release()
		c.done()
	})
}

// Close ends the client. Acquires that were not sent fail with ErrClosed; those
// that may have been are taken out of the server's queues, and fail with
// ErrClosed or, when no answer comes, with ErrIndeterminate. Grants that nobody
// has fetched from their Ticket are given back, and are ErrIndeterminate too.
// Locks that are held are lost to this process at once, but not released: their
// keys stay taken until their leases end, unless the client was opened with
// WithReleaseOnClose, which spares those under which a function of Do or Campaign
// still runs. Releases that are under way go on meanwhile, at the next leader if need
// be. Close returns within about a second and leaves no goroutine behind; calling it
// again does nothing.
func (c *Client) Close() {
	c.lock()
	if c.closed {
		c.unlock()
		<-c.over
		return
	}
	c.closed = true
	now := c.now()
	locks := slices.DeleteFunc(slices.Collect(maps.Values(c.locks)), (*Lock).retract)
	for _, l := range locks {
		l.finish(lost)
	}
	if c.cfg.releaseOnClose {
		c.afterTelling(func() {
			for _, l := range locks {
				if !l.runs {
					c.giveBack(l.key, l.token, now+closeTime)
				}
			}
		})
	}
	c.giveUpWaiting()
	// Every acquire that is not late has a timer until it is decided, wherever it is: on a
	// session, on one that is ending, or granted and not fetched.
	for _, t := range slices.Clone(c.ordered()) {
		if k, ok := t.what.(*call); ok {
			c.leave(k, ErrClosed, closeTime/2)
		}
	}
	open := c.open
	c.unlock()

	if open > 0 {
		t := time.NewTimer(closeTime)
		select {
		case <-c.idle:
		case <-t.C:
		}
		t.Stop()
	}
	c.lock()
	c.ended = true
	for len(c.sessions) > 0 {
		s := c.sessions[0]
		s.fail(ErrClosed)
		c.later(func() { _ = s.raw.Close() })
	}
	c.giveUpWaiting()
	c.unlock()
	close(c.stop)
	c.end()
	c.wg.Wait()
	close(c.over)
	gone := make(chan struct{})
	go func() {
		c.hung.Wait()
		close(gone)
	}()
	t := time.NewTimer(closeTime)
	defer t.Stop()
	for _, ch := range []<-chan struct{}{gone, c.told} {
		select {
		case <-ch:
		case <-t.C: // a connection does not close; or a hook does not return, or is what called Close
			return
		}
	}
}

// giveUpWaiting settles what waits for a session of a closed client, but for what may. Needs c.mu.
func (c *Client) giveUpWaiting() {
	c.settleWaiting(ErrClosed, nil, func(k *call) bool { return !c.mayWait(k) })
}

// mayWait says whether a call may still wait for a session. Once the client is closed only
// a release may, as there may be a new leader in a moment and somebody who waits for the key.
func (c *Client) mayWait(k *call) bool { return !c.closed || k.op == wire.OpRelease && !c.ended }

// settleWaiting settles those of the calls that wait for a session. Needs c.mu.
func (c *Client) settleWaiting(kind, cause error, which func(*call) bool) {
	for _, l := range []*callList{&c.urgent, &c.waiting} {
		for _, k := range l.all() {
			if k.list == l && which(k) {
				c.settleUnsent(k, kind, cause)
			}
		}
	}
}

// leave gives up an acquire whose caller goes, because of why. What was sent is
// cancelled, and the server has grace to answer. Needs c.mu.
func (c *Client) leave(k *call, why error, grace time.Duration) {
	if k.op != wire.OpAcquire || k.left != nil {
		return
	}
	switch k.state {
	case waiting, queued:
		var cause error
		if !c.anyUsable() {
			cause = c.whyNoLeader()
		}
		k.left = why
		c.settleUnsent(k, why, cause)
	case possiblySent:
		k.left, k.grace = why, c.now()+grace
		k.session.cancel(k.owner)
		c.schedule(&k.timer, min(k.grace, k.deadline))
	case granted:
		c.tooLate(k, why)
	}
}
