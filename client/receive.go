package client

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// replyBatch is the maximum number of buffered replies handled while holding c.mu once.
const replyBatch = 256

// readLoop is the session's reader goroutine.
func (s *session) readLoop(r *wire.ReplyReader) {
	defer s.c.wg.Done()
	defer close(s.readerDone)
	woken := make([]chan struct{}, 0, replyBatch)

	for {
		var reply wire.Reply
		err := r.Read(&reply)

		s.c.lock()
		s.c.toSignal = woken // reuses the buffer, which is free again once unlock returns
		if err == nil {
			err = s.receive(r, &reply)
		}
		if err != nil && s.err == nil {
			s.fail(fmt.Errorf("session with %s: %w", s.addr, err))
			s.c.afterUnlock(func() { _ = s.raw.Close() }) // unblocks a pending Write
		}
		s.c.unlock()

		if err != nil {
			return
		}
	}
}

// receive handles one reply and any others that are already buffered. Requires c.mu.
func (s *session) receive(r *wire.ReplyReader, reply *wire.Reply) error {
	c := s.c
	now := c.now()

	recovered := s.suspected
	s.recordResponse(now)
	if recovered && s.err == nil {
		c.timers.schedule(&s.timer, now+pingAfter)
	}

	for n := 1; ; n++ {
		if err := s.dispatch(reply, now); err != nil {
			return err
		}
		if n == replyBatch || !r.Buffered() {
			break
		}
		if err := r.Read(reply); err != nil {
			return err
		}
	}

	if s.drained() {
		s.fail(errDrained)
		c.afterUnlock(func() { _ = s.raw.Close() })
	}
	// The session may be usable again, or have room for acquires that were over its limit.
	if recovered || c.unassigned() > 0 {
		c.assignCalls(now)
	}
	return nil
}

// dispatch delivers one reply to its call. It returns an error if the server violates the protocol or
// rejects the whole session.
func (s *session) dispatch(reply *wire.Reply, now time.Duration) error {
	if a := s.overdueAttempts[reply.Owner]; a != nil {
		if a.decides(reply.Op, now) {
			a.reinstate()
		}
		a.forget()
	}

	k := s.pending[reply.Owner]
	if k == nil {
		// The frame is about the session, or answers a ping of the health check or a call that was dropped.
		switch {
		case reply.Op == wire.OpRefused && reply.Owner == 0: // a frame could not be parsed, or the port requires TLS
			return fmt.Errorf("server refused the session: %s: %s", reply.Code, reply.Text)
		case reply.Op == wire.OpRefused && reply.Owner == wire.StandbyOwner: // a notice, which refuses nothing
			s.busyCause = errors.New(string(reply.Text))
			s.c.waitNotice = string(reply.Text)
		case reply.Op == wire.OpMoved:
			s.moved(string(reply.Text), now)
		case reply.Op == wire.OpView && reply.Owner == wire.MembersOwner:
			s.receiveMembers(string(reply.Text))
		case reply.Op == wire.OpView && s.subscribed:
			s.receiveView(reply, now)
		}
		if reply.Owner == s.pingOwner {
			// Rise at once and fall slowly, so that one fast pong does not make a slow leader's next one overdue.
			s.roundTrip = max(now-s.pingSentAt, s.roundTrip/2)
		}
		return nil
	}

	if !answers(k.sentOp, reply.Op) {
		return fmt.Errorf("unexpected reply to %s: %q", opName(k.op), byte(reply.Op))
	}

	c := s.c
	s.drop(k)
	if !s.answered && reply.Op != wire.OpMoved {
		s.answered = true
		c.tracker.served(s.addr)
	}

	switch reply.Op {
	case wire.OpMoved:
		s.moved(string(reply.Text), now)
		s.redirect(k)
	case wire.OpRefused:
		if reply.Code.Fatal() {
			k.scope = ScopeSession
		}
		k.settle(ErrRefused, k.refusalCause(reply))
	case wire.OpAcquired, wire.OpGranted:
		k.reply = *reply
		k.generation = s.generation
		k.reply.Text = nil // it points into the reader's buffer
		if k.sentOp == wire.OpRegrant {
			k.settle(nil, nil)
		} else {
			k.acquire.receiveGrant(now)
		}
	case wire.OpDone:
		k.receiveDone(reply)
	case wire.OpTimeout:
		k.settleUngranted(ErrTimeout, nil)
	case wire.OpBusy:
		s.c.waitNotice = "" // the notice explains this reply, and not a wait
		k.settleUngranted(ErrBusy, s.busyCause)
	case wire.OpNotHeld:
		k.settle(ErrNotHeld, nil)
	default: // Released, Kept, State, Pong, Page
		k.reply = *reply
		k.generation = s.generation
		k.reply.Text = bytes.Clone(reply.Text)
		k.settle(nil, nil)
	}
	return nil
}

// redirect requeues a call that received Moved and so was definitely not executed. The call keeps its owner
// and its deadline. Requires c.mu.
func (s *session) redirect(k *call) {
	if s.c.now()-k.sentAt > transportTimeout {
		k.redirects = 0 // not a redirect loop: a wait of hours may outlast any number of leaders
	}

	k.redirects++
	if k.redirects > maxRedirects {
		k.settleUnsent(ErrUnavailable, errors.New("too many redirects"))
		return
	}
	s.c.enqueue(k)
}

// moved demotes all sessions to a server that is not the leader, and notes the leader it named.
// Requires c.mu.
func (s *session) moved(leader string, now time.Duration) {
	c := s.c
	moved := &movedError{leader: leader, peer: s.peer}
	if !s.draining && !s.standby { // only the first of a burst of redirects lengthens the backoff
		c.tracker.recordFailure(s.addr, moved, now)
	}

	// Compare the nodes too, because the address of a load balancer leads to several.
	for _, other := range c.sessions {
		if other.addr == s.addr && other.term.node == s.term.node {
			other.demote(moved, now)
		}
	}

	c.tracker.recordRedirect(moved, s.addr, now)
	if c.unassigned() > 0 {
		c.assignCalls(now)
	}
}

// answers reports whether reply is a valid response to op.
func answers(op, reply wire.Op) bool {
	switch reply {
	case wire.OpMoved, wire.OpRefused:
		return true
	case wire.OpAcquired:
		return op == wire.OpAcquire
	case wire.OpGranted:
		return op == wire.OpAcquireExt || op == wire.OpRun || op == wire.OpRegrant
	case wire.OpDone:
		return op == wire.OpRun || op == wire.OpSuccess
	case wire.OpTimeout:
		return op == wire.OpAcquire || op == wire.OpAcquireExt || op == wire.OpRun
	case wire.OpBusy:
		return answers(op, wire.OpTimeout) || op == wire.OpHolders || op == wire.OpSuccess
	case wire.OpReleased:
		isReport := op == wire.OpReport || op == wire.OpSuccess || op == wire.OpNotStarted
		return op == wire.OpRelease || op == wire.OpReleaseAfter || op == wire.OpAbandon || isReport
	case wire.OpKept:
		return op == wire.OpKeep || op == wire.OpKeepExt || op == wire.OpShorten
	case wire.OpNotHeld:
		return answers(op, wire.OpReleased) || answers(op, wire.OpKept) || op == wire.OpRegrant
	case wire.OpState:
		return op == wire.OpQuery || op == wire.OpFind
	case wire.OpPage:
		return op == wire.OpHolders
	case wire.OpPong:
		return op == wire.OpPing
	}
	return false
}

// opName returns the name of a call's op for errors, logs and hooks.
func opName(op wire.Op) string {
	switch op {
	case wire.OpAcquire:
		return "acquire"
	case wire.OpRelease:
		return "release"
	case wire.OpKeep:
		return "keep"
	case wire.OpQuery:
		return "query"
	case wire.OpHolders:
		return "holders"
	case wire.OpNotStarted:
		return "report"
	}
	return "ping"
}
