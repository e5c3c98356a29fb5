package frontend

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// fillingConn is a socket whose buffer takes direct writes until it is full. Other writes block until the
// client reads them.
type fillingConn struct {
	net.Conn
	buf []byte // its capacity is the size of the buffer
}

func (c *fillingConn) tryWrite(p []byte) (int, error) {
	n := min(len(p), cap(c.buf)-len(c.buf))
	if n == 0 {
		return 0, errWouldBlock
	}
	c.buf = append(c.buf, p[:n]...)
	return n, nil
}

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
	client, server := net.Pipe()
	defer client.Close()
	socket := &fillingConn{Conn: server, buf: make([]byte, 0, direct)}
	b.srv.admit(socket)
	p := &peer{t: b.t, conn: client}
	for i := uint64(0); i < grants; i += 2 {
		p.send(acquire(i, fmt.Sprint(i), 0, 255), acquire(i+1, fmt.Sprint(i+1), 0, 255))
		time.Sleep(10 * time.Millisecond) // longer than any linger
	}
	rest := make([]byte, written)
	if _, err := io.ReadFull(client, rest); err != nil {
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
