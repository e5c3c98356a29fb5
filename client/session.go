package client

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// growLoad is the number of calls on the least loaded session at which another session is opened. Below
	// it, callers batch best on a single connection.
	growLoad = 512
	// maxAcquires limits the unanswered acquires per session. It is well below the limit at which the
	// server applies backpressure and stops reading; otherwise a release could be stuck behind the acquires
	// that are waiting for it.
	maxAcquires = 8192
	// maxWatches limits the unanswered holders requests per session, for the same reason.
	maxWatches = 6144
	// maxRedirects limits the redirects that one call follows in quick succession.
	maxRedirects = 16

	// batchBytes is the approximate size of one Write: large enough for hundreds of requests, and small
	// enough that the waits encoded in it are not stale when they are sent.
	batchBytes = 64 << 10
	// frameOverhead exceeds the size of a request without its key and value.
	frameOverhead = 64
	// maxYield limits how long the writer keeps yielding to callers. When many goroutines are CPU-bound, a
	// single yield already takes that long.
	maxYield = 100 * time.Microsecond
	// drainTimeout is how long replies are still read after a failed write. A server that closes gracefully
	// has sent its replies first.
	drainTimeout = 200 * time.Millisecond
)

// session is one connection to a node, shared by any number of calls and served by a reader and a writer
// goroutine. The fields from out onward are guarded by Client.mu.
type session struct {
	c          *Client
	id         uint64
	conn       net.Conn
	raw        net.Conn // conn, or the connection beneath its TLS layer
	addr       target
	subscribed bool // see nodeConn
	generation generation
	wake       chan struct{} // wakes the writer
	readerDone chan struct{} // closed when the reader has exited
	added      atomic.Uint32 // counts the calls added to out
	urgent     atomic.Bool   // a renewal or a ping waits for the writer; see yieldToCallers

	out      []*call          // unsent calls, oldest first; those that have left the session are skipped
	next     int              // out[:next] is sent or skipped
	inWrite  []frame          // the requests in the current Write
	pending  map[uint64]*call // possibly sent and unanswered, by owner
	load     int              // calls in out and pending
	acquires int              // how many of those are acquires
	watches  int              // and how many are holders requests
	cancels  []uint64         // owners to cancel

	overdueAttempts map[uint64]*overdueAttempt // by owner

	peer    identity
	term    term // the epoch is the latest in which the node has led
	standby bool // the node does not lead; see standby.go

	waitAddedSinceRead bool // a call was added since the last read, within recentCall of an acquire or watch
	pingDelayed        bool // the timer is set for a longer silence than pingAfter; see allowedSilence
	pingDue            bool // the writer has yet to send the latest ping

	busyCause    error         // the cause of Busy replies, from the latest notice
	pingOwner    uint64        // of the latest ping
	pingSentAt   time.Duration // of the latest ping
	roundTrip    time.Duration // of the handshake or a recent ping, whichever was slower
	pingAt       time.Duration // time of a ping since which nothing has been read; see pingUnanswered
	silenceStart time.Duration // time of the last read, or when the session last became busy
	lastRead     time.Duration // time of the last read
	awaitsPong   bool          // calls are held back until a ping is answered; see pingFirstAfter
	timer                      // for the health check
	answered     bool          // a call has been answered since the handshake
	suspected    bool          // a reply is overdue: no new calls until the server responds
	suspectedAt  time.Duration // when it last became suspected
	draining     bool          // not the leader, or superseded: closed once it has no calls
	err          error         // why the session ended; nil while it is open
}

// frame records where a call's request begins in a write buffer.
type frame struct {
	off   int
	owner uint64 // not a *call, which may already have been answered and reused
}

// usable reports whether the session accepts new calls.
func (s *session) usable() bool { return s.err == nil && !s.suspected && !s.draining && !s.standby }

// overdue reports whether calls are waiting for replies from a suspected server.
func (s *session) overdue() bool { return s.err == nil && s.suspected && s.load > 0 }

// drained reports whether the session is due to be closed, because it takes no calls and awaits no reply.
func (s *session) drained() bool {
	return s.err == nil && s.draining && s.load == 0 && len(s.overdueAttempts) == 0
}

// add queues a call. Requires c.mu.
func (s *session) add(k *call, now time.Duration) {
	k.state = queued
	k.session = s
	s.count(k, 1)
	s.out = append(s.out, k)
	s.added.Add(1)
	if k.op == wire.OpKeep && k.relay == nil { // a gateway runs no jobs, and has many renewals to batch
		s.urgent.Store(true)
	}

	// Start the health check, or return it to its normal pace.
	s.waitAddedSinceRead = s.waitAddedSinceRead || now-s.c.lastWaitAt < recentCall
	if !s.timer.scheduled() || s.pingDelayed {
		s.silenceStart = now // no reply was due until now
		s.pingDelayed = false
		s.c.timers.schedule(&s.timer, now+pingAfter)
	}

	// An acquire on a dead connection would become indeterminate, so after a silence it waits for a pong. One with a
	// short wait does not: the ping could use up that wait, and could not become overdue within it.
	needsPong := k.op == wire.OpAcquire && !s.awaitsPong && now-s.lastRead > pingFirstAfter
	if needsPong && k.sendUntil()-now > minPingTimeout {
		s.awaitsPong = true
		s.pingAll(now)
	}

	poke(s.wake)
}

// detach removes a call from the session's load counts. Requires c.mu.
func (s *session) detach(k *call) {
	k.session = nil
	s.count(k, -1)
}

// count adds delta to the load counts that include k.
func (s *session) count(k *call, delta int) {
	s.load += delta
	switch k.op {
	case wire.OpAcquire:
		s.acquires += delta
	case wire.OpHolders:
		s.watches += delta
	}
}

// drop forgets a possibly sent call; a late reply to it is ignored. Requires c.mu.
func (s *session) drop(k *call) {
	delete(s.pending, k.owner)
	s.detach(k)
}

// cancel asks the server to end the wait of an acquire or a holders request. Requires c.mu.
func (s *session) cancel(owner uint64) {
	s.cancels = append(s.cancels, owner)
	poke(s.wake)
}

// writeLoop is the session's writer goroutine. However the session ends, the writer settles its calls,
// because only the writer knows which bytes were sent.
func (s *session) writeLoop() {
	defer s.c.wg.Done()
	var buf []byte
	sent := 0 // bytes that the latest Write accepted

	for {
		<-s.wake
		s.yieldToCallers()

		var alive bool
		buf, alive = s.encode(buf[:0])
		if !alive {
			s.finish(sent)
			return
		}
		if len(buf) == 0 {
			continue
		}

		// A failed Write ends the session for every call, so allow the full transport timeout instead of
		// any one call's deadline.
		_ = s.conn.SetWriteDeadline(time.Now().Add(transportTimeout))
		n, err := s.conn.Write(buf)
		sent = n
		if err != nil || n < len(buf) {
			s.writeFailed(err) // wakes this loop, whose next encode reports the end
		}
	}
}

// yieldToCallers yields to runnable goroutines for as long as they keep adding calls, so that one Write
// carries them all.
//
// A yield puts the writer behind every runnable goroutine, which takes seconds beside a CPU-bound job. So a renewal is
// written at once. So is a ping, whose delay would count against the server.
func (s *session) yieldToCallers() {
	begun := time.Now()
	for !s.urgent.Load() {
		before := s.added.Load()
		runtime.Gosched()
		if s.added.Load() == before || time.Since(begun) > maxYield {
			return
		}
	}
}

// encode appends the pending requests to buf. It runs just before the Write, so this is where waits are
// recomputed and calls past their send deadline are failed.
func (s *session) encode(buf []byte) (_ []byte, alive bool) {
	c := s.c
	c.lock()
	defer c.unlock()
	if s.err != nil {
		return buf, false
	}

	select {
	case <-s.wake: // consume the wake-up for the calls encoded below
	default:
	}
	s.inWrite = s.inWrite[:0]
	now := c.now()

	var owners acquireOwners
	for !s.awaitsPong && s.next < len(s.out) && len(buf) < batchBytes {
		k := s.out[s.next]
		s.out[s.next] = nil
		s.next++
		if !s.hasQueued(k) {
			continue
		}
		if s.rejectUnsendable(k, now) {
			continue
		}

		// An owner that was drawn earlier, while the call waited for a leader, would be part of a memory image taken
		// meanwhile. A request that is sent again because it was definitely not executed keeps its owner.
		if k.owner == 0 && k.op == wire.OpAcquire {
			k.owner = owners.next(len(s.out) - s.next)
		} else if k.owner == 0 {
			k.owner = newOwner()
		}

		// Everything that allocates comes before k.append reads the clock. An allocation can wait for the garbage
		// collector, and the frame would then understate how long the call has waited.
		s.pending[k.owner] = k
		s.inWrite = append(s.inWrite, frame{len(buf), k.owner})
		buf = k.append(slices.Grow(buf, len(k.key)+frameOverhead), now)
		k.state = possiblySent
		k.sentAt = now
		k.sentTo = s.term
		if k.op != wire.OpAcquire && k.timer.at > now+k.attemptTimeout {
			c.timers.schedule(&k.timer, now+k.attemptTimeout) // it waited for a session; the attempt starts now
		}
	}
	switch {
	case s.next == len(s.out):
		s.out = s.out[:0]
		s.next = 0
		s.urgent.Store(false)
	case !s.awaitsPong:
		poke(s.wake) // the rest goes with the next Write
	}

	// Cancels and the ping of the health check are sent even while the calls wait for a pong.
	for _, owner := range s.cancels {
		buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpCancel, Owner: owner})
	}
	s.cancels = s.cancels[:0]
	if s.pingDue {
		s.pingDue = false
		buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpPing, Owner: s.pingOwner})
	}
	return buf, true
}

// hasQueued reports whether an entry of s.out is still to be sent here. A call that ends or moves to another session
// leaves its entry behind. Requires c.mu.
func (s *session) hasQueued(k *call) bool { return k.state == queued && k.session == s }

// rejectUnsendable settles a queued call that must not be sent on this session, and reports whether it did.
// Requires c.mu.
func (s *session) rejectUnsendable(k *call, now time.Duration) bool {
	var kind, cause error
	hasToken := k.op == wire.OpKeep || k.op == wire.OpRelease
	switch {
	case now >= k.sendUntil():
		kind, cause = k.unsentError()
	case k.op == wire.OpKeep && k.lock != nil && !k.lock.renewable():
		// Renewing would keep the key locked for another lease.
		kind = ErrNotHeld
		cause = k.lock.endReason()
	case hasToken && k.generation != s.generation:
		// In this cluster the same token may be another client's grant.
		kind = ErrNotHeld
		cause = s.c.replacedErr
	case k.relay != nil && !s.acceptRelayed(k.relay):
		kind = ErrTimeout // see relay.Request.Leader
	default:
		return false
	}

	k.settleUnsent(kind, cause)
	return true
}

// drain moves the unsent calls to other sessions, and closes this one once it has no calls. Requires c.mu.
func (s *session) drain(now time.Duration) {
	s.draining = true
	s.requeueUnsent()
	s.c.timers.schedule(&s.timer, now) // it may have no outstanding calls
}

// writeFailed fails the session, but lets the reader drain the replies that were already sent.
func (s *session) writeFailed(err error) {
	if err == nil {
		err = errors.New("short write")
	}
	_ = s.conn.SetReadDeadline(time.Now().Add(drainTimeout))

	s.c.lock()
	s.fail(fmt.Errorf("write to %s: %w", s.addr, err))
	s.c.unlock()
}

// fail marks the session as ended and wakes the writer, which calls finish. Requires c.mu.
func (s *session) fail(err error) {
	if s.err != nil {
		return
	}

	s.err = err
	s.c.timers.unschedule(&s.timer)
	s.c.removeSession(s)
	poke(s.wake)
}

// abort fails the session and resets the connection, discarding unsent data so that an abandoned request
// cannot arrive later. Requires c.mu.
func (s *session) abort(err error) {
	s.fail(fmt.Errorf("session with %s aborted: %w", s.addr, err))
	s.c.afterUnlock(func() { reset(s.raw) })
}

// finish disposes of the calls of an ended session. Unsent calls move to another session. Of those that may
// have been sent, acquires become indeterminate and the others are retried. sent is the number of bytes
// that the last Write accepted.
func (s *session) finish(sent int) {
	c := s.c

	// The unsent calls need not wait for the reader.
	c.lock()
	now := c.now()
	s.requeueUnsent()
	s.requeueUnwritten(sent) // these are older, so they go in front
	c.assignCalls(now)
	c.unlock()

	<-s.readerDone // replies that arrived before the failure still count
	_ = s.raw.Close()

	// The remaining calls will get no reply. An acquire is not idempotent, so it is never sent again.
	c.lock()
	now = c.now()
	for _, k := range s.pending {
		s.drop(k)
		switch {
		case k.op == wire.OpAcquire:
			k.scope = ScopeSession
			cause := k.abandonErr
			if cause == nil {
				cause = s.err
			}
			k.settleUnanswered(cause)
		default:
			k.prepareRetry()
			c.enqueue(k)
		}
	}

	c.logLocked(slog.LevelDebug, "session ended", "addr", s.addr.Name, "reason", s.err)
	s.reportDisconnected(s.err)
	c.assignCalls(now)
	c.unlock()
}

// reportDisconnected calls the hook if this was a session with the leader until now. Requires c.mu.
func (s *session) reportDisconnected(why error) {
	if f := s.c.cfg.hooks.Disconnected; f != nil && !s.standby {
		s.c.queueEvent(func() { f(s.addr.Name, why) })
	}
}

// requeueUnwritten requeues the calls of the last Write of which no byte was accepted. Requires c.mu.
func (s *session) requeueUnwritten(sent int) {
	// Go backwards, because requeue puts each call in front.
	for i := len(s.inWrite) - 1; i >= 0; i-- {
		f := s.inWrite[i]
		if f.off < sent { // this frame was at least begun, and so were all before it
			break
		}
		if k := s.pending[f.owner]; k != nil {
			s.drop(k)
			s.c.requeue(k)
		}
	}
	s.inWrite = nil
}

// requeueUnsent requeues the calls that have not been passed to Write. Requires c.mu.
func (s *session) requeueUnsent() {
	// Go backwards, because requeue puts each call in front.
	for i := len(s.out) - 1; i >= s.next; i-- {
		if k := s.out[i]; k != nil && s.hasQueued(k) {
			s.detach(k)
			s.c.requeue(k)
		}
	}
	s.out = nil
	s.next = 0
}
