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

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/testutil/tlstest"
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
	ln, err := net.Listen("tcp", "127.0.0.1:0") // the dead-peer timeout of Listen would end a blocked write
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
func (b *tcpHarness) dialLent() (net.Conn, *wire.ReplyReader, *session) {
	b.t.Helper()
	socket, err := net.Dial("tcp", b.addr)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { socket.Close() })
	_ = socket.SetDeadline(time.Now().Add(time.Minute))
	conn := b.transport.connect(b.t, socket)
	replies := wire.NewReplyReader(conn)
	b.write(conn, pingFrame)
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
	return conn, replies, sess
}

func (b *tcpHarness) write(conn net.Conn, data []byte) {
	if _, err := conn.Write(data); err != nil {
		b.t.Fatal(err)
	}
}

// overEachTransport runs f as a subtest for plain TCP and for each version of TLS.
func overEachTransport(t *testing.T, change func(*Config), f func(t *testing.T, b *tcpHarness)) {
	for _, tr := range []transport{plain, tls12, tls13} {
		t.Run(tr.name, func(t *testing.T) {
			b := overTCP(t, tr.configure(t, change))
			b.transport = tr
			f(t, b)
		})
	}
}

// socketOf returns the socket of a connection from dialLent.
func socketOf(conn net.Conn) *net.TCPConn {
	if client, ok := conn.(*tlstest.Client); ok {
		conn = client.Conn
	}
	return conn.(*net.TCPConn)
}

// seal returns the bytes that carry data on conn's socket. With TLS 1.3 they may begin with a key update.
func seal(conn net.Conn, data []byte, updateKeys bool) (stream []byte) {
	client, ok := conn.(*tlstest.Client)
	if !ok {
		return data
	}
	if updateKeys {
		stream = client.KeyUpdate()
	}
	return append(stream, client.Seal(data)...)
}

// Every request is handled once, in order and without further input, however the input is split into records and
// segments, and between the poller and the reader.
func TestPolledSessionKeepsItsOrder(t *testing.T) {
	for _, maxInflight := range []int{pollRequests + 5, 16_384} {
		overEachTransport(t, func(c *Config) { c.MaxInflightPerSession = maxInflight }, checkOrder)
	}
}

func checkOrder(t *testing.T, b *tcpHarness) {
	conn, replies, _ := b.dialLent()
	rnd, owner := rand.New(rand.NewPCG(1, 2)), uint64(0)
	size := func(bits int) int { return 1 + rnd.IntN(1<<rnd.IntN(bits)) }
	split := func(data []byte, use func(piece []byte)) {
		for len(data) > 0 {
			n := min(len(data), size(15))
			use(data[:n])
			data = data[n:]
		}
	}
	for range 300 {
		var data, stream []byte
		first := owner + 1
		for range size(10) {
			owner++
			data = append(data, frames(query(owner, strings.Repeat("k", size(10))))...)
		}
		split(data, func(record []byte) { stream = append(stream, seal(conn, record, rnd.IntN(8) == 0)...) })
		split(stream, func(segment []byte) { b.write(socketOf(conn), segment) })
		for want := first; want <= owner; want++ {
			var r wire.Reply
			if err := replies.Read(&r); err != nil || r.Op != wire.OpState || r.Owner != want {
				t.Fatalf("got %c for %d (%v), want the state for %d", r.Op, r.Owner, err, want)
			}
		}
	}
}

// A read can end with a frame and fill its buffer exactly. The requests behind it must not be left in TLS.
func TestInputThatFillsABufferIsReadToItsEnd(t *testing.T) {
	overEachTransport(t, nil, func(t *testing.T, b *tcpHarness) {
		frame := frames(query(1, strings.Repeat("k", 32-len("Q........\n"))))
		for requests := 1; requests <= 257; requests += min(requests, 16) {
			conn, replies, _ := b.dialLent()
			b.write(conn, bytes.Repeat(frame, requests+1))
			for i := range requests + 1 {
				if err := replies.Read(new(wire.Reply)); err != nil {
					t.Fatalf("after %d of %d replies: %v", i, requests+1, err)
				}
			}
		}
	})
}

// One client sends half a record. Another stops reading, and goes on to cause replies, key updates and an alert.
// Neither holds up the poller or the sequencer: no timeout would end such a wait before the test fails.
func TestStuckClientsDelayNoOther(t *testing.T) {
	patient := func(c *Config) { c.WriteTimeout, c.FrameTimeout, c.CloseGrace = time.Hour, time.Hour, time.Millisecond }
	overEachTransport(t, patient, func(t *testing.T, b *tcpHarness) {
		b.await("the server has started its pollers", b.useOnePoller)
		other, replies, _ := b.dialLent()
		ping := func() {
			b.write(other, pingFrame)
			if err := replies.Read(new(wire.Reply)); err != nil {
				t.Fatal(err)
			}
		}
		half, _, _ := b.dialLent()
		b.write(socketOf(half), seal(half, pingFrame, false)[:7])

		deaf, _, sess := b.dialLent()
		filler := make([]byte, 64<<10)
		for sess.out.size() < 20*len(pingFrame) {
			for err := error(nil); err == nil; { // each time, because acknowledgments can free some of the buffer
				_, err = sess.socket.(*polledConn).TryWrite(filler)
			}
			b.write(socketOf(deaf), seal(deaf, pingFrame, true))
			ping()
		}
		b.write(socketOf(deaf), []byte("neither a frame nor a record"))
		ping()
		ping()
	})
}

// useOnePoller makes all later sessions share a poller. It reports false if there is none yet.
func (b *tcpHarness) useOnePoller() bool {
	b.srv.mu.Lock()
	defer b.srv.mu.Unlock()
	if len(b.srv.pollers) == 0 {
		return false
	}
	for _, p := range b.srv.pollers[1:] {
		p.ready.close()
	}
	b.srv.pollers = b.srv.pollers[:1]
	return true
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
	for name, end := range map[string]func(b *tcpHarness, conn net.Conn, s *session){
		"request and close at once": func(b *tcpHarness, conn net.Conn, _ *session) {
			b.write(conn, queued)
			socketOf(conn).CloseWrite()
		},
		"request and close_notify at once": func(b *tcpHarness, conn net.Conn, _ *session) {
			if client, ok := conn.(*tlstest.Client); ok {
				b.write(client.Conn, append(client.Seal(queued), client.CloseNotify()...))
			} else {
				conn.Close()
			}
		},
		"incomplete record": func(b *tcpHarness, conn net.Conn, _ *session) {
			b.write(socketOf(conn), seal(conn, queued, false)[:7])
		},
		"invalid record": func(b *tcpHarness, conn net.Conn, _ *session) { b.write(socketOf(conn), []byte("??????")) },
		"reset":          func(_ *tcpHarness, conn net.Conn, _ *session) { socketOf(conn).SetLinger(0); conn.Close() },
		"incomplete frame": func(b *tcpHarness, conn net.Conn, _ *session) {
			b.write(conn, append(queued[:len(queued):len(queued)], 'A'))
		},
		"unknown op":      func(b *tcpHarness, conn net.Conn, _ *session) { b.write(conn, []byte("?")) },
		"abort":           func(_ *tcpHarness, _ net.Conn, s *session) { s.abort() },
		"eviction":        func(_ *tcpHarness, _ net.Conn, s *session) { forceClose(s.conn) },
		"grace period":    func(_ *tcpHarness, _ net.Conn, s *session) { s.startGrace() },
		"unknown outcome": func(_ *tcpHarness, _ net.Conn, s *session) { s.closeAfterFlush() },
	} {
		t.Run(name, func(t *testing.T) {
			impatient := func(c *Config) { c.FrameTimeout, c.CloseGrace = 20*time.Millisecond, 20*time.Millisecond }
			overEachTransport(t, impatient, func(t *testing.T, b *tcpHarness) {
				conn, _, sess := b.dialLent()
				b.write(conn, frames(acquire(1, "k", 0, 60), acquire(3, "k", 255, 60)))
				b.await("an acquire is queued", func() bool { return b.srv.Stats().Waiters == 1 })
				end(b, conn, sess)
				b.await("the session has ended", func() bool {
					s := b.srv.Stats()
					return s.Sessions == 0 && s.Waiters == 0
				})
			})
		})
	}
}

// On a socket that nobody reads, TryWrite never blocks, and reports exactly the bytes that the socket took.
func TestTryWriteReportsWhatTheSocketTook(t *testing.T) {
	conn, _, sess := overTCP(t, nil).dialLent()
	var taken []byte
	for i := 0; ; i++ {
		chunk := bytes.Repeat([]byte{byte(i)}, maxDirectWrite)
		n, err := sess.conn.(nonblock.Socket).TryWrite(chunk)
		taken = append(taken, chunk[:n]...)
		if err == nonblock.ErrWouldBlock {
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
	b.write(conn, pingFrame)
	b.await("only the slots that the poller requires are free", inflight(1))
	b.write(conn, append(bytes.Repeat(pingFrame, (pollReadSize-2)/len(pingFrame)), '?'))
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
