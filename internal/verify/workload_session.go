package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const dialTimeout = time.Second

// session is one raw connection. Unlike the official client it never retries, so every request is sent
// once and recorded as sent. It is used by one goroutine, and has another for reading.
type session struct {
	conn     net.Conn
	version2 bool
	replies  chan wire.Reply // closed at the end of the connection
	pending  map[uint64]bool // owner numbers that still await a reply
	done     chan struct{}   // closed by close
}

// openSession connects to a node, and sends the hello and the secret if they are needed.
func openSession(ctx context.Context, cfg *Workload, addr string, version2 bool) (*session, error) {
	conn, err := cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	s := &session{
		conn:     conn,
		version2: version2,
		replies:  make(chan wire.Reply, 16),
		pending:  map[uint64]bool{},
		done:     make(chan struct{}),
	}
	go s.read(cfg.Recorder)

	if version2 {
		err = s.handshake(wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: 1}, wire.OpWelcome)
	}
	if err == nil && cfg.Secret != "" {
		err = s.handshake(wire.Request{Op: wire.OpSecret, Owner: 2, Text: []byte(cfg.Secret)}, wire.OpKnown)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// handshake sends a request and waits for the reply that accepts it.
func (s *session) handshake(req wire.Request, accepted wire.Op) error {
	if err := s.send(req); err != nil {
		return err
	}

	select {
	case rep, open := <-s.replies:
		switch {
		case !open:
			return io.ErrUnexpectedEOF
		case rep.Op != accepted || !s.match(&rep):
			return fmt.Errorf("reply %c %q to request %c", rep.Op, rep.Text, req.Op)
		}
		return nil
	case <-time.After(dialTimeout):
		return os.ErrDeadlineExceeded
	}
}

func (s *session) read(rec *Recorder) {
	defer close(s.replies)

	newReader := wire.NewReplyReader
	if s.version2 {
		newReader = wire.NewReplyReader2
	}
	r := newReader(s.conn)

	for {
		var rep wire.Reply
		if err := r.Read(&rep); err != nil {
			var broken *net.OpError
			disconnected := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &broken)
			if !disconnected {
				rec.AddStrange("reply from %v: %v", s.conn.RemoteAddr(), err)
			}
			return
		}

		// Copy the text, because it aliases the reader's buffer.
		rep.Text = append([]byte(nil), rep.Text...)
		select {
		case s.replies <- rep:
		case <-s.done:
			return
		}
	}
}

// send writes the requests in one write. After an error, any of them may have arrived.
func (s *session) send(reqs ...wire.Request) error {
	var raw []byte
	for i := range reqs {
		var err error
		if raw, err = wire.AppendRequest(raw, &reqs[i]); err != nil {
			return err
		}
		if reqs[i].Op != wire.OpCancel { // a cancel has no reply of its own
			s.pending[reqs[i].Owner] = true
		}
	}

	_ = s.conn.SetWriteDeadline(time.Now().Add(dialTimeout))
	_, err := s.conn.Write(raw)
	return err
}

// match reports whether a reply belongs to a pending request, and marks that request answered.
func (s *session) match(rep *wire.Reply) bool {
	asked := s.pending[rep.Owner]
	delete(s.pending, rep.Owner)
	return asked
}

func (s *session) close() {
	close(s.done)
	_ = s.conn.Close()
	for range s.replies { // wait for the reader to exit
	}
}
