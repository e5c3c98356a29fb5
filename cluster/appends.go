package cluster

import (
	"bufio"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// appendLines carries a leader's log messages, the only ones that every commit waits for. Raft's
// transport writes each field with its name and reads it by reflection; these have a connection and frames
// of their own (appendframe.go). All else goes raft's way, and so do they to a peer of a version that knows no other.
type appendLines struct {
	dial    func(raft.ServerAddress) (net.Conn, error)
	plain   raft.Transport // raft's way
	timeout time.Duration  // of a message with its answer

	mu   sync.Mutex
	idle map[raft.ServerAddress]*line // guarded by mu; a line is taken out while it is used
}

func newAppendLines(s *peerStream, plain raft.Transport, timeout time.Duration) *appendLines {
	return &appendLines{
		dial:  func(to raft.ServerAddress) (net.Conn, error) { return s.dialServer(purposeLog, to, timeout) },
		plain: plain, timeout: timeout, idle: make(map[raft.ServerAddress]*line),
	}
}

// line is the way to one peer, until a message fails or the term is over: one that was not used since an earlier
// term may be dead without knowing it, and the first commit would wait for that.
type line struct {
	term uint64
	conn net.Conn // nil = the peer is of an older version; once it has been restarted it may not be
	in   *bufio.Reader
	out  []byte
}

// send is raft.Transport's AppendEntries.
func (a *appendLines) send(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	l, err := a.take(target, req.Term)
	if err != nil {
		return err
	}
	if l.out = encodeAppend(l.out, req); l.conn == nil || len(l.out) > maxFrame {
		err = a.plain.AppendEntries(id, target, req, resp)
	} else {
		err = l.exchange(resp, a.timeout)
	}
	if err != nil {
		l.close() // a late answer must not be taken for that to the next
		return err
	}
	a.putBack(target, l)
	return nil
}

// take returns the line to a peer for this term, and ends all of earlier ones.
func (a *appendLines) take(target raft.ServerAddress, term uint64) (*line, error) {
	var mine *line
	a.mu.Lock()
	for to, l := range a.idle {
		if l.term < term {
			go l.close() // with TLS that may wait for the peer
			delete(a.idle, to)
		} else if l.term == term && to == target {
			mine = l
			delete(a.idle, to)
		}
	}
	a.mu.Unlock()
	if mine != nil {
		return mine, nil
	}
	conn, err := a.dial(target)
	switch {
	case unknownPurpose(err):
		return &line{term: term}, nil
	case err != nil:
		return nil, err
	}
	return &line{term: term, conn: conn, in: bufio.NewReader(conn)}, nil
}

// putBack keeps a line for the next message, unless another has got its place meanwhile.
func (a *appendLines) putBack(target raft.ServerAddress, l *line) {
	a.mu.Lock()
	taken := a.idle[target] != nil
	if !taken {
		a.idle[target] = l
	}
	a.mu.Unlock()
	if taken {
		l.close()
	}
}

// exchange sends l.out and reads the answer.
func (l *line) exchange(resp *raft.AppendEntriesResponse, timeout time.Duration) error {
	_ = l.conn.SetDeadline(time.Now().Add(timeout))
	if _, err := l.conn.Write(l.out); err != nil {
		return err
	}
	body, err := readBody(l.in)
	if err != nil {
		return err
	}
	return decodeAnswer(body, resp)
}

func (l *line) close() {
	if l.conn != nil {
		_ = l.conn.Close()
	}
}

// unknownPurpose says whether a peer has refused a connection because its version has none of that kind.
func unknownPurpose(err error) bool {
	r, refused := errors.AsType[*refusal](err)
	return refused && r.code == refusedPurpose
}

// appendBuffer is how much of a log message one read takes.
const appendBuffer = 64 << 10

// serveAppends hands the log messages of one connection to raft, and its answers back, until either fails or the node stops.
func (t *peerTransport) serveAppends(conn net.Conn) error {
	in, answers := bufio.NewReaderSize(conn, appendBuffer), make(chan raft.RPCResponse, 1)
	var out []byte
	for {
		body, err := readBody(in)
		if err != nil {
			return err
		}
		req, err := decodeAppend(body)
		if err != nil {
			return err
		}
		t.pass(t.prepare(raft.RPC{Command: req, RespChan: answers}))
		select {
		case answer := <-answers:
			out = encodeAnswer(out, answer)
		case <-t.done:
			return errClosed
		}
		if _, err := conn.Write(out); err != nil {
			return err
		}
	}
}
