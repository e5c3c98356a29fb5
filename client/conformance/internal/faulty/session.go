package faulty

import (
	"bufio"
	"bytes"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

type session struct {
	c           *Client
	tcp         *net.TCPConn
	conn        net.Conn
	addr        string
	former      bool // DNS has said that the name in addr does not exist
	epoch, node uint64
	id          [16]byte
	name        string

	retired    atomic.Bool // ended, or has answered M
	subscribed atomic.Bool
	badVersion atomic.Bool
	silence    atomic.Int32 // health checks since the last reply

	mu      sync.Mutex
	pending []pending
	ended   bool
}

type pending struct {
	owner uint64
	reply chan wire.Reply
}

// ask sends a request. The channel yields its reply, or is closed when the session ends.
func (s *session) ask(req wire.Request) <-chan wire.Reply {
	reply := make(chan wire.Reply, 1)
	s.mu.Lock()
	if s.ended {
		close(reply)
	} else {
		s.pending = append(s.pending, pending{req.Owner, reply})
	}
	s.mu.Unlock()
	s.send(req)
	return reply
}

func (s *session) send(req wire.Request) {
	text := req.Text
	req.Text = bytes.ReplaceAll(text, []byte("\n"), []byte(" ")) // the encoder would prevent unchecked-text
	frame, _ := wire.AppendRequest(nil, &req)
	if bytes.Contains(text, []byte("\n")) {
		copy(frame[len(frame)-1-len(text):], text)
	}
	if _, err := s.conn.Write(frame); err != nil {
		s.reset()
	}
}

// call is one step of the handshake. It returns the zero Reply if there is none in time.
func (s *session) call(req wire.Request) wire.Reply {
	req.Owner = s.c.newOwner()
	if req.Op == wire.OpHello && req.Version == wire.Version2 {
		req.Owner = wire.StandbyOwner
	}
	if req.Op == wire.OpPing {
		req.Owner = wire.ProbeOwner
		if silent := s.c.current.Load(); silent != nil && !silent.retired.Load() && !s.c.has("plain-probe") {
			req.Owner |= silent.epoch & 0xffff
		}
	}
	limit := time.Second
	if s.c.config.ConnectMS != 0 && !s.c.has("fixed-handshake-time") {
		limit = millis(s.c.config.ConnectMS)
	}
	defer time.AfterFunc(limit, s.reset).Stop()
	return <-s.ask(req)
}

func (s *session) reset() {
	s.retired.Store(true)
	if !s.c.has("graceful-close") {
		_ = s.tcp.SetLinger(0)
	}
	s.tcp.Close()
}

func (s *session) read() {
	replies, lines := wire.NewReplyReader2(s.conn), bufio.NewReader(s.conn)
	for {
		switch {
		case s.c.has("newline-first"):
			line, _ := lines.ReadBytes('\n')
			replies = wire.NewReplyReader2(bytes.NewReader(line))
		case s.c.has("whole-reads") && !replies.Buffered():
			buf := make([]byte, 4096)
			n, _ := s.conn.Read(buf)
			replies = wire.NewReplyReader2(bytes.NewReader(buf[:n]))
		}
		var rep wire.Reply
		if replies.Read(&rep) != nil {
			break
		}
		rep.Text = slices.Clone(rep.Text)
		s.dispatch(rep)
	}
	s.reset()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	for _, p := range s.pending {
		close(p.reply)
	}
}

func (s *session) dispatch(rep wire.Reply) {
	s.silence.Store(0)
	switch {
	case rep.Op == wire.OpView:
		s.receiveView(rep)
	case rep.Op == wire.OpRefused && rep.Code == wire.CodeBadVersion:
		s.badVersion.Store(true)
	case rep.Op == wire.OpMoved && s.c.has("close-after-move"):
		s.reset()
	case rep.Op == wire.OpMoved && !s.c.has("stay-after-move"):
		s.retired.Store(true)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	inOrder := s.c.has("replies-in-order") && rep.Op == wire.OpAcquired
	if i := slices.IndexFunc(s.pending, func(p pending) bool { return p.owner == rep.Owner || inOrder }); i >= 0 {
		s.pending[i].reply <- rep
		s.pending = slices.Delete(s.pending, i, i+1)
	}
}
