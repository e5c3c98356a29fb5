package handshake

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
)

// A server has one slot, and each of its two computations takes cost.
type server struct {
	gate           *Gate
	caller         Caller
	config, client *tls.Config
	log            strings.Builder
	computed       atomic.Int64
}

func newServer(t *testing.T, cost time.Duration, version uint16) *server {
	public, private, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	s, cert := &server{}, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	var computing atomic.Int64
	compute := func() error {
		defer computing.Add(-1)
		if s.computed.Add(1); computing.Add(1) > 1 {
			t.Error("two handshakes compute at once")
		}
		time.Sleep(cost)
		return nil
	}
	s.gate = &Gate{log: slog.New(slog.NewTextHandler(&s.log, nil)), free: 1}
	s.client = &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{cert}, MaxVersion: version}
	s.config = &tls.Config{
		ClientAuth:            tls.RequireAnyClientCert,
		GetCertificate:        func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &cert, compute() },
		VerifyPeerCertificate: func([][]byte, [][]*x509.Certificate) error { return compute() },
	}
	return s
}

func (s *server) serve(raw net.Conn) error {
	conn := tls.Server(s.gate.Admit(raw, s.config, s.caller))
	defer conn.Close()
	_, err := conn.Write([]byte("x"))
	return err
}

// deaf sends the ClientHello and then stalls.
type deaf struct {
	net.Conn
	stall time.Duration
}

func (d deaf) Read([]byte) (int, error) {
	time.Sleep(d.stall)
	return 0, errors.Join(net.ErrClosed, d.Close())
}

// Every caller that keeps waiting is served.
func TestStorm(t *testing.T) {
	const cost, clients, stalled = 10 * time.Millisecond, 100, 3
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		synctest.Test(t, func(t *testing.T) {
			s, network, shedBefore := newServer(t, cost, version), memnet.New(1), Shed()
			ln, _ := network.Host("server").Listen("server:1")
			defer ln.Close()
			var all sync.WaitGroup
			dial := func() net.Conn {
				conn, _ := network.Host("client").Dial(t.Context(), "tcp", "server:1")
				accepted, _ := ln.Accept()
				all.Go(func() { _ = s.serve(accepted) })
				return conn
			}
			var served atomic.Int64
			connect := func(conn net.Conn, within time.Duration) {
				defer conn.Close()
				began := time.Now()
				_, err := io.ReadFull(tls.Client(conn, s.client), make([]byte, 1))
				if err == nil {
					served.Add(1)
				}
				if took := time.Since(began); took > within || err != nil {
					t.Errorf("after %v: %v", took, err)
				}
			}
			for range stalled {
				silent, slow := dial(), dial()
				time.AfterFunc(time.Minute, func() { _ = silent.Close() })
				all.Go(func() { _ = tls.Client(deaf{slow, time.Minute}, s.client).Handshake() })
			}
			time.Sleep(time.Second)
			for range clients {
				conn := dial()
				all.Go(func() { connect(conn, 3*clients*cost) })
			}
			time.Sleep(longWait)
			connect(dial(), 8*cost) // the newest goes first
			all.Wait()
			done, shed := served.Load(), int64(Shed()-shedBefore)
			if shed > 0 || done != clients+1 || s.computed.Load() != 2*done+stalled {
				t.Errorf("%d served and %d shed, with %d computations", done, shed, s.computed.Load())
			}
			if s.log.Len() > 0 || s.gate.free != 1 {
				t.Errorf("%d slots are free, and the log is %q", s.gate.free, &s.log)
			}
		})
	}
}

func TestOnlyCallersThatRetryAreResetBeforeTheirTimeout(t *testing.T) {
	for caller, wantReset := range map[Caller]bool{Waits: false, Retries: true} {
		synctest.Test(t, func(t *testing.T) {
			s, network := newServer(t, 0, tls.VersionTLS13), memnet.New(1)
			s.caller, s.gate.free = caller, 0
			ln, _ := network.Host("server").Listen("server:1")
			defer ln.Close()
			conn, _ := network.Host("client").Dial(t.Context(), "tcp", "server:1")
			defer conn.Close()
			accepted, _ := ln.Accept()
			var server sync.WaitGroup
			defer server.Wait()
			server.Go(func() { _ = s.serve(accepted) })
			defer time.AfterFunc(900*time.Millisecond, func() { s.gate.leave(0) }).Stop()
			_, err := io.ReadFull(tls.Client(conn, s.client), make([]byte, 1))
			if (err != nil) != wantReset {
				t.Errorf("caller %d: %v", caller, err)
			}
		})
	}
}

// Newest first would starve some of them, although the queue is short.
func TestSteadyCallersAreNotShed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Gate{log: slog.New(slog.DiscardHandler), free: 1}
		var callers sync.WaitGroup
		for range 16 {
			callers.Go(func() {
				for range 100 {
					if !g.enter(false, func() bool { return true }) { // gives up after longWait
						t.Error("a handshake was shed")
						return
					}
					time.Sleep(10 * time.Millisecond)
					g.leave(10 * time.Millisecond)
				}
			})
		}
		callers.Wait()
	})
}

func TestFullQueueDisplacesTheOldest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const excess = 3
		var log strings.Builder
		g, shedBefore := &Gate{log: slog.New(slog.NewTextHandler(&log, nil))}, Shed()
		var callers sync.WaitGroup
		for i := range maxWaiting + excess {
			callers.Go(func() {
				admitted := g.enter(false, func() bool { return false })
				if admitted {
					g.leave(0)
				}
				if admitted != (i >= excess) {
					t.Errorf("caller %d: admitted is %v", i, admitted)
				}
			})
			synctest.Wait()
		}
		g.leave(0)
		callers.Wait()
		if shed := Shed() - shedBefore; shed != excess || strings.Count(log.String(), "\n") != 1 || g.free != 1 {
			t.Errorf("%d shed, %d slots are free, and the log is %q", shed, g.free, &log)
		}
	})
}

func TestWarningNamesMaxSessionsOnlyIfThatHelps(t *testing.T) {
	for name, tc := range map[string]struct {
		limit, callers int // limit 0 is a port that --max-sessions does not apply to
		want           int
	}{
		"displaced":         {smallPort, maxWaiting + 3, 1},
		"only overdue":      {smallPort, maxWaiting, 0},
		"in a longer queue": {smallPort + 6, maxWaiting + 3, 0},
		"on the admin port": {0, maxWaiting + 3, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			g := &Gate{log: slog.New(slog.NewTextHandler(&log, nil))}
			if tc.limit > 0 {
				g.SetConnectionLimit(tc.limit)
			}
			storm := func(size int) {
				var callers sync.WaitGroup
				for range size {
					callers.Go(func() { g.enter(false, func() bool { return true }) })
				}
				callers.Wait()
			}

			storm(1) // its warning must not hide the next
			storm(tc.callers)
			time.Sleep(logInterval)
			storm(1)
			if strings.Count(log.String(), "--max-sessions") != tc.want || strings.Count(log.String(), "add cores") != 2 {
				t.Errorf("%s: the log is %q", name, &log)
			}
		})
	}
}

// Under lasting overload the oldest never gets a turn, and must not keep its socket meanwhile.
func TestAbandonedHandshakeLeavesTheQueue(t *testing.T) {
	cases := map[string]func(caller, accepted net.Conn){
		"the server closes":   func(_, accepted net.Conn) { _ = accepted.Close() },
		"the deadline passes": func(_, accepted net.Conn) { _ = accepted.SetDeadline(time.Now()) },
	}
	if runtime.GOOS == "linux" {
		cases["the caller leaves"] = func(caller, _ net.Conn) { _ = caller.Close() }
	}
	for name, abandon := range cases {
		t.Run(name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			caller, _ := net.Dial("tcp", ln.Addr().String())
			defer caller.Close()
			accepted, _ := ln.Accept()
			c := &conn{Conn: accepted, gate: &Gate{log: slog.New(slog.DiscardHandler)}}
			if c.abandoned() {
				t.Fatal("an open connection counts as abandoned")
			}
			abandon(caller, accepted)
			ended := make(chan error, 1)
			go func() { ended <- c.begin() }()
			select {
			case err := <-ended:
				if !errors.Is(err, errShed) || c.gate.fresh.Len() > 0 {
					t.Errorf("%v, with %d waiting", err, c.gate.fresh.Len())
				}
			case <-time.After(time.Minute):
				t.Error("the handshake still waits")
			}
		})
	}
}

func TestClientThatHasLeftCostsNothing(t *testing.T) {
	s := newServer(t, 0, tls.VersionTLS13)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	conn, _ := net.Dial("tcp", ln.Addr().String())
	accepted, _ := ln.Accept()
	_ = tls.Client(deaf{Conn: conn}, s.client).Handshake()
	if err := s.serve(accepted); err == nil || runtime.GOOS == "linux" && s.computed.Load() > 0 {
		t.Errorf("%v after %d computations", err, s.computed.Load())
	}
}

func TestWaitingGoroutinesRunBeforeTheNextHandshake(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const rounds, sessions = 100, 10
	var first atomic.Int64
	for range rounds {
		var g Gate
		var running sync.WaitGroup
		for range sessions {
			running.Go(func() {
				g.mu.Lock()
				defer g.mu.Unlock()
				first.Add(int64(1 - g.free))
			})
		}
		g.endRest()
		running.Wait()
	}
	if first.Load() < rounds*sessions/2 { // the scheduler sometimes resumes a goroutine out of turn
		t.Errorf("%d of %d goroutines ran before the slot was free", first.Load(), rounds*sessions)
	}
}

// A caller that waits is never shed, but cannot renew either. A short queue is no overload.
func TestOverloadedAt(t *testing.T) {
	for name, tc := range map[string]struct {
		busy, want time.Duration
		leaves     bool
	}{
		"short wait": {busy: resetAfter - time.Millisecond},
		"long wait":  {busy: 3*time.Second + time.Millisecond, want: 3 * time.Second},
		"shed":       {busy: time.Second, leaves: true, want: longWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			gate, began := NewGate(slog.New(slog.DiscardHandler), 1), time.Now()
			gate.enter(false, nil)
			go gate.enter(false, func() bool { return tc.leaves })
			time.Sleep(tc.busy)
			gate.leave(0)
			time.Sleep(time.Minute)
			if got := max(gate.OverloadedAt().Sub(began), 0); got != tc.want {
				t.Errorf("%s: last overloaded after %v, want %v", name, got, tc.want)
			}
		})
	}
}
