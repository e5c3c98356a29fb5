package verify

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const dialTimeout = time.Second

// session is one raw connection. Unlike the official client it never retries, so every request is sent
// once and recorded as sent. It is used by one goroutine, and has another for reading.
type session struct {
	conn    net.Conn
	replies chan wire.Reply // closed at the end of the connection
	pending map[uint64]bool // owner numbers that still await a reply
	done    chan struct{}   // closed by close
}

func newSession(conn net.Conn, rec *Recorder) *session {
	s := &session{conn: conn, replies: make(chan wire.Reply, 16), pending: map[uint64]bool{}, done: make(chan struct{})}
	go s.read(rec)
	return s
}

func (s *session) read(rec *Recorder) {
	defer close(s.replies)
	r := wire.NewReplyReader(s.conn)
	for {
		var rep wire.Reply
		if err := r.Read(&rep); err != nil {
			var broken *net.OpError
			if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.As(err, &broken) {
				rec.AddStrange("reply from %v: %v", s.conn.RemoteAddr(), err)
			}
			return
		}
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
		if reqs[i].Op != wire.OpCancel {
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
