package nonblock

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/tlstest"
)

// These tests use crypto/tls alone. If one fails with a new release of Go, this package must be adapted.

// scriptedConn runs a handshake over Conn. Afterwards it has the input that a test gives it, and records its output.
type scriptedConn struct {
	net.Conn
	scripted bool
	input    bytes.Buffer
	reads    int
	writes   [][]byte
	failAt   int // the number of the write that fails, if not 0
}

func (c *scriptedConn) Read(p []byte) (int, error) {
	if !c.scripted {
		return c.Conn.Read(p)
	}
	c.reads++
	if c.input.Len() == 0 {
		return 0, ErrWouldBlock
	}
	return c.input.Read(p)
}

func (c *scriptedConn) Write(p []byte) (int, error) {
	if !c.scripted {
		return c.Conn.Write(p)
	}
	if len(c.writes)+1 == c.failAt {
		c.failAt = 0
		return 0, io.ErrClosedPipe
	}
	c.writes = append(c.writes, slices.Clone(p))
	return len(p), nil
}

func assume(t *testing.T, f func(t *testing.T, client *tlstest.Client, socket *scriptedConn, server *tls.Conn)) {
	eachVersion(t, func(t *testing.T, version uint16) {
		near, far := net.Pipe()
		socket := &scriptedConn{Conn: far}
		server := tlstest.Port(t).Server(socket)
		client := handshake(t, near, server, version)
		socket.scripted = true
		f(t, client, socket, server)
	})
}

// Wherever the input pauses, Read returns the temporary error unwrapped, and later resumes without losing a byte.
func TestAssumeTemporaryErrorIsNotSticky(t *testing.T) {
	assume(t, func(t *testing.T, client *tlstest.Client, socket *scriptedConn, server *tls.Conn) {
		var got []byte
		for i, b := range slices.Concat(client.Seal([]byte("one")), client.KeyUpdate(), client.Seal([]byte("two"))) {
			socket.input.WriteByte(b)
			data, err := io.ReadAll(server)
			if err != ErrWouldBlock {
				t.Fatalf("after byte %d: %v", i, err)
			}
			got = append(got, data...)
		}
		if string(got) != "onetwo" {
			t.Errorf("read %q", got)
		}
	})
}

// Read asks for input only after it has returned the data of all complete records. That includes the case where it
// looks ahead into an incomplete alert.
func TestAssumeBufferedRecordsComeFirst(t *testing.T) {
	assume(t, func(t *testing.T, client *tlstest.Client, socket *scriptedConn, server *tls.Conn) {
		socket.input.Write(slices.Concat(
			client.Seal([]byte("one")), client.KeyUpdate(), client.Seal([]byte("two")), client.CloseNotify()[:7]))
		var got []byte
		for socket.reads < 2 {
			var b [1]byte
			n, err := server.Read(b[:])
			if err != nil && err != ErrWouldBlock {
				t.Fatal(err)
			}
			got = append(got, b[:n]...)
		}
		if string(got) != "onetwo" {
			t.Errorf("asked for more input after %q", got)
		}
	})
}

// Write keeps nothing for later, and one chunk fills little more than half of a send queue.
func TestAssumeWriteIsUnbuffered(t *testing.T) {
	assume(t, func(t *testing.T, client *tlstest.Client, socket *scriptedConn, server *tls.Conn) {
		if _, err := server.Write(make([]byte, writeChunk)); err != nil {
			t.Fatal(err)
		}
		ciphertext := slices.Concat(socket.writes...)
		if n := len(client.Open(ciphertext)); n != writeChunk || len(ciphertext) > maxQueued*3/5 {
			t.Errorf("%d bytes of output hold %d bytes of data, want %d", len(ciphertext), n, writeChunk)
		}
	})
}

// A failed Write counts exactly the data of the records that were taken. The rest is not sent later, whatever follows.
func TestAssumeFailedWriteCountsWhatWasTaken(t *testing.T) {
	for failAt := 1; failAt <= 3; failAt++ {
		assume(t, func(t *testing.T, client *tlstest.Client, socket *scriptedConn, server *tls.Conn) {
			socket.failAt = failAt
			n, err := server.Write(make([]byte, 3*writeChunk))
			if !errors.Is(err, io.ErrClosedPipe) {
				t.Fatalf("got %v, want the socket's error", err)
			}
			if _, err := server.Write([]byte("more")); err == nil {
				t.Error("a write succeeded after a failed one")
			}
			_ = server.CloseWrite()
			if got := len(client.Open(slices.Concat(socket.writes...))); got != n {
				t.Errorf("the client can read %d bytes, but Write counted %d", got, n)
			}
		})
	}
}

// A Read that waits for input holds nothing that Write needs.
func TestAssumeWaitingReadLetsWritesPass(t *testing.T) {
	assume(t, func(t *testing.T, client *tlstest.Client, socket *scriptedConn, server *tls.Conn) {
		socket.scripted = false
		defer client.Close()
		go io.Copy(io.Discard, server)
		go io.Copy(io.Discard, client)
		time.Sleep(time.Second)
		if _, err := server.Write([]byte("reply")); err != nil {
			t.Error(err)
		}
	})
}
