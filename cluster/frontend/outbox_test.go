package frontend

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/tlstest"
	"github.com/holdfast-lock/holdfast/wire"
)

// A client stops reading and loses its session. Wherever direct writes fill its socket, and wherever the writer
// is cut off after that, exactly the grants whose frames were not begun are released.
func TestDirectWritesTrackUndeliveredGrants(t *testing.T) {
	frame, err := wire.AppendReply(nil, &wire.Reply{Op: wire.OpAcquired, Token: 1})
	if err != nil {
		t.Fatal(err)
	}
	for direct := range 4 * len(frame) {
		for _, written := range []int{0, 1, len(frame)} {
			inBubble(t, nil, func(b *harness) { checkUndeliveredGrants(b, len(frame), direct, written) })
		}
	}
}

// checkUndeliveredGrants grants three batches of two keys. The socket takes direct bytes of the replies from direct
// writes, and then written bytes from the writer.
func checkUndeliveredGrants(b *harness, frameSize, direct, written int) {
	const grants = 6
	socket := &fillingConn{buf: make([]byte, 0, direct)}
	p := b.dialOver(socket)
	for i := uint64(0); i < grants; i += 2 {
		p.send(acquire(i, fmt.Sprint(i), 0, 255), acquire(i+1, fmt.Sprint(i+1), 0, 255))
		time.Sleep(10 * time.Millisecond) // longer than any linger
	}
	rest := make([]byte, written)
	if _, err := io.ReadFull(p.conn, rest); err != nil {
		b.t.Fatal(err)
	}
	time.Sleep(b.srv.cfg.WriteTimeout + time.Second)
	synctest.Wait()
	if n := b.srv.Stats().Sessions; n != 0 {
		b.t.Fatalf("%d + %d bytes taken: the session has not ended", direct, written)
	}
	replies := wire.NewReplyReader(bytes.NewReader(append(socket.buf, rest...)))
	for i := range grants {
		g, held := b.table.Lookup(fmt.Sprint(i))
		if begun := i*frameSize < direct+written; held != begun {
			b.t.Errorf("%d + %d bytes taken: grant %d is held: %v, want %v", direct, written, i, held, begun)
		}
		if (i+1)*frameSize <= direct+written {
			var r wire.Reply
			if err := replies.Read(&r); err != nil || r.Owner != uint64(i) || r.Token != g.Token {
				b.t.Errorf("%d + %d bytes taken: reply %d is %+v, %v; want token %d", direct, written, i, r, err, g.Token)
			}
		}
	}
}

// The same with TLS, where the socket may also fill up within a batch of several records. Every grant that the
// client can decrypt stays, and the grants that were never encrypted are released.
func TestEncryptedWritesTrackUndeliveredGrants(t *testing.T) {
	inBubbles(t, []transport{tls12, tls13}, nil, func(t *testing.T, b *harness) {
		// A direct write of 130 grants takes several records, and the writer needs two chunks for the later batches.
		for _, batch := range []int{1, 130} {
			for _, direct := range []int{0, 1, 30 * batch, 60 * batch} {
				for _, written := range []int{0, 20 * batch, 60 * batch, 140 * batch} {
					checkEncryptedGrants(b, batch, direct, written)
				}
			}
		}
	})
}

// checkEncryptedGrants grants more batches than the socket takes. The socket takes direct bytes at once,
// and written bytes later.
func checkEncryptedGrants(b *harness, batch, direct, written int) {
	const batches = 10
	name := fmt.Sprintf("batches of %d, %d + %d bytes taken", batch, direct, written)
	key := func(owner uint64) string { return fmt.Sprint(name, ": grant ", owner) }
	socket := &fillingConn{buf: make([]byte, 0, direct)}
	p := b.dialOver(socket)
	client := p.conn.(*tlstest.Client)
	var last uint64
	for range batches {
		var reqs []wire.Request
		for range batch {
			last++
			reqs = append(reqs, acquire(last, key(last), 0, 10))
		}
		p.send(reqs...)
		time.Sleep(10 * time.Millisecond) // longer than any linger
	}
	rest := make([]byte, written)
	if _, err := io.ReadFull(client.Conn, rest); err != nil {
		b.t.Fatal(err)
	}
	time.Sleep(b.srv.cfg.WriteTimeout + time.Second)
	synctest.Wait()
	if n := b.srv.Stats().Sessions; n != 0 {
		b.t.Fatalf("%s: the session has not ended", name)
	}
	replies := wire.NewReplyReader(bytes.NewReader(client.Open(append(socket.buf, rest...))))
	delivered := 0
	for r := new(wire.Reply); replies.Read(r) == nil; delivered++ {
		if g, _ := b.table.Lookup(key(r.Owner)); r.Op != wire.OpAcquired || g.Token != r.Token {
			b.t.Fatalf("%s was released, but the client has %+v", key(r.Owner), r)
		}
	}
	if direct+written >= 60*batch && delivered < batch {
		b.t.Errorf("%s: the client has only %d grants", name, delivered)
	}
	// Each time that the queue empties, the writer encrypts one more chunk, which can hold all small batches.
	if _, held := b.table.Lookup(key(last)); held && written == 0 {
		b.t.Errorf("%s is still held", key(last))
	}
}

// dialOver opens a session on socket, whose replies are not read.
func (b *harness) dialOver(socket *fillingConn) *peer {
	var client net.Conn
	client, socket.Conn = net.Pipe()
	b.srv.admit(socket)
	b.t.Cleanup(func() { client.Close() })
	return &peer{t: b.t, conn: b.transport.connect(b.t, client)}
}

// A grant that was encrypted for a connection that has been reset does not count as sent.
func TestGrantThatTheSocketRefusedIsReleased(t *testing.T) {
	inBubbles(t, []transport{tls12, tls13}, nil, func(t *testing.T, b *harness) {
		b.dialOver(&fillingConn{err: syscall.EPIPE}).send(acquire(1, "k", 0, 200))
		rival := b.dial()
		rival.send(acquire(2, "k", 1, 10))
		rival.next(wire.OpAcquired, 2)
	})
}

// The session may end at any moment after a direct write that the socket took in part. Wherever that write was cut, and
// whether or not the writer has taken over the rest, shut reports exactly the grants whose frames were not begun.
func TestShutReportsOnlyUnsentGrants(t *testing.T) {
	batch := []wire.Op{wire.OpAcquired, wire.OpPong, wire.OpGranted, wire.OpAcquired}
	var replies []wire.Reply
	var starts []int // the offset of each frame in the stream
	var stream []byte
	for i, op := range slices.Repeat(batch, 3) {
		r := wire.Reply{Op: op, Owner: uint64(i + 1)}
		if op != wire.OpPong {
			r.Token = r.Owner
		}
		replies = append(replies, r)
		starts = append(starts, len(stream))
		var err error
		if stream, err = wire.AppendReply(stream, &r); err != nil {
			t.Fatal(err)
		}
	}

	for _, writerRuns := range []bool{false, true} {
		for taken := range len(stream) + 1 {
			var want []grantRef
			for i, r := range replies {
				if r.Token != 0 && starts[i] >= taken {
					want = append(want, grantRef{"k", r.Token})
				}
			}
			synctest.Test(t, func(t *testing.T) {
				sent, lost := shutAfterDirectWrites(t, slices.Chunk(replies, len(batch)), taken, writerRuns)
				if !bytes.Equal(sent, stream[:taken]) {
					t.Fatalf("the socket has %q, want %q", sent, stream[:taken])
				}
				if !slices.Equal(lost, want) {
					t.Fatalf("%d bytes taken, the writer runs: %v: lost %v, want %v", taken, writerRuns, lost, want)
				}
			})
		}
	}
}

// shutAfterDirectWrites flushes each batch to a socket with room for taken bytes, and shuts the outbox. It returns what
// the socket has taken, and the lost grants. If writerRuns is set, the writer is blocked on the full socket by then.
// Otherwise shut gets ahead of the writer that flush has started.
func shutAfterDirectWrites(
	t *testing.T, batches iter.Seq[[]wire.Reply], taken int, writerRuns bool,
) ([]byte, []grantRef) {
	client, server := net.Pipe()
	defer client.Close()
	socket := &shortWriteConn{fillingConn{Conn: server, buf: make([]byte, 0, taken)}, func() {}}
	budget := &replyBudget{limit: maxUnreadBytes}
	o := newOutbox(socket, 1<<20, time.Minute, budget, func(int) {}, func() {})
	if !writerRuns {
		// The scheduler rarely lets shut win that race, so take its first step while flush still holds the mutex.
		socket.onShortWrite = func() { o.closed = true }
	}

	var refused []grantRef // the sequencer releases these itself
	for batch := range batches {
		for _, r := range batch {
			grant := grantRef{"k", r.Token}
			if !o.put(&r, grant) && r.Token != 0 {
				refused = append(refused, grant)
			}
		}
		o.flush()
		synctest.Wait()
	}

	lost := o.shut()
	if n := budget.bytes.Load(); n != 0 {
		t.Errorf("%d bytes still count as unread", n)
	}
	return socket.buf, append(lost, refused...)
}

// shortWriteConn reports the direct writes that its socket does not take completely.
type shortWriteConn struct {
	fillingConn
	onShortWrite func()
}

func (c *shortWriteConn) TryWrite(p []byte) (int, error) {
	n, err := c.fillingConn.TryWrite(p)
	if n < len(p) {
		c.onShortWrite()
	}
	return n, err
}
