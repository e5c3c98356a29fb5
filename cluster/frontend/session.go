package frontend

import (
	"errors"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// readChunk is the maximum number of buffered requests passed to the sequencer in one message.
const readChunk = 128

// requestOverhead is the typical size of a request frame without its key.
const requestOverhead = 16

// socketClockTick is the coarsest resolution of inputAge.
const socketClockTick = 10 * time.Millisecond

// request is a decoded request, as passed to the sequencer.
type request struct {
	op     wire.Op
	limit  uint32
	result uint32
	owner  uint64
	token  uint64
	known  uint64 // holders: the version that the client has; find: the owner to look for; shorten: the lease version
	key    []byte // part of inbound.keys
	value  string
	readAt timestamp

	wait, lease, delay, waited, period, age time.Duration
}

// inbound is one batch of requests from one session.
type inbound struct {
	sess *session
	reqs []request
	keys []byte   // the keys of reqs, concatenated
	next *inbound // a poller chains the batches of one round
}

// add appends a copy of req.
func (in *inbound) add(req *wire.Request, readAt timestamp) {
	in.keys = append(in.keys, req.Text...)
	// Fields that are added or ORed together are alternatives: each op sets at most one of them.
	in.reqs = append(in.reqs, request{
		op:     req.Op,
		limit:  max(req.Limit, 1),
		result: req.Result,
		owner:  req.Owner,
		token:  req.Token,
		known:  req.HoldersVersion | req.Holder | req.LeaseVersion,
		key:    in.keys[len(in.keys)-len(req.Text):],
		value:  string(req.Value),
		readAt: readAt,
		wait:   time.Duration(req.Wait)*time.Second + millis(req.WaitMS),
		lease:  time.Duration(req.Lease)*time.Second + millis(req.LeaseMS),
		delay:  millis(req.DelayMS),
		waited: millis(req.WaitedMS) + millis(req.CallMS),
		period: millis(req.PeriodMS),
		age:    millis(req.AgeMS),
	})
}

func (in *inbound) onlyRenewals() bool {
	return !slices.ContainsFunc(in.reqs, func(r request) bool { return r.op != wire.OpKeep && r.op != wire.OpKeepExt })
}

// session is one client connection. Its reader goroutine decodes requests and
// ends the session; the sequencer decides them; the outbox writes the replies.
type session struct {
	srv    *Server
	conn   net.Conn
	tls    *nonblock.TLS // conn, if it is encrypted
	socket syscall.Conn  // beneath conn; nil if there is none
	addr   string
	out    *outbox
	read   *wire.RequestReader
	label  atomic.Pointer[string] // from the hello
	call   atomic.Pointer[outbox] // of the running call, if this is a gateway's Conn
	authState
	client *activity.Counter // like identity, immutable from the first request on

	// Flow control. The reader blocks on flowCond at the in-flight limit and at the quota.
	flowMu      sync.Mutex
	flowCond    sync.Cond
	inflight    int
	maxInflight int  // current limit; lower before authentication
	quotaUsed   int  // requests that count against sessionQuota
	closing     bool // the session is closing, so the reader must not block

	movedAt    atomic.Int64 // monotonic time at which the grace period began, or 0; see graceStarted
	usedAt     atomic.Int64 // monotonic time of the latest reply other than to a ping, to within a second
	subscribed atomic.Bool  // the hello asked for announcements, so Moved does not end the session
	in         *inbound     // owned by the reader: requests not yet submitted; nil if none
	version2   bool         // set by the reader at the hello, before it submits any request
	gotFrame   bool         // owned by the reader: a complete frame has arrived
	frameStart time.Time    // owned by the reader: when the unfinished frame began

	// Owned by the reader, or by the poller while the session is lent to it. That includes the fields above.
	unread  []byte // input that the poller has read, and the decoder has not
	polled  bool   // the poller is decoding, so reads must not block
	pollErr error  // what ended the session while it was lent

	// Owned by the sequencer.
	waiters            sessionWaiters
	reachability       reachability
	unmatchedCancels   uint32   // cancels that found no queued acquire (being granted, or answered)
	lastUnmatchedOwner uint64   // owner of the latest such cancel
	due                waitList // holders requests that wait for space in the outbox
	lastNotice         string   // the text of the latest notice
	backlogged         bool     // in the sessions of a pageLane
	probed             bool     // a probe has been held, which happens at most once
	toldMembers        string   // the list that the session was last sent; see replyView
	dirty              bool     // has unflushed output
	indeterminate      bool     // one of its requests has an unknown outcome
	closed             bool     // the session has ended and takes no more replies
}

func newSession(srv *Server, conn net.Conn) *session {
	s := &session{srv: srv, conn: conn, addr: conn.RemoteAddr().String()}
	s.tls, _ = conn.(*nonblock.TLS)
	s.out = newOutbox(conn, srv.cfg.WriteBufferBytes, srv.cfg.WriteTimeout, &srv.replyBudget, s.releaseSlots, s.abort)
	s.read = wire.NewRequestReader2(sessionReader{s})

	s.maxInflight = srv.cfg.MaxInflightPerSession
	s.flowCond.L = &s.flowMu
	empty := ""
	s.label.Store(&empty)
	return s
}

// run reads until the session ends, then closes it and tells the sequencer.
func (s *session) run() {
	err := s.authenticateTLS()
	if err == nil {
		s.nameClient()
		err = s.readLoop()
	}

	if err == nil || s.graceStarted() {
		s.closeGracefully()
	}

	s.flowMu.Lock()
	s.closing = true
	s.flowCond.Broadcast()
	s.flowMu.Unlock()

	lost := s.out.shut()
	s.srv.sessionEnded(s, lost)
	s.srv.clients.Leave(s.client, s.srv.mono())
}

// readLoop returns nil if the final reply is in the outbox and the session should close gracefully, or
// an error if the connection is unusable.
func (s *session) readLoop() error {
	polled, _ := s.socket.(*polledConn)
	sendsLittle := false // the latest batch was small enough for the poller
	for {
		var err error
		if sendsLittle && polled != nil {
			err = s.lend(polled)
		}
		if err == nil {
			err = s.readSome()
		}
		sendsLittle = s.in != nil && len(s.in.keys)+len(s.in.reqs)*requestOverhead < pollReadSize/2

		// The requests that were read before an error are still executed.
		if !s.submit() {
			return io.ErrClosedPipe
		}
		if err != nil {
			var refusal *wire.Refusal
			if errors.As(err, &refusal) {
				return nil
			}
			return err
		}
		s.out.flush()
	}
}

// submit passes the requests read so far to the sequencer. It returns false if the server is stopping.
func (s *session) submit() bool {
	return s.in == nil || s.srv.deliver(s.takeInbound(), true)
}

// takeInbound returns the requests read so far, once they fit in the session's quota.
func (s *session) takeInbound() *inbound {
	in := s.in
	s.in = nil
	s.srv.unhandled.Add(int64(len(in.reqs)))
	s.acquireQuota(len(in.reqs))
	return in
}

// readSome blocks for one request, then also reads those already buffered behind it. It takes an inbound
// from the pool only after the first request, so an idle session holds none.
func (s *session) readSome() error {
	var readAt timestamp // time of the first request; the others had arrived by then
	chunk := readChunk
	for s.in == nil || ((s.read.Buffered() || s.hasPolledInput()) && len(s.in.reqs) < chunk) {
		var req wire.Request
		err := s.read.Read(&req)
		s.frameStart = time.Time{}
		refusal, refused := errors.AsType[*wire.Refusal](err)
		switch {
		case refused:
			s.gotFrame = true
			if err := s.refuse(refusal); err != nil {
				return err
			}
			continue
		case err != nil:
			return err
		}

		// A session whose identity comes from its certificate joins the session pools at its first frame, which tells
		// whether the client understands a refusal.
		if s.pooledAs != s.identity && !s.mustAuthenticate() {
			if err := s.applyIdentityLimits(&req); err != nil {
				return err
			}
		}
		if req.Op == wire.OpHello || req.Op == wire.OpSecret {
			if err := s.handleHandshake(&req); err != nil {
				return err
			}
			continue
		}

		s.gotFrame = true
		s.gotRequest = true
		if s.srv.cfg.Access != nil && !s.authorized(&req) {
			if err := s.rejectForbidden(&req); err != nil {
				return err
			}
			continue
		}
		// A cancel has no reply of its own, so it takes no slot.
		if req.Op != wire.OpCancel && !s.waitForSlot() {
			return net.ErrClosed
		}

		// This must follow waitForSlot, which may submit the batch.
		if s.in == nil {
			if !s.polled && s.srv.congested() {
				s.in = new(inbound) // one from the pool may be large
				chunk = congestedChunk
			} else {
				s.in = s.srv.inbounds.Get().(*inbound)
			}
			s.in.sess = s
			s.in.reqs = s.in.reqs[:0]
			s.in.keys = s.in.keys[:0]
			readAt = s.srv.now()
		}

		if s.socket != nil && millis(req.WaitedMS) > socketClockTick {
			// A new leader may read a fleet's sockets late and in any order, which must not reorder the waiters. So the
			// time that the request has spent in the socket counts as waited.
			age := inputAge(s.socket) - (s.srv.mono() - readAt.mono)
			req.WaitedMS += uint32(max(age-socketClockTick, 0).Milliseconds())
		}
		s.in.add(&req, readAt)
	}
	return nil
}

// hasPolledInput reports whether the poller is decoding, and has read input that the decoder has yet to take.
func (s *session) hasPolledInput() bool { return s.polled && len(s.unread) > 0 }

// handleHandshake answers a hello or secret frame.
func (s *session) handleHandshake(req *wire.Request) error {
	if req.Op == wire.OpSecret {
		return s.authenticateSecret(req)
	}
	if s.gotFrame {
		return s.refuse(&wire.Refusal{Code: wire.CodeLateHello, Owner: req.Owner, Reason: "hello must be the first frame of a session", Fatal: true})
	}

	s.gotFrame = true
	label := string(req.Text)
	s.label.Store(&label)
	s.nameClient()

	reply := &wire.Reply{Op: wire.OpHelloOK, Version: wire.Version, Owner: req.Owner}
	if req.Version == wire.Version2 {
		reply = welcome(s.srv.replicated, req.Owner)
		s.version2 = true
		if req.Owner == wire.StandbyOwner {
			s.srv.subscribe(s)
		}
	}
	s.out.put(reply, grantRef{})
	s.flushIfIdle()
	return nil
}

// refuse replies to invalid input. It returns r if the refusal is fatal to the session.
func (s *session) refuse(r *wire.Refusal) error {
	s.srv.stats.refused.Add(1)
	s.client.Count(activity.Refused, s.srv.mono())

	if !s.waitForSlot() {
		return net.ErrClosed
	}
	reply := wire.Reply{Op: wire.OpRefused, Code: r.Code, Owner: r.Owner, Text: []byte(r.Reason)}
	if !s.out.put(&reply, grantRef{}) {
		return net.ErrClosed
	}

	if r.Fatal {
		return r
	}
	s.flushIfIdle()
	return nil
}

// flushIfIdle writes the reader's own replies before it waits for input.
func (s *session) flushIfIdle() {
	if s.in == nil && !s.read.Buffered() {
		s.out.flush()
	}
}

// waitForSlot blocks until one more request may be in flight, and returns false if the session is
// closing. Before blocking it submits the requests already read, because only their replies can free a
// slot.
func (s *session) waitForSlot() bool {
	if s.acquireSlot(false) {
		return true
	}

	if !s.submit() {
		return false
	}
	s.out.flush()
	return s.acquireSlot(true)
}

// acquireSlot counts one more request as in flight. At the limit it returns false, or, if wait is set,
// blocks until a reply has been sent. It also returns false if the session is closing.
func (s *session) acquireSlot(wait bool) bool {
	s.flowMu.Lock()
	defer s.flowMu.Unlock()

	for s.inflight >= s.maxInflight && !s.closing {
		if !wait {
			return false
		}
		s.flowCond.Wait()
	}
	if s.closing {
		return false
	}

	s.inflight++
	return true
}

// acquireExtraSlot takes a slot, even at the limit, for a frame that answers no request. The outbox releases a slot
// for every frame that it sends, so the count would otherwise fall too low.
func (s *session) acquireExtraSlot() { s.addInflight(1) }

// releaseSlots frees the slots of n requests whose replies have been sent or never will be.
func (s *session) releaseSlots(n int) { s.addInflight(-n) }

func (s *session) addInflight(delta int) {
	s.flowMu.Lock()
	s.inflight += delta
	s.flowCond.Signal()
	s.flowMu.Unlock()
}

// sessionReader sets the applicable deadline before each read from the socket: none while idle, the
// first-frame timeout, the frame timeout (counted from the frame's first byte, so that trickling does
// not extend it), the authentication deadline, or the grace period after Moved.
type sessionReader struct{ s *session }

func (r sessionReader) Read(p []byte) (int, error) {
	s := r.s
	if len(s.unread) > 0 {
		n := copy(p, s.unread)
		s.unread = s.unread[n:]
		return n, nil
	}
	if s.polled {
		return 0, nonblock.ErrWouldBlock
	}

	var idleDeadline time.Time // set only once, so that TLS records without data do not extend it
	if !s.gotFrame {
		idleDeadline = time.Now().Add(s.srv.cfg.FirstFrameTimeout)
	}
	for {
		n, err := s.readWithDeadline(p, s.readDeadline(idleDeadline))
		// A read of TLS returns nothing after a part of a record, to which the frame timeout applies.
		empty := n == 0 && err == nil
		// The access rules may have come to include the session's certificate while it waited.
		knownInTime := n == 0 && errors.Is(err, os.ErrDeadlineExceeded) &&
			s.mustAuthenticate() && s.srv.cfg.Access.Knows(s.identity)
		if !empty && !knownInTime {
			return n, err
		}
	}
}

func (s *session) readWithDeadline(p []byte, deadline time.Time) (int, error) {
	if err := s.conn.SetReadDeadline(deadline); err != nil {
		return 0, err
	}
	// startGrace may have set its deadline just before ours, so check for it afterwards.
	if s.graceStarted() {
		_ = s.conn.SetReadDeadline(s.graceDeadline())
	}
	return s.conn.Read(p)
}

// readDeadline returns the deadline of the next read. idleDeadline applies if no other does.
func (s *session) readDeadline(idleDeadline time.Time) time.Time {
	if s.mustAuthenticate() && s.srv.cfg.Access.Knows(s.identity) {
		s.markAuthenticated() // the access rules now include its certificate
	}
	if s.mustAuthenticate() { // other frames do not extend the authentication deadline
		return s.authDeadline
	}

	partialRecord := s.tls != nil && s.tls.Partial()
	if partialRecord || s.read.Partial() {
		if s.frameStart.IsZero() {
			s.frameStart = time.Now()
		}
		return s.frameStart.Add(s.srv.cfg.FrameTimeout)
	}

	s.frameStart = time.Time{} // a record may have held no frame, as with a key update
	return idleDeadline
}

// These are the ways in which the server closes a session. The session's reader completes the close
// (session.run).

// graceExpired is a value of session.movedAt so far in the past that any grace period is over.
const graceExpired = math.MinInt64 / 2

// abort closes the connection immediately. The client cannot know the outcome of its unanswered
// requests. It is safe to call from any goroutine.
func (s *session) abort() {
	s.flowMu.Lock()
	s.closing = true
	s.flowCond.Broadcast()
	s.flowMu.Unlock()
	forceClose(s.conn)
}

func (s *session) isClosing() bool {
	s.flowMu.Lock()
	defer s.flowMu.Unlock()
	return s.closing
}

// isIdle reports whether the session is open and has no unanswered request.
func (s *session) isIdle() bool {
	s.flowMu.Lock()
	defer s.flowMu.Unlock()
	return !s.closing && s.inflight == 0
}

// startGrace starts the grace period after which a session that was answered Moved is closed.
func (s *session) startGrace() {
	now := max(int64(s.srv.mono()), 1) // 0 means that there is no grace period
	if s.movedAt.CompareAndSwap(0, now) {
		_ = s.conn.SetReadDeadline(s.graceDeadline())
	}
}

// graceStarted reports whether the session's grace period is running or over. Such a session is about to close, so it
// is not served, even if this node leads again.
func (s *session) graceStarted() bool { return s.movedAt.Load() != 0 }

// graceEnded reports whether the grace period is over. The reader then half-closes the connection, so a further write
// would fail and cut the draining short.
func (s *session) graceEnded() bool { return s.graceStarted() && s.graceLeft() <= 0 }

// graceDeadline returns the end of the grace period. It is not affected by wall clock changes.
func (s *session) graceDeadline() time.Time { return time.Now().Add(s.graceLeft()) }

// graceLeft returns the rest of a grace period that has started.
func (s *session) graceLeft() time.Duration {
	return s.srv.cfg.CloseGrace - (s.srv.mono() - time.Duration(s.movedAt.Load()))
}

// closeAfterFlush closes the session as if its grace period were over. Replies in the outbox are still
// written; the client cannot know the outcome of the other requests. It is safe to call from any
// goroutine.
func (s *session) closeAfterFlush() {
	s.movedAt.Store(graceExpired)
	_ = s.conn.SetReadDeadline(s.graceDeadline())
}

// closeGracefully writes the remaining replies, half-closes the connection and discards input for a
// short time. Closing with unread input would reset the connection and lose the last replies.
func (s *session) closeGracefully() {
	s.out.drain()

	half, ok := s.conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	_ = s.conn.SetReadDeadline(time.Now().Add(s.srv.cfg.CloseGrace))
	_, _ = io.Copy(io.Discard, s.conn)
}
