package nonblock

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/testutil/tlstest"
)

const writeTimeout = 5 * time.Second

func eachVersion(t *testing.T, f func(t *testing.T, version uint16)) {
	for _, version := range tlstest.Versions {
		t.Run(tls.VersionName(version), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { f(t, version) })
		})
	}
}

func handshake(t *testing.T, socket net.Conn, server *tls.Conn, version uint16) *tlstest.Client {
	done := make(chan error, 1)
	go func() { done <- secure.Handshake(context.Background(), server) }()
	client := tlstest.Handshake(t, socket, version)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	return client
}

// fullSocket takes output only as the client reads it. TryRead returns the input that a test gives it.
type fullSocket struct {
	net.Conn
	input bytes.Buffer
	reads int
}

func (s *fullSocket) TryWrite([]byte) (int, error) { return 0, ErrWouldBlock }

func (s *fullSocket) TryRead(p []byte) (int, error) {
	s.reads++
	if s.input.Len() == 0 {
		return 0, ErrWouldBlock
	}
	return s.input.Read(p)
}

type connection struct {
	client *tlstest.Client
	socket *fullSocket
	server *TLS
}

func connect(t *testing.T, version uint16) *connection {
	near, far := net.Pipe()
	t.Cleanup(func() { near.Close() })
	c := &connection{socket: &fullSocket{Conn: far}}
	c.server = NewTLS(c.socket, tlstest.Port(t).Server)
	c.client = handshake(t, near, c.server.Conn, version)
	c.server.Start(writeTimeout)
	return c
}

// receive puts ciphertext into the socket. It then reads, size bytes at a time, only while the socket is ready or
// Buffered promises more than a part of a record.
func (c *connection) receive(t *testing.T, ciphertext []byte, size int) (data []byte, err error) {
	c.socket.input.Write(ciphertext)
	buf := make([]byte, size)
	for c.socket.input.Len() > 0 || c.server.Buffered() {
		c.socket.reads = 0
		n, err := c.server.TryRead(buf)
		if c.socket.reads > 1 {
			t.Fatalf("one call read the socket %d times", c.socket.reads)
		}
		data = append(data, buf[:n]...)
		if err != nil && err != ErrWouldBlock {
			return data, err
		}
		if n == 0 && c.socket.input.Len() == 0 && c.server.Partial() {
			break
		}
	}
	return data, nil
}

// However records are split and coalesced, the data of each is returned as soon as its last byte has arrived.
func TestNoInputStaysBuffered(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		c := connect(t, version)
		go io.Copy(io.Discard, c.client)
		rnd := rand.New(rand.NewPCG(1, 2))
		size := func(maxBits int) int { return 1 + rnd.IntN(1<<rnd.IntN(maxBits+1)) }
		var stream, want []byte
		dataBefore := map[int]int{0: 0} // by the offsets in stream at which a record ends
		for i := range 500 {
			if rnd.IntN(4) == 0 {
				stream = append(stream, c.client.KeyUpdate()...)
				dataBefore[len(stream)] = len(want)
			}
			data := bytes.Repeat([]byte{byte(i)}, size(14))
			want = append(want, data...)
			stream = append(stream, c.client.Seal(data)...)
			dataBefore[len(stream)] = len(want)
		}
		var got []byte
		for sent, boundary := 0, 0; sent < len(stream); {
			end := min(sent+size(12), len(stream))
			data, err := c.receive(t, stream[sent:end], size(12))
			got = append(got, data...)
			for sent < end {
				sent++
				if _, ok := dataBefore[sent]; ok {
					boundary = sent
				}
			}
			if err != nil || len(got) != dataBefore[boundary] || c.server.Partial() != (boundary != sent) {
				t.Fatalf("after %d bytes, with the last record ending at %d: read %d of %d bytes (%v), partial: %v",
					sent, boundary, len(got), dataBefore[boundary], err, c.server.Partial())
			}
		}
		if !bytes.Equal(got, want) || c.server.Buffered() {
			t.Errorf("data is intact: %v; more is buffered: %v", bytes.Equal(got, want), c.server.Buffered())
		}
	})
}

// Data that arrives together with the end of the input is returned first, and the end needs no readiness event.
func TestEndOfInputFollowsItsData(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		for _, size := range []int{1, len("request"), 1024} {
			for _, corrupt := range []bool{false, true} {
				c := connect(t, version)
				stream := slices.Concat(c.client.Seal([]byte("request")), c.client.CloseNotify())
				if corrupt {
					stream[len(stream)-1]++
				}
				data, err := c.receive(t, stream, size)
				if string(data) != "request" || err == nil || (err == io.EOF) == corrupt {
					t.Errorf("reads of %d bytes, corrupt: %v: got %q, %v", size, corrupt, data, err)
				}
			}
		}
	})
}

// Nothing waits for a client that does not read. Once it reads again, it gets everything in order.
func TestFullSocketBlocksOnlyItsWriter(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		c := connect(t, version)
		start := time.Now()
		if n, err := c.server.TryWrite([]byte("first")); n != len("first") || err != nil {
			t.Fatalf("the first write returned %d, %v", n, err)
		}
		if n, err := c.server.TryWrite([]byte("refused")); n != 0 || err != ErrWouldBlock {
			t.Fatalf("a write behind queued output returned %d, %v", n, err)
		}
		large := bytes.Repeat([]byte("0123456789"), maxQueued)
		go func() {
			_, err := c.server.Write(large)
			if err := errors.Join(err, c.server.CloseWrite(), c.socket.Close()); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		data, err := c.receive(t, slices.Concat(c.client.KeyUpdate(), c.client.Seal([]byte("request"))), 1024)
		if string(data) != "request" || err != nil || time.Since(start) > 0 {
			t.Errorf("read %q, %v after %s", data, err, time.Since(start))
		}
		time.Sleep(writeTimeout - time.Millisecond)
		if got, err := io.ReadAll(c.client); err != nil || string(got) != "first"+string(large) {
			t.Errorf("the client read %d bytes (%v), want %d", len(got), err, len("first")+len(large))
		}
	})
}

// Wherever the client stops reading, Write counts all that the client can decrypt, and at most one chunk more.
func TestFailedWriteCountsQueuedOutput(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		for taken := 0; taken < 3*writeChunk; taken += writeChunk / 3 {
			c := connect(t, version)
			ciphertext := make([]byte, taken)
			go io.ReadFull(c.client.Conn, ciphertext)
			n, err := c.server.Write(make([]byte, 4*writeChunk))
			synctest.Wait()
			if got := len(c.client.Open(ciphertext)); err == nil || n < got || n > got+writeChunk {
				t.Errorf("%d bytes taken: the client can read %d, and Write returned %d, %v", taken, got, n, err)
			}
		}
	})
}

func TestCloseWriteDeliversQueuedOutput(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		c := connect(t, version)
		_, _ = c.server.TryWrite([]byte("last reply"))
		synctest.Wait()
		go func() {
			_ = c.server.CloseWrite()
			c.socket.Close()
		}()
		time.Sleep(time.Second)
		if got, err := io.ReadAll(c.client); string(got) != "last reply" || err != nil {
			t.Errorf("the client read %q, %v", got, err)
		}
	})
}

func TestWriteTimeoutAppliesOnlyToQueuedOutput(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		c := connect(t, version)
		_, _ = c.server.TryWrite([]byte("read"))
		if _, err := io.ReadFull(c.client, make([]byte, len("read"))); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		start := time.Now()
		_, _ = c.server.TryWrite([]byte("never read"))
		if _, err := io.ReadAll(c.server); err == nil || time.Since(start) != writeTimeout {
			t.Errorf("reading ended after %s with %v, want an error after %s", time.Since(start), err, writeTimeout)
		}
		if n, err := c.server.Write([]byte("late")); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a later write returned %d, %v", n, err)
		}
	})
}

func TestUnreadKeyUpdatesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, tls.VersionTLS13)
		for answered := 0; answered <= maxQueued; {
			update := c.client.KeyUpdate()
			answered += len(update)
			_, _ = c.receive(t, slices.Concat(update, c.client.Seal([]byte("x"))), 1024)
		}
		if _, err := c.server.Write([]byte("reply")); err != errQueueFull {
			t.Errorf("got %v, want %v", err, errQueueFull)
		}
	})
}

// The size of the caller's buffer does not bound the work of a read, because records may hold little or no data.
func TestTryReadTakesBoundedInput(t *testing.T) {
	eachVersion(t, func(t *testing.T, version uint16) {
		c := connect(t, version)
		_, _ = c.receive(t, c.client.Seal(make([]byte, 2*writeChunk)), 1024) // enlarges the buffer of crypto/tls
		for c.socket.input.Len() < 4*maxTryRead {
			c.socket.input.Write(slices.Concat(c.client.KeyUpdate(), c.client.Seal([]byte("x"))))
		}
		sent := c.socket.input.Len()
		_, err := c.server.TryRead(make([]byte, 1024))
		if taken := sent - c.socket.input.Len(); err != nil || taken > maxTryRead {
			t.Errorf("took %d bytes (%v), want at most %d", taken, err, maxTryRead)
		}
	})
}
