package frontend

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
	"github.com/holdfast-lock/holdfast/internal/testutil/tlstest"
	"github.com/holdfast-lock/holdfast/wire"
)

// transport is how the clients of a harness connect.
type transport struct {
	name       string
	tlsVersion uint16 // 0 for a plain connection
	blocking   bool   // the server's socket has no non-blocking I/O, as on a system without pollers
}

var (
	plain         = transport{name: "plain"}
	tls12         = transport{name: "TLS 1.2", tlsVersion: tls.VersionTLS12}
	tls13         = transport{name: "TLS 1.3", tlsVersion: tls.VersionTLS13}
	blockingTLS   = transport{name: "blocking TLS", tlsVersion: tls.VersionTLS13, blocking: true}
	tlsTransports = []transport{tls12, tls13, blockingTLS}
	allTransports = append([]transport{plain}, tlsTransports...)
)

// configure returns change, which may be nil, extended by what the transport needs.
func (tr transport) configure(t *testing.T, change func(*Config)) func(*Config) {
	return func(c *Config) {
		if tr.tlsVersion != 0 {
			c.TLS = tlstest.Port(t)
		}
		if change != nil {
			change(c)
		}
	}
}

// connect returns the connection over which a client exchanges frames.
func (tr transport) connect(t *testing.T, socket net.Conn) net.Conn {
	if tr.tlsVersion == 0 {
		return socket
	}
	return tlstest.Handshake(t, socket, tr.tlsVersion)
}

// inBubbles is inBubble, once for each of the transports.
func inBubbles(t *testing.T, transports []transport, change func(*Config), f func(t *testing.T, b *harness)) {
	t.Helper()
	for _, tr := range transports {
		t.Run(tr.name, func(t *testing.T) {
			inBubble(t, tr.configure(t, change), func(b *harness) {
				b.transport = tr
				f(b.t, b)
			})
		})
	}
}

// fillingConn is a socket whose buffer takes direct writes until it is full. Other writes block until the
// client reads them.
type fillingConn struct {
	net.Conn
	buf []byte // its capacity is the size of the buffer
	err error  // if not nil, the result of a direct write to the full buffer
}

func (c *fillingConn) TryRead([]byte) (int, error) { return 0, nonblock.ErrWouldBlock }

func (c *fillingConn) TryWrite(p []byte) (int, error) {
	n := min(len(p), cap(c.buf)-len(c.buf))
	if n == 0 {
		return 0, cmp.Or(c.err, nonblock.ErrWouldBlock)
	}
	c.buf = append(c.buf, p[:n]...)
	return n, nil
}

func frames(reqs ...wire.Request) (b []byte) {
	for i := range reqs {
		b, _ = wire.AppendRequest(b, &reqs[i])
	}
	return b
}

var pingFrame = frames(wire.Request{Op: wire.OpPing})

// The frame timeout counts from the first byte of a record, and trickling does not extend it.
func TestIncompleteRecordTimesOut(t *testing.T) {
	inBubbles(t, tlsTransports, nil, func(t *testing.T, b *harness) {
		for _, first := range []int{1, 5, 12} { // within the header, at its end, and within the body
			p := b.dial()
			p.raw(string(pingFrame))
			p.next(wire.OpPong, 0)
			time.Sleep(time.Minute)
			client := p.conn.(*tlstest.Client)
			record := client.Seal(pingFrame)
			start := time.Now()
			_, _ = client.Conn.Write(record[:first])
			time.Sleep(time.Second)
			_, _ = client.Conn.Write(record[first : first+1])
			p.wantClosed()
			if took := time.Since(start); took != b.srv.cfg.FrameTimeout {
				t.Errorf("closed %s after %d bytes of a record, want %s", took, first, b.srv.cfg.FrameTimeout)
			}
		}
	})
}

// The frame timeout ends with each record, even one that holds no frame.
func TestCompletedRecordEndsTheFrameTimeout(t *testing.T) {
	inBubbles(t, tlsTransports, nil, func(t *testing.T, b *harness) {
		p := b.dial()
		client := p.conn.(*tlstest.Client)
		for _, record := range [][]byte{client.Seal(pingFrame), client.KeyUpdate(), client.Seal(pingFrame)} {
			for half := range slices.Chunk(record, len(record)/2+1) {
				_, _ = client.Conn.Write(half)
				time.Sleep(b.srv.cfg.FrameTimeout - time.Millisecond)
			}
			time.Sleep(time.Minute)
		}
		p.next(wire.OpPong, 0)
		p.next(wire.OpPong, 0)
	})
}

// Records that hold no data extend neither the first-frame timeout nor the frame timeout.
func TestKeyUpdatesExtendNoTimeout(t *testing.T) {
	inBubbles(t, []transport{tls13, blockingTLS}, nil, func(t *testing.T, b *harness) {
		for sent, want := range []time.Duration{b.srv.cfg.FirstFrameTimeout, b.srv.cfg.FrameTimeout} {
			p := b.dial()
			client := p.conn.(*tlstest.Client)
			start := time.Now()
			p.raw(string(pingFrame[:sent]))
			for range 3 {
				time.Sleep(time.Second)
				_, _ = client.Conn.Write(client.KeyUpdate())
			}
			p.wantClosed()
			if took := time.Since(start); took != want {
				t.Errorf("closed %s after %d bytes of a frame, want %s", took, sent, want)
			}
		}
	})
}
