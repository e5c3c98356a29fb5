package client

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// batchBytes is about how much goes into one Write: large enough for
	// hundreds of requests, small enough that a wait in it is not stale.
	batchBytes = 64 << 10
	// maxYield is how long the writer goes on letting others go first. Where many compute,
	// one time takes long enough.
	maxYield = 100 * time.Microsecond
	// drainTime is how long replies are still read after a failed write: a
	// server that closes politely has sent them before.
	drainTime = 200 * time.Millisecond
	// quietTime without a byte from a server that owes an answer brings a ping;
	// suspectTime without an answer to it makes calls avoid the session and look for
	// another leader. The session is closed deadTime after the ping, or replacedTime if one was
	// found at another address: by then TCP has tried three times to get through. Half-open connections report no error, and neither does a frozen server.
	// After provenTime without a word from the server the connection has to prove that it still leads
	// somewhere, or it would swallow an acquire. All else is repeated if need be.
	quietTime    = 500 * time.Millisecond
	provenTime   = time.Second
	suspectTime  = 500 * time.Millisecond
	replacedTime = time.Second
	deadTime     = 5 * time.Second
)

// session is one connection to a leader, shared by any number of calls: a
// reader and a writer goroutine. Everything below conn is guarded by Client.mu.
type session struct {
	c    *Client
	conn net.Conn
	raw  net.Conn // conn, or what is under its TLS
	addr string
	wake chan struct{} // the writer has something to do
	read chan struct{} // closed when the reader has ended

	out       []*call          // not sent, oldest first; those no longer ours are skipped
	next      int              // out[:next] is sent or skipped
	inWrite   []frame          // what the running Write carries
	pending   map[uint64]*call // possibly sent and unanswered, by owner
	load      int              // calls in out and pending
	acquires  int              // of them, acquires
	cancels   []uint64         // owners to cancel
	pingDue   bool
	pingOwner uint64
	pingAt    time.Duration // of an unanswered ping; 0 = none
	lastRead  time.Duration // or when it began to owe an answer
	heard     time.Duration // of the last read
	proving   bool          // it was quiet for long: nothing but a ping goes until that is answered
	timer                   // of the health check
	answered  bool          // by any reply since the greeting
	avoided   bool          // overdue: nothing new goes here until it answers
	replaced  bool          // overdue, and another address leads
	draining  bool          // not the leader, or replaced: ends when it owes nothing
	err       error         // why it has ended; nil while it lives
}

// frame is where a call's request begins in a written buffer.
type frame struct {
	off   int
	owner uint64 // not the call, which may be answered and in use for another request
}

// usable reports whether new calls may go here.
func (s *session) usable() bool { return s.err == nil && !s.avoided && !s.draining }

// overdue reports whether calls wait for the answers of a server that seems gone.
func (s *session) overdue() bool { return s.err == nil && s.avoided && s.load > 0 }

// add queues a call. Needs c.mu.
func (s *session) add(k *call, now time.Duration) {
	k.state, k.session = queued, s
	s.load++
	if k.op == wire.OpAcquire {
		s.acquires++
	}
	s.out = append(s.out, k)
	if s.timer.pos == 0 {
		s.lastRead = now // nothing was owed until now
		s.c.schedule(&s.timer, now+quietTime)
	}
	if k.op == wire.OpAcquire && !s.proving && now-s.heard > provenTime {
		s.proving = true
		if s.pingAt == 0 {
			s.ping(now)
		}
	}
	poke(s.wake)
}

// leave takes a call off the session's account. Needs c.mu.
func (s *session) leave(k *call) {
	k.session = nil
	s.load--
	if k.op == wire.OpAcquire {
		s.acquires--
	}
}

// drop forgets a possibly sent call; a late reply to it is ignored. Needs c.mu.
func (s *session) drop(k *call) {
	delete(s.pending, k.owner)
	s.leave(k)
}

// cancel asks the server to take an acquire out of its queue. Needs c.mu.
func (s *session) cancel(owner uint64) {
	s.cancels = append(s.cancels, owner)
	poke(s.wake)
}

// writeLoop is the session's writer. Whatever ends a session, it is this
// goroutine that settles its calls, because it alone knows what was sent.
func (s *session) writeLoop() {
	defer s.c.wg.Done()
	var buf []byte
	sent := 0
	for {
		<-s.wake
		s.c.gather()
		var alive bool
		buf, alive = s.encode(buf[:0])
		if !alive {
			s.finish(sent)
			return
		}
		if len(buf) == 0 {
			continue
		}
		// A failed Write ends the session for all, so it has all the time that there is.
		_ = s.conn.SetWriteDeadline(time.Now().Add(transport))
		n, err := s.conn.Write(buf)
		sent = n
		if err != nil || n < len(buf) {
			s.writeFailed(err)
		}
	}
}

// gather lets others go first that are ready to run, for as long as some of them post
// calls: one Write carries all.
func (c *Client) gather() {
	c.openPost()
	for begun := time.Now(); ; {
		before := c.posted.Load()
		runtime.Gosched()
		if c.posted.Load() == before || time.Since(begun) > maxYield {
			return
		}
	}
}

// encode takes what is due into buf. This is the last moment before the bytes go: waits are
// recomputed and what is too late is not sent.
func (s *session) encode(buf []byte) (_ []byte, alive bool) {
	c := s.c
	c.lock()
	defer c.unlock()
	c.closePost()
	if s.err != nil {
		return buf, false
	}
	select {
	case <-s.wake: // for what is taken now
	default:
	}
	s.inWrite = s.inWrite[:0]
	now := c.now()
	for !s.proving && s.next < len(s.out) && len(buf) < batchBytes {
		k := s.out[s.next]
		s.out[s.next] = nil
		s.next++
		if k.state != queued || k.session != s {
			continue
		}
		if now >= k.sendUntil() {
			kind, cause := c.notSent(k)
			c.settleUnsent(k, kind, cause)
			continue
		}
		if k.op == wire.OpKeep && k.lock != nil && k.lock.state != held {
			c.settleUnsent(k, ErrNotHeld, k.lock.why()) // or the key would stay taken for one lease more
			continue
		}
		off := len(buf)
		buf = k.append(buf, now)
		k.state, k.sentAt = possiblySent, now
		s.pending[k.owner] = k
		s.inWrite = append(s.inWrite, frame{off, k.owner})
		if k.op != wire.OpAcquire && k.at > now+k.patience {
			c.schedule(&k.timer, now+k.patience) // it had waited for a session
		}
	}
	switch {
	case s.next == len(s.out):
		s.out, s.next = s.out[:0], 0
	case !s.proving:
		poke(s.wake) // the rest goes with the next Write
	}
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

// append encodes the call's request as of now. Its parts were checked before
// it was submitted, so it cannot be refused here.
func (k *call) append(buf []byte, now time.Duration) []byte {
	k.waitSent = k.wireWait(now)
	req := wire.Request{Op: k.op, Wait: k.waitSent, Lease: k.lease, Owner: k.owner, Token: k.token}
	req.Text = append(k.c.scratch[:0], k.key...) // guarded by c.mu like all of this
	buf, err := wire.AppendRequest(buf, &req)
	if err != nil {
		panic(fmt.Sprintf("holdfast client: unchecked request: %v", err))
	}
	return buf
}

// writeFailed ends the session, but reads what the server had already said.
func (s *session) writeFailed(err error) {
	if err == nil {
		err = errors.New("short write")
	}
	_ = s.conn.SetReadDeadline(time.Now().Add(drainTime))
	s.c.lock()
	s.fail(fmt.Errorf("write to %s: %w", s.addr, err))
	s.c.unlock()
}

// fail marks the session as ended; the writer does the rest. Needs c.mu.
func (s *session) fail(err error) {
	if s.err != nil {
		return
	}
	s.err = err
	s.c.unschedule(&s.timer)
	s.c.forget(s)
	poke(s.wake)
}

// abort ends the session at once and throws away what its socket has not sent
// yet, so that a request given up here does not arrive later. Needs c.mu.
func (s *session) abort(err error) {
	s.fail(fmt.Errorf("session with %s given up: %w", s.addr, err))
	s.c.later(func() { reset(s.raw) })
}

// finish settles every call of an ended session: what the connection did not
// take moves on, what it may have sent is unknown unless it may be repeated.
// sent is how many bytes the last Write took.
func (s *session) finish(sent int) {
	c := s.c
	c.lock()
	now := c.now()
	s.unqueue()
	s.unsend(sent) // goes in front of what came later
	c.pump(now)
	c.unlock()

	<-s.read // replies that came before the end still count
	_ = s.raw.Close()

	c.lock()
	now = c.now()
	for _, k := range s.pending {
		s.drop(k)
		switch {
		case k.op == wire.OpAcquire:
			k.scope = ScopeSession
			cause := k.left
			if cause == nil {
				cause = s.err
			}
			c.settleUnanswered(k, cause)
		default:
			k.repeat()
			c.enqueue(k)
		}
	}
	c.say(slog.LevelDebug, "session ended", "addr", s.addr, "reason", s.err)
	if f := c.cfg.hooks.Disconnected; f != nil {
		why := s.err
		c.news(func() { f(s.addr, why) })
	}
	c.pump(now)
	c.unlock()
}

// unsend takes back the calls of the last Write of which the connection took
// not one byte. Needs c.mu.
func (s *session) unsend(sent int) {
	for i := len(s.inWrite) - 1; i >= 0; i-- {
		f := s.inWrite[i]
		if f.off < sent {
			break
		}
		if k := s.pending[f.owner]; k != nil {
			s.drop(k)
			s.c.requeue(k)
		}
	}
	s.inWrite = nil
}

// unqueue takes back what was not sent. Needs c.mu.
func (s *session) unqueue() {
	for i := len(s.out) - 1; i >= s.next; i-- {
		if k := s.out[i]; k != nil && k.state == queued && k.session == s {
			s.leave(k)
			s.c.requeue(k)
		}
	}
	s.out, s.next = nil, 0
}
