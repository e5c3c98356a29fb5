//go:build integration

package clustertest

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/spectest"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestBadInput sends every row of the specification's bad-input tables to a leader and to a non-leader.
// Both must respond the same way.
func TestBadInput(t *testing.T) {
	t.Parallel()
	one := startOnTransport(t)
	three := New(t, 3)
	three.useTransport(*transportFlag)
	three.Nodes[0].Start()
	rows := spectest.Table(t, "8. Bad input")[1:]
	version1 := len(rows)
	rows = append(rows, spectest.Table(t, "Bad input after a version 2 hello")[1:]...)
	if version1 < 20 || len(rows) < version1+20 {
		t.Fatalf("only %d rows, %d of them for version 1", len(rows), version1)
	}
	good := one.Nodes[0].Dial()
	token := good.Lock("good", 255)
	for _, node := range []*Node{one.Nodes[0], three.Nodes[0]} {
		for i, row := range rows {
			t.Run(node.Client+"/"+row[0], func(t *testing.T) {
				var c *Conn
				if i < version1 {
					c = mustDial(t, node.Client, node.c.clientTLS)
				} else {
					c, _ = node.dial2(t)
				}
				c.SendRaw(spectest.Bytes(t, row[1]))
				if row[2] == "none" { // truncated: the stream ends there
					_ = c.socket().CloseWrite()
					c.Closed(replyWait)
					return
				}
				code, _ := strconv.Atoi(row[3])
				owner, _ := strconv.ParseUint(row[4], 10, 64)
				r := c.Expect(wire.OpRefused, owner)
				if int(r.Code) != code || r.Text == "" {
					t.Fatalf("code %d %q, want %d and a reason", r.Code, r.Text, code)
				}
				switch row[5] {
				case "closed":
					c.Closed(replyWait)
				case "stays open":
					c.Send(wire.Request{Op: wire.OpPing, Owner: 99})
					if r := c.Next(); r.Owner != 99 || r.Op != wire.OpPong && r.Op != wire.OpMoved {
						t.Fatalf("after the refusal: %v", r)
					}
				default:
					t.Fatalf("unknown outcome %q in the specification", row[5])
				}
			})
		}
	}
	if s := good.Query("good"); s.Token != token {
		t.Fatalf("a good session's lock: %+v", s)
	}
	if s := one.Nodes[0].status(); s.Grants != 1 {
		t.Fatalf("%d grants, want the one of the good session: bad input was executed", s.Grants)
	}
}

func TestLateHelloEndsTheSession(t *testing.T) {
	t.Parallel()
	c := startOnTransport(t).Nodes[0].Dial()
	c.Send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1, Text: []byte("app/1")}, wire.Request{Op: wire.OpHello, Version: 1, Owner: 2})
	c.Expect(wire.OpHelloOK, 1)
	if r := c.Expect(wire.OpRefused, 2); r.Code != wire.CodeLateHello {
		t.Fatalf("code %d", r.Code)
	}
	c.Closed(replyWait)
}

// TestHostileSessions runs many misbehaving sessions next to well-behaved ones. The former must be
// closed and cost the node little memory. The latter must be served throughout.
func TestHostileSessions(t *testing.T) {
	t.Parallel()
	c := startOnTransport(t, "--first-frame-timeout", "1s", "--frame-timeout", "1s", "--write-timeout", "1s",
		"--write-buffer-bytes", "65536", "--max-inflight-per-session", "1000", "--close-grace", "300ms")
	node := c.Nodes[0]

	stop, stopped := make(chan struct{}), make(chan error, 1)
	good := node.Dial()
	go func() { stopped <- goodClient(good, stop) }()

	before := node.memory()
	asks := node.Dial()
	asked := make(chan error, 1)
	go func() { asked <- pipelines(asks, (amount{10_000, 1_000_000, 1_000_000}).now(t)) }()
	garbage(t, node)
	begin := time.Now()
	var reaped []*Conn
	silent := (amount{50, 2500, 5000}).now(t)
	for range silent { // sends nothing
		reaped = append(reaped, node.Dial())
	}
	for range silent { // sends a partial frame
		c := node.Dial()
		c.SendRaw([]byte("A\x00\x05\x00\x00"))
		reaped = append(reaped, c)
	}
	for _, c := range reaped {
		c.Closed(Patience)
	}
	if took := time.Since(begin); took < time.Second {
		t.Errorf("silent sessions were closed after %v, before the first-frame timeout of 1 s", took)
	}
	dribble(t, node)
	most := runNonReaders(t, node, before)
	if err := <-asked; err != nil {
		t.Error(err)
	}
	_ = asks.Close()
	t.Logf("the node's memory grew by at most %d MiB", most>>20)
	if most > 300<<20 {
		t.Errorf("the node's memory grew by %d MiB", most>>20)
	}

	// A session that has sent a frame may stay idle indefinitely.
	idle := node.Dial()
	idle.Quiet()
	Eventually(t, func() error {
		select {
		case err := <-stopped:
			t.Fatal(err)
		default:
		}
		if n := node.status().Sessions; n != 2 {
			return fmt.Errorf("%d sessions, want the two good ones", n)
		}
		return nil
	})
	idle.Quiet()
	close(stop)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	if s := node.status(); s.Grants != 0 {
		t.Errorf("%d grants are left", s.Grants)
	}
}

// goodClient acquires and releases until stop is closed. It runs in its own goroutine, so it must not
// use t.
func goodClient(c *Conn, stop <-chan struct{}) error {
	for n := uint64(1); ; n += 2 {
		select {
		case <-stop:
			return nil
		default:
		}
		raw, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpAcquire, Lease: 10, Owner: n, Text: []byte("good")})
		if _, err := c.Write(raw); err != nil {
			return fmt.Errorf("a good client: %w", err)
		}
		r, err := c.ReadReply(20 * time.Second)
		if err != nil || r.Op != wire.OpAcquired {
			return fmt.Errorf("a good client's acquire: %v %w", r, err)
		}
		raw, _ = wire.AppendRequest(nil, &wire.Request{Op: wire.OpRelease, Owner: n + 1, Token: r.Token, Text: []byte("good")})
		if _, err := c.Write(raw); err != nil {
			return fmt.Errorf("a good client: %w", err)
		}
		if r, err := c.ReadReply(20 * time.Second); err != nil || r.Op != wire.OpReleased {
			return fmt.Errorf("a good client's release: %v %w", r, err)
		}
	}
}

// runNonReaders starts many clients that send requests and never read, and waits until the node has
// closed them all. It returns the node's peak memory growth.
func runNonReaders(t *testing.T, node *Node, before int) (most int) {
	t.Helper()
	var wg sync.WaitGroup
	var conns []*Conn
	for range (amount{5, 1000, 1000}).now(t) {
		c := node.Dial()
		_ = c.socket().SetReadBuffer(4096) // otherwise the kernel buffers megabytes
		conns = append(conns, c)
		wg.Go(func() { neverReads(t, c) })
	}
	seen := 0
	Eventually(t, func() error {
		most = max(most, node.memory()-before)
		status, err := node.Status() // can be slow next to other tests
		if err != nil {
			return err
		}
		n := status.Sessions
		if seen = max(seen, n); n > 2 || seen <= 2 { // the good client and the pipelining one
			return fmt.Errorf("%d sessions, and %d at most, beside clients that never read", n, seen)
		}
		return nil
	})
	for _, c := range conns { // a client with a full buffer may never see the close
		_ = c.Close()
	}
	wg.Wait()
	return most
}

// pipelines sends the requests as fast as the node accepts them, and reads the replies. It must not use
// t.
func pipelines(c *Conn, requests int) error {
	sent := make(chan error, 1)
	go func() {
		const together = 1000
		var raw []byte
		for i := 0; i < requests; i += together {
			raw = raw[:0]
			for j := range together {
				raw, _ = wire.AppendRequest(raw, &wire.Request{Op: wire.OpQuery, Owner: uint64(i + j), Text: []byte("asked")})
			}
			if _, err := c.Write(raw); err != nil {
				sent <- fmt.Errorf("after %d requests in a row: %w", i, err)
				return
			}
		}
		sent <- nil
	}()
	for i := range requests {
		if r, err := c.ReadReply(Patience); err != nil || r.Op != wire.OpState {
			return fmt.Errorf("answer %d of %d requests in a row: %v %w", i, requests, r, err)
		}
	}
	return <-sent
}

// garbage sends random bytes over many sessions.
func garbage(t *testing.T, node *Node) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range (amount{200, 2000, 10_000}).now(t) {
		c := node.Dial()
		raw := make([]byte, 1+rng.IntN(2000))
		for i := range raw {
			raw[i] = byte(rng.Uint32())
		}
		_, _ = c.Write(raw) // the server may have closed already
		_ = c.Close()
	}
}

// dribble sends one frame byte by byte, slower than the frame timeout allows, and expects the session to
// be closed.
func dribble(t *testing.T, node *Node) {
	c, begin := node.Dial(), time.Now()
	frame, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpAcquire, Lease: 60, Owner: 5, Text: bytes.Repeat([]byte("d"), 40)})
	if err != nil {
		t.Fatal(err)
	}
	for i, b := range frame {
		At(begin.Add(time.Duration(i) * 100 * time.Millisecond))
		if _, err := c.Write([]byte{b}); err != nil {
			return
		}
	}
	// The last write may have succeeded although the server had stopped reading.
	r, err := c.ReadReply(replyWait)
	if err == nil {
		t.Fatalf("a frame that took %v was answered: %v", time.Since(begin), r)
	}
}

// neverReads pipelines requests without reading a reply, until its connection ends.
func neverReads(t *testing.T, c *Conn) {
	const key = "n"
	var frames []byte
	for i := range 100 {
		var err error
		frames, err = wire.AppendRequest(frames, &wire.Request{Op: wire.OpQuery, Owner: uint64(i), Text: []byte(key)})
		if err != nil {
			t.Error(err)
			return
		}
	}
	for {
		if _, err := c.Write(frames); err != nil {
			return
		}
	}
}
