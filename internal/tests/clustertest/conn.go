package clustertest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Conn is a client session that sends and receives raw protocol frames. It is not safe for concurrent
// use.
type Conn struct {
	net.Conn
	t testing.TB
	r *wire.ReplyReader
}

// Reply is a wire.Reply whose text remains valid after the next read.
type Reply struct {
	wire.Reply
	Text string
}

// String returns the op and the owner, which is what tests compare.
func (r Reply) String() string { return fmt.Sprintf("%c %d", r.Op, r.Owner) }

// replyWait is the timeout for a reply that should be immediate.
const replyWait = 10 * time.Second

func mustDial(t testing.TB, addr string, cfg *tls.Config) *Conn {
	t.Helper()
	c, err := dial(t, addr, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// dial opens a session, with TLS unless cfg is nil.
func dial(t testing.TB, addr string, cfg *tls.Config) (*Conn, error) {
	nc, err := net.DialTimeout("tcp", addr, replyWait)
	if err != nil {
		return nil, err
	}
	if cfg == nil {
		return NewConn(t, nc, false), nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), replyWait)
	defer cancel()
	secured := tls.Client(nc, cfg)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = nc.Close()
		return nil, fmt.Errorf("TLS handshake with %s: %w", addr, err)
	}
	return NewConn(t, secured, false), nil
}

// socket returns the TCP connection that carries the session.
func (c *Conn) socket() *net.TCPConn {
	if secured, ok := c.Conn.(*tls.Conn); ok {
		return secured.NetConn().(*net.TCPConn)
	}
	return c.Conn.(*net.TCPConn)
}

// NewConn returns a session on nc, which is closed when the test ends. version2 selects the replies that it accepts.
func NewConn(t testing.TB, nc net.Conn, version2 bool) *Conn {
	t.Cleanup(func() { _ = nc.Close() })
	if version2 {
		return &Conn{Conn: nc, t: t, r: wire.NewReplyReader2(nc)}
	}
	return &Conn{Conn: nc, t: t, r: wire.NewReplyReader(nc)}
}

// NewOwner returns a unique owner number.
func NewOwner() uint64 { return rand.Uint64() }

// Send writes the requests in one write.
func (c *Conn) Send(reqs ...wire.Request) {
	c.t.Helper()
	var raw []byte
	for i := range reqs {
		var err error
		if raw, err = wire.AppendRequest(raw, &reqs[i]); err != nil {
			c.t.Fatal(err)
		}
	}
	c.SendRaw(raw)
}

// SendRaw writes raw bytes.
func (c *Conn) SendRaw(raw []byte) {
	c.t.Helper()
	if _, err := c.Write(raw); err != nil {
		c.t.Fatal(err)
	}
}

// ReadReply reads the next reply, waiting at most the given time.
func (c *Conn) ReadReply(wait time.Duration) (Reply, error) {
	if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return Reply{}, err
	}
	var r Reply
	err := c.r.Read(&r.Reply)
	r.Text = string(r.Reply.Text)
	return r, err
}

// Next reads the next reply, which must be immediate.
func (c *Conn) Next() Reply {
	c.t.Helper()
	return c.Await(replyWait)
}

// Await reads the next reply, which must arrive within wait.
func (c *Conn) Await(wait time.Duration) Reply {
	c.t.Helper()
	r, err := c.ReadReply(wait)
	if err != nil {
		c.t.Fatalf("no reply: %v", err)
	}
	return r
}

// Expect reads the next reply and compares its op and owner.
func (c *Conn) Expect(op wire.Op, owner uint64) Reply {
	c.t.Helper()
	r := c.Next()
	if r.Op != op || r.Owner != owner {
		c.t.Fatalf("reply %v %q, want %c %d", r, r.Text, op, owner)
	}
	return r
}

// Quiet checks that no reply is pending: it sends a ping and requires the pong to be the next frame.
func (c *Conn) Quiet() {
	c.t.Helper()
	owner := NewOwner()
	c.Send(wire.Request{Op: wire.OpPing, Owner: owner})
	c.Expect(wire.OpPong, owner)
}

// Vanish simulates a client machine that has lost power. A socket filter drops every incoming packet, so
// none is acknowledged.
func (c *Conn) Vanish() {
	c.t.Helper()
	raw, err := c.socket().SyscallConn()
	if err == nil {
		if failed := raw.Control(func(fd uintptr) {
			err = dropIncoming(int(fd))
		}); failed != nil {
			err = failed
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// Closed waits for the server to close the session without sending a reply first.
func (c *Conn) Closed(wait time.Duration) {
	c.t.Helper()
	r, err := c.ReadReply(wait)
	if err == nil {
		c.t.Fatalf("reply %v %q, want the end of the session", r, r.Text)
	}
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		c.t.Fatalf("the session is still open after %v", wait)
	}
}

// Ask sends one request with a new owner and returns its reply.
func (c *Conn) Ask(req wire.Request) Reply {
	c.t.Helper()
	req.Owner = NewOwner()
	c.Send(req)
	r := c.Next()
	if r.Owner != req.Owner {
		c.t.Fatalf("reply %v to request %c %d", r, req.Op, req.Owner)
	}
	return r
}

// Lock acquires a key that is free and returns the token.
func (c *Conn) Lock(key string, lease uint8) uint64 {
	c.t.Helper()
	r := c.Ask(wire.Request{Op: wire.OpAcquire, Lease: lease, Text: []byte(key)})
	if r.Op != wire.OpAcquired {
		c.t.Fatalf("acquire of %q: %v %q", key, r, r.Text)
	}
	return r.Token
}

// Queue sends an acquire that must wait, checks that the key then has the given number of waiters, and
// returns the acquire's owner.
func (c *Conn) Queue(key string, wait, lease uint8, waiters uint32) uint64 {
	c.t.Helper()
	owner := NewOwner()
	c.Send(wire.Request{Op: wire.OpAcquire, Wait: wait, Lease: lease, Owner: owner, Text: []byte(key)})
	if s := c.Query(key); s.Waiters != waiters {
		c.t.Fatalf("%d waiters for %q, want %d", s.Waiters, key, waiters)
	}
	return owner
}

// Query returns the state of a key. The server handles requests in order, so the reply reflects
// everything that this session sent before.
func (c *Conn) Query(key string) Reply {
	c.t.Helper()
	r := c.Ask(wire.Request{Op: wire.OpQuery, Text: []byte(key)})
	if r.Op != wire.OpState {
		c.t.Fatalf("query of %q: %v %q", key, r, r.Text)
	}
	return r
}

// Release releases a grant and returns the reply's op.
func (c *Conn) Release(key string, token uint64) wire.Op {
	c.t.Helper()
	return c.Ask(wire.Request{Op: wire.OpRelease, Token: token, Text: []byte(key)}).Op
}

// Keep renews a grant and returns the reply's op.
func (c *Conn) Keep(key string, token uint64, lease uint8) wire.Op {
	c.t.Helper()
	return c.Ask(wire.Request{Op: wire.OpKeep, Token: token, Lease: lease, Text: []byte(key)}).Op
}

// errMoved means that the node is not the leader.
var errMoved = errors.New("moved")

// Ask sends a request to the current leader, and retries until the reply is not Moved. It also retries
// when the session ends without a reply, so an acquire may be executed twice. Use it only where that is
// harmless.
func (c *Cluster) Ask(req wire.Request) (reply Reply) {
	c.t.Helper()
	req.Owner = NewOwner()
	Eventually(c.t, func() (err error) {
		leader := c.Leader()
		if leader == nil {
			return errors.New("no leader")
		}
		reply, err = askOnce(c.t, leader, req)
		return err
	})
	return reply
}

func askOnce(t testing.TB, n *Node, req wire.Request) (Reply, error) {
	conn, err := dial(t, n.Client, n.c.clientTLS)
	if err != nil {
		return Reply{}, err
	}
	defer conn.Close()
	raw, err := wire.AppendRequest(nil, &req)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(raw); err != nil {
		return Reply{}, err
	}
	r, err := conn.ReadReply(Patience)
	if err == nil && r.Op == wire.OpMoved {
		err = errMoved
	}
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("the session ended without a reply: %w", err)
	}
	return r, err
}

// Query returns the state of a key from the current leader.
func (c *Cluster) Query(key string) Reply {
	c.t.Helper()
	return c.Ask(wire.Request{Op: wire.OpQuery, Text: []byte(key)})
}

// Obtain acquires a key from the current leader and returns its token. It queues again after a leader
// change. If that loses a grant, Obtain waits for the grant to expire.
func (c *Cluster) Obtain(key string, lease uint8) uint64 {
	c.t.Helper()
	r := c.Ask(wire.Request{Op: wire.OpAcquire, Wait: 60, Lease: lease, Text: []byte(key)})
	if r.Op != wire.OpAcquired {
		c.t.Fatalf("acquire of %q: %v %q", key, r, r.Text)
	}
	return r.Token
}
