package frontend

import (
	"cmp"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
	"github.com/holdfast-lock/holdfast/wire"
)

// grantRef names one exact grant.
type grantRef struct {
	key   string
	token uint64
}

// grantMark records the offset of an Acquired frame in a buffer, so that a grant whose frame never
// reached the socket can be released.
type grantMark struct {
	off int
	grantRef
}

// output is a run of encoded replies.
type output struct {
	buf     []byte
	sent    int // bytes of buf that flush has written directly; the writer continues from there
	marks   []grantMark
	replies int // replies in buf that hold an in-flight slot
	// pageBytes is the size of the pages of holders in buf, which do not count towards the outbox's limit.
	// maxPageBacklog bounds it, except for the pages of one holder, which the session's in-flight slots bound.
	pageBytes int
}

func (o *output) reset() {
	clear(o.marks) // otherwise an idle session would retain the keys
	*o = output{buf: o.buf[:0], marks: o.marks[:0]}
}

// unsent returns the grants whose frame starts at or after offset n. A frame that has been begun counts as sent.
func (o *output) unsent(n int) []grantRef {
	var refs []grantRef
	for _, m := range o.marks {
		if m.off >= n {
			refs = append(refs, m.grantRef)
		}
	}
	return refs
}

const (
	// maxIdleBuf is the largest buffer that an idle session retains, and smallIdleBuf while there are many sessions.
	maxIdleBuf, smallIdleBuf = 16 << 10, 512
	// writeChunk is the maximum size of one write. Each write gets its own timeout, so a slow reader
	// still makes progress.
	writeChunk = 64 << 10
	// maxDirectWrite is the most output that flush tries to write itself.
	maxDirectWrite = 4 << 10
	// flushGroup is the number of sessions that one goroutine flushes.
	flushGroup = 64
)

// outbox is the bounded output buffer of one session. Any goroutine may put a reply into it. The writer
// goroutine exists only while there is output, so an idle session costs none, and all replies of one
// batch are sent in one write.
type outbox struct {
	conn    net.Conn
	limit   int
	timeout time.Duration
	budget  *replyBudget // shared by all sessions
	onSent  func(n int)  // called with the number of replies handed to the socket
	fail    func()       // aborts the session
	// wake, if set, tells the session's reader to call write. There is then no writer goroutine.
	wake chan struct{}

	mu      sync.Mutex
	idle    sync.Cond  // signalled when the writer stops
	pending output     // put and not yet taken by the writer
	sending int        // bytes taken by the writer
	spare   output     // the writer's other buffer
	writing bool       // a writer goroutine exists
	closed  bool       // put accepts no more replies
	lost    []grantRef // grants whose frame was never handed to the socket
}

func newOutbox(conn net.Conn, limit int, timeout time.Duration, budget *replyBudget, onSent func(int), fail func()) *outbox {
	o := &outbox{conn: conn, limit: limit, timeout: timeout, budget: budget, onSent: onSent, fail: fail}
	o.idle.L = &o.mu
	return o
}

// put appends one reply. It appends nothing and returns false if the session is closed, or must be
// closed because its client is not reading.
func (o *outbox) put(r *wire.Reply, grant grantRef) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.closed || len(o.pending.buf)-o.pending.pageBytes >= o.limit {
		return false
	}

	off := len(o.pending.buf)
	if (r.Op == wire.OpMoved || r.Op == wire.OpDone) && off >= o.limit/2 {
		r.Text = nil // earlier replies carry the address or the label; leave space to answer every request
	}
	buf, err := wire.AppendReply(o.pending.buf, r)
	if err != nil {
		return false // a reply we cannot encode is a bug; the session closes
	}
	o.pending.buf = buf
	o.budget.add(len(buf) - off)

	switch r.Op {
	case wire.OpHelloOK, wire.OpWelcome, wire.OpKnown:
		return true // these hold no in-flight slot
	case wire.OpAcquired, wire.OpGranted:
		o.pending.marks = append(o.pending.marks, grantMark{off, grant})
	case wire.OpPage:
		o.pending.pageBytes += len(buf) - off
	}
	o.pending.replies++
	return true
}

// recycle empties output that has been sent. It keeps the buffer unless that is too large for an idle session.
func (o *outbox) recycle(out *output) {
	out.reset()
	size := cap(out.buf)
	tooLarge := size > maxIdleBuf || (size > smallIdleBuf && o.budget.manySessions.Load())
	if tooLarge {
		*out = output{}
	}
}

// size returns the number of bytes not yet written to the socket.
func (o *outbox) size() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.pending.buf) + o.sending
}

// setLimit changes the limit on pending output.
func (o *outbox) setLimit(limit int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.limit = limit
}

// flush sends the pending output. What the socket does not take at once is left to the writer.
func (o *outbox) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.writing || o.closed || len(o.pending.buf) == 0 {
		return
	}
	if o.wake != nil {
		o.signal()
		return
	}

	// A short batch usually fits in the socket's buffer, and then needs no goroutine.
	if c, ok := o.conn.(nonblock.Socket); ok && len(o.pending.buf) <= maxDirectWrite {
		o.pending.sent, _ = c.TryWrite(o.pending.buf) // after an error the writer's attempt fails too
		if o.pending.sent == len(o.pending.buf) {
			o.budget.add(-o.pending.sent)
			o.onSent(o.pending.replies)
			o.recycle(&o.pending)
			return
		}
	}

	o.writing = true
	go o.write()
}

// signal wakes a reader that writes the output itself. It never blocks.
func (o *outbox) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// flushAll flushes the outboxes of the sessions. Many are divided among goroutines, to use more cores and to
// let the caller continue.
func flushAll(sessions []*session) {
	for len(sessions) > flushGroup {
		go flushEach(slices.Clone(sessions[:flushGroup]))
		sessions = sessions[flushGroup:]
	}
	flushEach(sessions)
}

func flushEach(sessions []*session) {
	for _, s := range sessions {
		s.out.flush()
	}
}

// write is the writer goroutine. It exits when nothing is left to write or a write fails; after a
// failure the reader closes the session.
func (o *outbox) write() {
	o.mu.Lock()
	defer o.mu.Unlock()

	for len(o.pending.buf) > 0 && !o.closed {
		// Swap the buffers, so that put can continue while the write blocks.
		out := o.pending
		o.pending = o.spare
		o.sending = len(out.buf)

		o.mu.Unlock()
		written, err := o.send(out.buf, out.sent)
		if err != nil {
			o.fail()
		}
		o.onSent(out.replies)
		o.mu.Lock()

		o.budget.add(-o.sending)
		o.sending = 0
		if err != nil {
			o.closed = true
			o.lost = append(o.lost, out.unsent(written)...)
		}
		o.recycle(&out)
		o.spare = out
	}

	o.writing = false
	o.idle.Broadcast()
}

// send writes b[n:] to the socket and returns how much of b has been written.
func (o *outbox) send(b []byte, n int) (int, error) {
	var err error
	for n < len(b) && err == nil {
		m := 0
		_ = o.conn.SetWriteDeadline(time.Now().Add(o.timeout))
		m, err = o.conn.Write(b[n:min(n+writeChunk, len(b))])
		n += m
	}

	// TLS may need to write during a later read, which must not fail on this deadline.
	if _, encrypted := o.conn.(*nonblock.TLS); encrypted {
		_ = o.conn.SetWriteDeadline(time.Time{})
	}
	return n, err
}

// forceClose closes the underlying connection without a TLS close_notify. Sending one could block on a
// client that is not reading, and with it every goroutine that ends a session.
func forceClose(conn net.Conn) {
	if c, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = c.NetConn()
	}
	_ = conn.Close()
}

// drain waits until everything put so far is written or the socket failed.
// The write timeout bounds it.
func (o *outbox) drain() {
	if o.wake != nil {
		o.write()
		return
	}

	o.flush()
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.writing {
		o.idle.Wait()
	}
}

// shut closes the connection and returns the grants whose Acquired frame was
// never handed to the socket. After it put accepts nothing.
func (o *outbox) shut() []grantRef {
	forceClose(o.conn) // first, so that a blocked writer returns

	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	for o.writing {
		o.idle.Wait()
	}

	// If the writer has not taken over a partial direct write, the start of the pending output is on the socket. The
	// client may be using those grants, so they must not be released.
	lost := append(o.lost, o.pending.unsent(o.pending.sent)...)
	o.lost = nil

	o.budget.add(-len(o.pending.buf))
	o.pending = output{}
	o.spare = output{}
	return lost
}

// maxUnreadBytes limits the unread replies of all sessions together. Each session has its own limit too,
// but there can be thousands of sessions.
const maxUnreadBytes = 128 << 20

// replyBudget counts the bytes of unread replies across all sessions.
type replyBudget struct {
	bytes        atomic.Int64
	manySessions atomic.Bool // there are more than safeSessions
	limit        int64
	onExceeded   func() // called, from any goroutine, when bytes exceeds limit
}

func (b *replyBudget) add(n int) {
	if b.bytes.Add(int64(n)) > b.limit && n > 0 {
		b.onExceeded()
	}
}

// shedSlowReaders aborts the sessions with the most unread output until half of the budget is free.
func (s *Server) shedSlowReaders() {
	if !s.shedding.CompareAndSwap(false, true) {
		return
	}

	// The caller may hold an outbox's mutex, which size needs.
	go func() {
		defer s.shedding.Store(false)

		type load struct {
			sess  *session
			bytes int
		}
		var loads []load
		s.mu.Lock()
		for sess := range s.sessions {
			loads = append(loads, load{sess, cmp.Or(sess.call.Load(), sess.out).size()})
		}
		s.mu.Unlock()
		slices.SortFunc(loads, func(a, b load) int { return cmp.Compare(b.bytes, a.bytes) })

		closed := 0
		excess := s.replyBudget.bytes.Load() - s.replyBudget.limit/2
		for _, l := range loads {
			if excess <= 0 || l.bytes == 0 { // the rest of the excess was written meanwhile
				break
			}
			l.sess.abort()
			excess -= int64(l.bytes)
			closed++
		}
		if closed > 0 && s.allowWarning() { // rate-limited: aborted sessions count until they have closed
			s.log.Warn("unread replies exceed the memory budget; closed the sessions with the largest backlog", "sessions", closed)
		}
	}()
}
