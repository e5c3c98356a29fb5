package client

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestRedirectKeepsOwnerAndDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		w.add("b:1") // not an endpoint
		got := acquire(t.Context(), cl, "k", WithWait(20*time.Second))
		a := p.expect(wire.OpAcquire)
		if a.Wait != 20 {
			t.Fatalf("sent %+v", a)
		}
		p.expectQuiet(7500 * time.Millisecond)
		p.moved(a.Owner, "b:1")
		q := w.leader("b:1")
		again := q.expect(wire.OpAcquire)
		if again.Owner != a.Owner || again.Wait != 13 || string(again.Text) != "k" {
			t.Fatalf("sent %+v after %+v", again, a)
		}
		q.grant(again, 3)
		if r := <-got; r.err != nil || r.lock.Owner() != a.Owner {
			t.Fatal(r.err)
		}
		p.expectClosed() // a session with a follower is closed once it has no calls
	})
}

// Two nodes each claim to be the leader but redirect every acquire to the other. The work is bounded and
// the error is definite.
func TestRedirectLoop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		sends := w.redirectInALoop(p)
		_, err := cl.Acquire(t.Context(), "k", WithWait(MaxWait))
		wantErr(t, err, ErrUnavailable)
		if errors.Is(err, ErrIndeterminate) || sends.Load() != maxRedirects+1 {
			t.Errorf("%d sends, %v", sends.Load(), err)
		}
		cl.Close()
		synctest.Wait()
	})
}

// A redirect loop fails each call of a background release early. The release goes on, at the pace of discovery.
func TestBackgroundReleaseInRedirectLoop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7)
		sends := w.redirectInALoop(p)
		wantErr(t, lock.Release(t.Context()), ErrUnavailable)
		sends.Store(0)
		time.Sleep(3 * time.Second)
		if n := sends.Load(); n <= maxRedirects+1 || n > 300 {
			t.Errorf("%d sends in 3 s, want more than those of one call, and at most 100 a second", n)
		}
		cl.Close()
		synctest.Wait()
	})
}

// redirectInALoop makes "a:1", whose open session is first, and a new node redirect every call to each other. It
// returns the count of those calls.
func (w *network) redirectInALoop(first *peer) *atomic.Int64 {
	w.add("b:1")
	sends := new(atomic.Int64)
	play := func(p *peer, other string) {
		p.serve(func(p *peer, req wire.Request) {
			if req.Op == wire.OpPing {
				p.pong(req)
				return
			}
			if sends.Add(1) < 1000 { // a client that never pauses would stop virtual time
				p.send(wire.Reply{Op: wire.OpMoved, Owner: req.Owner, Text: []byte(other)})
			}
		})
	}
	go play(first, "b:1")
	go func() {
		for {
			select {
			case p := <-w.nodes["a:1"].accept:
				go play(p, "b:1")
			case p := <-w.nodes["b:1"].accept:
				go play(p, "a:1")
			case <-w.t.Context().Done():
				return
			}
		}
	}()
	return sends
}

func TestDiscoveryBacksOffInRedirectLoop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "b:1")
		for addr, other := range map[string]string{"a:1": "b:1", "b:1": "a:1"} {
			go func() {
				for {
					select {
					case p := <-w.nodes[addr].accept:
						ping := p.expect(wire.OpPing)
						p.moved(ping.Owner, other)
					case <-t.Context().Done():
						return
					}
				}
			}()
		}
		begin := time.Now()
		_, err := Open(t.Context(), []string{"a:1", "b:1"}, WithDialer(w.dial), WithLabel(""), withClock(testClock()))
		wantErr(t, err, ErrUnavailable)
		if d := time.Since(begin); d != transportTimeout {
			t.Errorf("took %v", d)
		}
		if n := w.dialled("a:1"); n < 5 || n > 300 {
			t.Errorf("%d connections in 5 s", n)
		}
	})
}

// Dead or unresponsive endpoints cost no dial timeout, because all are tried in parallel. Only the first session
// waits briefly for their identity.
func TestDeadEndpointsDoNotDelay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "hole:1", "mute:1")
		w.set("hole:1", func(n *node) { n.blackHole = true })
		begin := time.Now()
		cl, p := w.open()
		if d := time.Since(begin); d != agreementTimeout {
			t.Errorf("took %v", d)
		}
		if err := pinged(cl, p); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if w.dialled("mute:1") != 1 || w.dialled("hole:1") != 1 {
			t.Error("not all endpoints were tried")
		}
	})
}

// A node may restart at another IP address, so the dialer gets the host name for every connection.
func TestNamesAreResolvedPerConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "10.0.0.1:1", "10.0.0.2:1")
		var resolved atomic.Value
		resolved.Store("10.0.0.1:1")
		opened := make(chan *Client, 1)
		go func() {
			cl, _ := Open(t.Context(), []string{"node-0.holdfast:1"}, WithLabel(""), withClock(testClock()),
				WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
					if addr != "node-0.holdfast:1" {
						t.Errorf("asked for %s", addr)
					}
					return w.dial(ctx, network, resolved.Load().(string))
				}))
			opened <- cl
		}()
		p := w.leader("10.0.0.1:1")
		p.reply(wire.Reply{Op: wire.OpPong, Owner: p.expect(wire.OpPing).Owner})
		cl := <-opened
		defer cl.Close()
		resolved.Store("10.0.0.2:1")
		_ = p.conn.Close()
		got := acquire(t.Context(), cl, "k")
		p = w.leader("10.0.0.2:1")
		p.grant(p.expect(wire.OpAcquire), 3)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}

// A connection attempt that hangs costs no more than the dial timeout.
func TestDialIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		w.set("a:1", func(n *node) { n.blackHole = true })
		time.AfterFunc(defaultDialTimeout/2, func() { w.set("a:1", func(n *node) { n.blackHole = false }) })
		begin := time.Now()
		w.open()
		if d := time.Since(begin); d > defaultDialTimeout+electionBackoff {
			t.Errorf("took %v", d)
		}
	})
}

// A frozen leader, as on a suspended machine, closes no connections. Its clients still find the next
// leader, even if they have no new requests.
func TestFrozenLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "b:1")
		w.set("b:1", func(n *node) { n.blackHole = true })
		cl, p := w.open()
		got := acquire(t.Context(), cl, "k", WithWait(time.Minute))
		p.expect(wire.OpAcquire)
		go func() { // reads requests and never replies
			for {
				if _, err := p.read(); err != nil {
					return
				}
			}
		}()
		begin := time.Now()
		w.set("a:1", func(n *node) { n.blackHole = true })
		w.set("b:1", func(n *node) { n.blackHole = false })
		go w.lead("b:1", term{2, 2}).serve((*peer).alive)
		r := <-got
		wantOnlyIndeterminate(t, r.err)
		if took := time.Since(begin); took > 1500*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		if err := cl.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestNoLeader(t *testing.T) {
	for name, tc := range map[string]struct {
		wait, after time.Duration
	}{
		"immediate: the transport deadline": {0, 5 * time.Second},
		"waiting: the send deadline":        {2500 * time.Millisecond, 2500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open()
				w.remove("a:1")
				_ = p.conn.Close()
				synctest.Wait()
				begin := time.Now()
				_, err := cl.Acquire(t.Context(), "k", WithWait(tc.wait))
				wantErr(t, err, ErrUnavailable)
				if errors.Is(err, ErrIndeterminate) || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("error matches another kind too: %v", err)
				}
				if d := time.Since(begin); d != tc.after {
					t.Errorf("took %v", d)
				}
				if !bytes.Contains([]byte(err.Error()), []byte("a:1: ")) {
					t.Errorf("%q does not say what was tried", err)
				}
			})
		})
	}
}

// "A connection that came late does not start a fresh 255-second wait."
func TestWaitIsRecomputedAtTheLastMoment(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open(WithDialTimeout(time.Minute))
		_ = p.conn.Close()
		synctest.Wait()
		w.set("a:1", func(n *node) { n.delay = 31300 * time.Millisecond })
		got := acquire(t.Context(), cl, "k", WithWait(MaxWait))
		p = w.leader("a:1")
		a := p.expect(wire.OpAcquire)
		if a.Wait != 224 { // 255 - 31.3, rounded up
			t.Errorf("wait %d", a.Wait)
		}
		p.grant(a, 1)
		if r := <-got; r.err != nil {
			t.Fatal(r.err)
		}
	})
}

// An acquire is not sent if the writer is busy until after its send deadline.
func TestNothingIsSentAfterSendDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		first := acquire(t.Context(), cl, "first", WithWait(100*time.Second))
		synctest.Wait() // its Write blocks, because the peer does not read
		begin := time.Now()
		second := acquire(t.Context(), cl, "second", WithWait(pingAfter))
		r := <-second
		wantErr(t, r.err, ErrUnavailable)
		if d := time.Since(begin); d != pingAfter {
			t.Errorf("took %v", d)
		}
		p.grant(p.expect(wire.OpAcquire), 1)
		if r := <-first; r.err != nil {
			t.Fatal(r.err)
		}
		p.expectQuiet(4 * time.Second)
	})
}

// A wait of 0 stays 0 on the wire, whichever connection is used and however long discovery took.
func TestImmediateAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		_ = p.conn.Close()
		synctest.Wait()
		w.set("a:1", func(n *node) { n.delay = 900 * time.Millisecond })
		got := acquire(t.Context(), cl, "k", WithWait(0))
		p = w.leader("a:1")
		a := p.expect(wire.OpAcquire)
		if a.Wait != 0 {
			t.Errorf("wait %d", a.Wait)
		}
		p.moved(a.Owner, "")
		w.set("a:1", func(n *node) { n.delay = 0 })
		p = w.leader("a:1")
		b := p.expect(wire.OpAcquire)
		if b.Wait != 0 || b.Owner != a.Owner {
			t.Errorf("sent %+v after %+v", b, a)
		}
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: b.Owner})
		wantErr(t, (<-got).err, ErrTimeout)
	})
}

func TestImmediateAttemptWithoutAnswer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		got := background(func() error { _, err := cl.TryAcquire(t.Context(), "k"); return err })
		p.expect(wire.OpAcquire)
		p.expectClosed()
		wantErr(t, <-got, ErrIndeterminate)
		if d := time.Since(begin); d != 5*time.Second {
			t.Errorf("took %v", d)
		}
	})
}

// A rejection of the secret in an earlier discovery does not count in this one.
func TestOldRefusalsAreForgotten(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "b:1")
		rejectSecret := func(addr string) {
			p := w.next(addr)
			p.reply(wire.Reply{Op: wire.OpRefused, Owner: p.expect(wire.OpPing).Owner, Code: wire.CodeBadSecret})
			_ = p.conn.Close()
		}
		opened := w.opening()
		rejectSecret("b:1") // its ACL file is out of date
		p := w.leader("a:1")
		p.reply(wire.Reply{Op: wire.OpPong, Owner: p.expect(wire.OpPing).Owner})
		cl := <-opened
		defer cl.Close()
		synctest.Wait()
		w.set("b:1", func(n *node) { n.blackHole = true })
		_ = p.conn.Close()
		got := acquire(t.Context(), cl, "k")
		rejectSecret("a:1")
		p = w.leader("a:1")
		p.grant(p.expect(wire.OpAcquire), 7)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}

// One address may front several nodes. If they have no leader for a while and then one rejects a new
// secret, the client must keep trying.
func TestOneRefusalAfterAnElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		_ = p.conn.Close()
		got := acquire(t.Context(), cl, "k")
		for range maxSecretRefusals {
			p = w.next("a:1")
			p.moved(p.expect(wire.OpPing).Owner, "")
		}
		p = w.next("a:1")
		p.reply(wire.Reply{Op: wire.OpRefused, Owner: p.expect(wire.OpPing).Owner, Code: wire.CodeBadSecret})
		_ = p.conn.Close()
		p = w.leader("a:1")
		p.grant(p.expect(wire.OpAcquire), 7)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}
