package frontend

import (
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// simConn is the server's end of a connection. It only records whether it is closed.
type simConn struct {
	net.Conn
	closed bool
}

func (c *simConn) Close() error                     { c.closed = true; return nil }
func (c *simConn) RemoteAddr() net.Addr             { return simAddr{} }
func (c *simConn) SetReadDeadline(time.Time) error  { return nil }
func (c *simConn) SetWriteDeadline(time.Time) error { return nil }

type simAddr struct{}

func (simAddr) Network() string { return "sim" }
func (simAddr) String() string  { return "client" }

// simSession is a session whose reader and writer are played by the simulation. Its outbox is marked as
// writing, so that it never starts a real writer.
type simSession struct {
	*session
	w            *simWorld
	node         *simNode
	client       *simClient
	conn         *simConn
	read         []request // read, not yet taken by the sequencer
	arrived      []request // in the socket
	decoder      *wire.ReplyReader
	fresh        []byte       // outbox bytes not yet decoded
	decoded      int          // number of outbox bytes already decoded
	decided      []wire.Reply // decided, not yet written
	written      []wire.Reply // not yet received
	inTransit    []request    // sent by the client, not yet in the socket
	gen          int          // generation of its node's process
	writing      bool         // write is scheduled
	moving       bool         // answered Moved; closes after the grace period
	leaving      bool         // closing because a request's outcome is unknown
	aborted      bool         // the server has closed the connection
	serverClosed bool         // the server's side has ended
	clientClosed bool         // the client's side has ended
}

var errNoReplies = errors.New("no more replies for now")

// Read implements io.Reader for the decoder.
func (s *simSession) Read(p []byte) (int, error) {
	if len(s.fresh) == 0 {
		return 0, errNoReplies
	}
	n := copy(p, s.fresh)
	s.fresh = s.fresh[n:]
	return n, nil
}

var _ io.Reader = (*simSession)(nil)

func (n *simNode) accept(c *simClient) *simSession {
	s := &simSession{w: n.w, node: n, client: c, conn: &simConn{}, gen: n.gen}
	s.session = newSession(n.srv, s.conn)
	if n.w.odds.identities {
		s.identity = string(rune('A' + c.id/2)) // two clients share each
	}
	s.out.writing = true
	s.decoder = wire.NewReplyReader2(s)
	n.open = append(n.open, s)
	return s
}

// arrive puts a request into the socket and schedules the reader, which takes all that has arrived.
func (s *simSession) arrive(r request) {
	s.arrived = append(s.arrived, r)
	if len(s.arrived) > 1 {
		return
	}
	s.node.after(s.w.shortDelay()/4, func() {
		if s.serverClosed {
			return
		}
		for i := range s.arrived {
			s.arrived[i].readAt = s.node.now()
			if s.arrived[i].op != wire.OpCancel {
				s.acquireSlot(false)
			}
		}
		if len(s.read) == 0 {
			s.node.inbox = append(s.node.inbox, s)
		}
		s.read = append(s.read, s.arrived...)
		s.arrived = nil
		s.node.schedule()
	})
}

// write hands the outbox's contents to the socket.
func (s *simSession) write() {
	if s.serverClosed || s.conn.closed {
		return
	}
	o := s.out
	s.decoded = 0
	answers := o.pending.replies
	o.pending.reset()
	o.onSent(answers)
	s.written = append(s.written, s.decided...)
	s.decided = nil
	s.w.after(s.w.shortDelay(), func() { s.client.receive(s) })
}

// end mirrors the end of session.run.
func (s *simSession) end() {
	if s.serverClosed {
		return
	}
	s.serverClosed = true
	s.out.writing = false
	lost := s.out.shut()
	s.node.open = slices.DeleteFunc(s.node.open, func(o *simSession) bool { return o == s })
	s.node.do(func() { s.node.q.sessionEnded(s.session, lost) })
	s.cut()
}

// cut closes the connection as the client sees it. Replies already written may still arrive.
func (s *simSession) cut() {
	s.conn.closed = true
	s.w.after(s.w.shortDelay(), func() { s.client.hangUp(s) })
}
