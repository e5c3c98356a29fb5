package client

// Beside CPU-bound goroutines, one that yields or is woken by its socket waits seconds for its turn.

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// unservedSession returns a session with a leader that has no reader, writer or scheduler.
func unservedSession(conn net.Conn) *session {
	c := &Client{now: func() time.Duration { return time.Hour }}
	c.assembleConnector(nil)
	s := &session{c: c, raw: conn, term: term{1, 1}, pending: map[uint64]*call{}}
	c.sessions = sessionList{s}
	return s
}

func TestWriterYieldsOnlyForCallsThatCanWait(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var turns atomic.Int32
	go func() {
		for t.Context().Err() == nil {
			turns.Add(1)
			runtime.Gosched()
		}
	}()

	s := unservedSession(nil)
	wantYields := func(want bool, before string) {
		const writes = 1000
		turns.Store(0)
		for range writes {
			s.yieldToCallers()
		}
		if yields := turns.Load() > writes/2; yields != want {
			t.Errorf("before %s, the writer yields: %v", before, yields)
		}
		s.encode(nil)
	}

	s.add(&call{c: s.c, op: wire.OpKeep, key: "k", lease: 1, deadline: 2 * time.Hour}, time.Hour)
	wantYields(false, "a renewal")
	s.ping(time.Hour)
	wantYields(false, "a ping")
	s.add(&call{c: s.c, op: wire.OpRelease, key: "k", deadline: 2 * time.Hour}, time.Hour)
	wantYields(true, "a release")
}

// withUnreadData calls check with a TCP connection that has a byte waiting, and again once that byte has been read.
func withUnreadData(t *testing.T, check func(conn net.Conn, unread bool)) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	must(err)
	defer conn.Close()
	server, err := listener.Accept()
	must(err)
	defer server.Close()
	_, err = server.Write([]byte("ab"))
	must(err)

	for _, unread := range []bool{true, false} {
		_, err = io.ReadFull(conn, make([]byte, 1))
		must(err)
		check(conn, unread)
	}
}

func TestUnreadRepliesDoNotCountAgainstTheNode(t *testing.T) {
	withUnreadData(t, func(conn net.Conn, unread bool) {
		s := unservedSession(conn)
		s.load = 1
		for now := time.Hour; now < time.Hour+2*deadTimeout && s.err == nil; now = s.timer.at {
			s.onTimer(now)
		}
		if s.usable() != unread {
			t.Errorf("with unread data: %v; the session's error is %v", unread, s.err)
		}
	})
}

func TestUnreadRepliesProlongAHandshake(t *testing.T) {
	withUnreadData(t, func(conn net.Conn, unread bool) {
		bubble(t, func(t *testing.T) {
			expired := make(chan time.Time)
			s := stepTimer{expire: func() { expired <- time.Now() }}
			s.watch(conn).inIO.Store(true) // the handshake is in Read, and does not get the CPU
			began := time.Now()
			s.start(3 * time.Second) // does not divide maxClientDelay

			want := 3 * time.Second
			if unread {
				want = maxClientDelay
			}
			if got := (<-expired).Sub(began); got != want {
				t.Errorf("with unread data: %v; expired after %v, want %v", unread, got, want)
			}
		})
	})
}

// A FIFO in place of the certificate's file holds the handshake in the read, as a lack of CPU does.
func TestReadingCertificateFilesProlongsAHandshake(t *testing.T) {
	certs, pool := testCertificate()
	conf, file := configFromFiles(t, certs[0])
	conf.RootCAs = pool
	conf.ServerName = "127.0.0.1"
	if err := errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)); err != nil {
		t.Fatal(err)
	}

	client, node := net.Pipe()
	watched := &stepConn{Conn: client}
	var running sync.WaitGroup
	defer running.Wait()
	defer client.Close()
	running.Go(func() {
		ignoreInput(tls.Server(node, &tls.Config{Certificates: certs, ClientAuth: tls.RequestClientCert}))
	})
	running.Go(func() { _, _ = watched.handshakeTLS(t.Context(), watched, conf) })

	fifo, err := os.OpenFile(file, os.O_WRONLY, 0) // returns once the handshake has opened it
	if err != nil {
		t.Fatal(err)
	}
	if !watched.waitsForClient() {
		t.Error("reading the files counts against the node")
	}
	if err := errors.Join(os.Remove(file), fifo.Close()); err != nil {
		t.Fatal(err)
	}
}
