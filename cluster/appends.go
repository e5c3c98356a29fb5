package cluster

import (
	"bufio"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// appendLines carries a leader's log messages, the only ones that every commit waits for. Raft's
// transport writes each field with its name and reads it by reflection; these have a connection and frames
// of their own (appendframe.go). They go raft's way, as all else does, while there is no such connection: none
// waits for one, least of all the first of a new leader, and a peer of an older version refuses it.
type appendLines struct {
	dial    func(raft.ServerAddress) (net.Conn, error)
	spawn   func(func()) bool // see Node.spawn
	plain   raft.Transport    // raft's way
	timeout time.Duration     // of a message with its answer

	mu   sync.Mutex
	idle map[raft.ServerAddress]*line // guarded by mu; a line is taken out while it is used
}

func (n *Node) newAppendLines() *appendLines {
	return &appendLines{
		dial: func(to raft.ServerAddress) (net.Conn, error) {
			return n.stream.dialServer(purposeLog, to, n.cfg.PeerTimeout)
		},
		spawn: n.spawn, plain: n.trans, timeout: n.cfg.PeerTimeout, idle: make(map[raft.ServerAddress]*line),
	}
}

// line is the way to one peer, dialled once. It lasts until a message fails, as when the peer is restarted, or the
// term is over: one that was not used since an earlier term may be dead without knowing it.
type line struct {
	term uint64
	out  []byte // of who has taken the line

	mu     sync.Mutex
	conn   net.Conn // guarded by mu; nil = not yet, or never
	in     *bufio.Reader
	closed bool // guarded by mu
}

// send is raft.Transport's AppendEntries.
func (a *appendLines) send(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	l := a.take(target, req.Term)
	if l.connected() && l.frame(req) {
		err = l.exchange(resp, a.timeout)
	} else {
		err = a.plain.AppendEntries(id, target, req, resp)
	}
	if err != nil {
		l.close() // a late answer must not be taken for that to the next
		return err
	}
	a.putBack(target, l)
	return nil
}

// take returns the line to a peer for this term, and ends all of earlier ones.
func (a *appendLines) take(target raft.ServerAddress, term uint64) *line {
	a.mu.Lock()
	defer a.mu.Unlock()
	for to, l := range a.idle {
		if l.term < term {
			a.spawn(l.close) // with TLS that may wait for the peer
			delete(a.idle, to)
		}
	}
	if l := a.idle[target]; l != nil && l.term == term {
		delete(a.idle, target)
		return l
	}
	l := &line{term: term}
	a.spawn(func() {
		if conn, err := a.dial(target); err == nil && !l.adopt(conn) {
			_ = conn.Close()
		}
	})
	return l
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

// adopt gives a line its connection, unless it has ended meanwhile.
func (l *line) adopt(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.conn, l.in = conn, bufio.NewReader(conn)
	}
	return !l.closed
}

func (l *line) connected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn != nil
}

// frame puts a message in l.out, and reports whether a peer takes one so long.
func (l *line) frame(req *raft.AppendEntriesRequest) bool {
	l.out = encodeAppend(l.out, req)
	return len(l.out) <= maxFrame
}

// exchange sends l.out on a line that is connected, and reads the answer.
func (l *line) exchange(resp *raft.AppendEntriesResponse, timeout time.Duration) error {
	_ = l.conn.SetDeadline(time.Now().Add(timeout))
	if _, err := l.conn.Write(l.out); err != nil {
		return err
	}
	body, err := readLogFrame(l.in)
	if err != nil {
		return err
	}
	return decodeAnswer(body, resp)
}

func (l *line) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed = true; l.conn != nil {
		_ = l.conn.Close()
	}
}

// appendBuffer is how much of a log message one read takes.
const appendBuffer = 64 << 10

// serveAppends hands the log messages of one connection to raft, and its answers back, until either fails or the node stops.
func (t *peerTransport) serveAppends(conn net.Conn) error {
	in, answers := bufio.NewReaderSize(conn, appendBuffer), make(chan raft.RPCResponse, 1)
	var out []byte
	courtesy := newYielder(conn.RemoteAddr())
	for {
		body, err := readLogFrame(in)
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
		courtesy.answered(req.Entries)
	}
}
