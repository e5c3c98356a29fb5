package frontend

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/wire"
)

// tcpHarness is a leading server on a loopback port, in real time.
type tcpHarness struct {
	harness
	addr string
}

func overTCP(t *testing.T, change func(*Config)) *tcpHarness {
	t.Helper()
	cfg := DefaultConfig()
	if change != nil {
		change(&cfg)
	}
	table := seeded.NewTable()
	log := newMemLog(table)
	ln, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &tcpHarness{harness{t: t, srv: New(cfg, table, log), log: log, table: table}, ln.Addr().String()}
	served := make(chan error)
	go func() { served <- b.srv.Serve(ln) }()
	t.Cleanup(func() {
		if err := errors.Join(b.srv.Shutdown(context.Background()), <-served); err != nil {
			t.Error(err)
		}
	})
	b.takeOver()
	return b
}

func (b *tcpHarness) await(what string, done func() bool) {
	b.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// dialLent returns a connection whose session is lent to a poller.
func (b *tcpHarness) dialLent() (*net.TCPConn, *wire.ReplyReader, *session) {
	b.t.Helper()
	conn, err := net.Dial("tcp", b.addr)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	replies := wire.NewReplyReader(conn)
	b.write(conn, frames(wire.Request{Op: wire.OpPing}))
	if err := replies.Read(new(wire.Reply)); err != nil {
		b.t.Fatal(err)
	}
	var sess *session
	b.await("the session is lent", func() bool {
		b.srv.mu.Lock()
		defer b.srv.mu.Unlock()
		for _, p := range b.srv.pollers {
			p.mu.Lock()
			for _, s := range p.sessions {
				if s.addr == conn.LocalAddr().String() {
					sess = s
				}
			}
			p.mu.Unlock()
		}
		return sess != nil
	})
	return conn.(*net.TCPConn), replies, sess
}

func (b *tcpHarness) write(conn net.Conn, data []byte) {
	if _, err := conn.Write(data); err != nil {
		b.t.Error(err)
	}
}

func frames(reqs ...wire.Request) (b []byte) {
	for i := range reqs {
		b, _ = wire.AppendRequest(b, &reqs[i])
	}
	return b
}

// Every request is handled once and in order, however the input is split between the poller and the reader.
func TestPolledSessionKeepsItsOrder(t *testing.T) {
	for _, maxInflight := range []int{pollRequests + 5, 16_384} {
		b := overTCP(t, func(c *Config) { c.MaxInflightPerSession = maxInflight })
		conn, replies, _ := b.dialLent()
		rnd, owner := rand.New(rand.NewPCG(1, 2)), uint64(0)
		for range 300 {
			var data []byte
			first := owner + 1
			for range 1 + rnd.IntN(1<<rnd.IntN(10)) {
				owner++
				data = append(data, frames(query(owner, strings.Repeat("k", 1+rnd.IntN(1<<rnd.IntN(10)))))...)
			}
			for len(data) > 0 {
				n := min(len(data), 1+rnd.IntN(1<<rnd.IntN(13)))
				b.write(conn, data[:n])
				data = data[n:]
			}
			for want := first; want <= owner; want++ {
				var r wire.Reply
				if err := replies.Read(&r); err != nil || r.Op != wire.OpState || r.Owner != want {
					t.Fatalf("got %c for %d (%v), want the state for %d", r.Op, r.Owner, err, want)
				}
			}
		}
	}
}

// Renewals do not wake a sequencer that is collecting them. Any other request does, and takes them along in order.
func TestRequestEndsTheCollectionOfRenewals(t *testing.T) {
	for _, key := range []string{"k", strings.Repeat("k", wire.MaxKeyLen)} { // several long ones go to the reader
		for _, renewals := range []uint64{1, 2, 3 * sessionQuota} {
			b := overTCP(t, nil) // with an empty table, the sequencer sets no other timer
			conn, replies, _ := b.dialLent()
			b.srv.do(func() { b.srv.q.renewalsAt = b.srv.q.mono + time.Hour })
			for owner := range renewals {
				b.write(conn, frames(keep(owner, "k", 1, 60)))
				b.await("the renewal is delivered", func() bool {
					return b.srv.stats.queue.Load() > int64(owner) || len(b.srv.inbox) > 0
				})
			}
			b.write(conn, frames(release(renewals, key, 1), release(renewals+1, key, 1), release(renewals+2, key, 1)))
			for want := range renewals + 3 {
				var r wire.Reply
				if err := replies.Read(&r); err != nil || r.Op != wire.OpNotHeld || r.Owner != want {
					t.Fatalf("after %d renewals: got %c for %d (%v), want the reply to %d", renewals, r.Op, r.Owner, err, want)
				}
			}
		}
	}
}

// Renewals that the sequencer has not taken yet hold their session's quota. A reader that needs it does not wait for
// their timer.
func TestCollectedRenewalsDoNotBlockTheReader(t *testing.T) {
	const renewals = sessionQuota - pollRequests // few enough for the session to stay lent
	b := overTCP(t, nil)
	conn, _, sess := b.dialLent()
	b.srv.do(func() { b.srv.q.renewalsAt = b.srv.q.mono + time.Hour })
	for owner := range renewals {
		b.write(conn, frames(keep(uint64(owner), "k", 1, 60)))
		b.await("the renewal is read", func() bool {
			sess.flowMu.Lock()
			defer sess.flowMu.Unlock()
			return sess.inflight > owner
		})
	}
	var charged atomic.Bool
	go func() {
		sess.acquireQuota(readChunk) // as the reader does for a full message
		charged.Store(true)
	}()
	b.await("the quota is free", charged.Load)
}

// Everything that ends a session also ends one that is lent.
func TestPolledSessionEnds(t *testing.T) {
	queued := frames(acquire(2, "k", 255, 60))
	for name, end := range map[string]func(b *tcpHarness, conn *net.TCPConn, s *session){
		"request and close at once": func(b *tcpHarness, conn *net.TCPConn, _ *session) { b.write(conn, queued); conn.CloseWrite() },
		"reset":                     func(_ *tcpHarness, conn *net.TCPConn, _ *session) { conn.SetLinger(0); conn.Close() },
		"incomplete frame": func(b *tcpHarness, conn *net.TCPConn, _ *session) {
			b.write(conn, append(queued[:len(queued):len(queued)], 'A'))
		},
		"unknown op":      func(b *tcpHarness, conn *net.TCPConn, _ *session) { b.write(conn, []byte("?")) },
		"abort":           func(_ *tcpHarness, _ *net.TCPConn, s *session) { s.abort() },
		"eviction":        func(_ *tcpHarness, _ *net.TCPConn, s *session) { forceClose(s.conn) },
		"grace period":    func(_ *tcpHarness, _ *net.TCPConn, s *session) { s.startGrace() },
		"unknown outcome": func(_ *tcpHarness, _ *net.TCPConn, s *session) { s.closeAfterFlush() },
	} {
		t.Run(name, func(t *testing.T) {
			b := overTCP(t, func(c *Config) { c.FrameTimeout, c.CloseGrace = 20*time.Millisecond, 20*time.Millisecond })
			conn, _, sess := b.dialLent()
			b.write(conn, frames(acquire(1, "k", 0, 60), acquire(3, "k", 255, 60)))
			b.await("an acquire is queued", func() bool { return b.srv.Stats().Waiters == 1 })
			end(b, conn, sess)
			b.await("the session has ended", func() bool { s := b.srv.Stats(); return s.Sessions == 0 && s.Waiters == 0 })
		})
	}
}

// On a socket that nobody reads, tryWrite never blocks, and reports exactly the bytes that the socket took.
func TestTryWriteReportsWhatTheSocketTook(t *testing.T) {
	conn, _, sess := overTCP(t, nil).dialLent()
	var taken []byte
	for i := 0; ; i++ {
		chunk := bytes.Repeat([]byte{byte(i)}, maxDirectWrite)
		n, err := sess.conn.(directWriter).tryWrite(chunk)
		taken = append(taken, chunk[:n]...)
		if err == errWouldBlock {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := sess.conn.(*polledConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(conn); err != nil || len(got) == 0 || !bytes.Equal(got, taken) {
		t.Errorf("the client read %d bytes (%v), want the %d that the socket took", len(got), err, len(taken))
	}
}

// The input that needs the most in-flight slots must not make the poller wait for one, because all of its
// sessions would wait too. A fatal refusal takes a slot for a single byte.
func TestPollerNeverWaitsForASlot(t *testing.T) {
	b := overTCP(t, func(c *Config) { c.MaxInflightPerSession = pollRequests + 1 })
	conn, _, sess := b.dialLent()
	inflight := func(n int) func() bool {
		return func() bool {
			sess.flowMu.Lock()
			defer sess.flowMu.Unlock()
			return sess.inflight == n
		}
	}
	b.await("the first ping's slot is free", inflight(0))
	resume := make(chan struct{})
	defer close(resume)
	b.srv.control <- func() { <-resume } // nothing is answered from here on
	ping := frames(wire.Request{Op: wire.OpPing})
	b.write(conn, ping)
	b.await("only the slots that the poller requires are free", inflight(1))
	b.write(conn, append(bytes.Repeat(ping, (pollReadSize-2)/len(ping)), '?'))
	b.await("the last byte is refused", func() bool { return b.srv.stats.refused.Load() == 1 })
	p := sess.conn.(*polledConn).poller
	b.await("the poller has finished its round", p.mu.TryLock)
	p.mu.Unlock()
}

// os.NewFile does not report that the runtime failed to register a file. A poller would then stop at its
// first wait, and the sessions lent to it would never be read.
func TestReadySetMustBePollable(t *testing.T) {
	fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0) // epoll rejects this file
	if err != nil {
		t.Fatal(err)
	}
	if _, err := readySetOf(fd); !errors.Is(err, os.ErrNoDeadline) {
		t.Fatalf("got %v, want %v", err, os.ErrNoDeadline)
	}
}
