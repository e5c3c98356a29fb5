package frontend

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestStaleTokensDoNotDelayExpiry(t *testing.T) {
	for name, req := range map[string]func(uint64) wire.Request{
		"keep":    func(owner uint64) wire.Request { return keep(owner, "k", 5, 9) },
		"release": func(owner uint64) wire.Request { return release(owner, "k", 5) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				p, other := b.dial(), b.dial()
				p.send(acquire(1, "k", 0, 2))
				p.next(wire.OpAcquired, 1)
				p.send(acquire(2, "k", 60, 9))
				b.log.SetDelay(10 * time.Millisecond)
				start := time.Now()
				// Keep an operation on the key in flight at all times.
				for owner := uint64(1); time.Since(start) < 4*time.Second; owner++ {
					other.send(req(owner))
					time.Sleep(3 * time.Millisecond)
				}
				b.log.SetDelay(0)
				if r := p.next(wire.OpAcquired, 2); r.WaitedMS > 2500 {
					t.Errorf("granted after %d ms, the lease ended after 2000", r.WaitedMS)
				}
			})
		})
	}
}

func TestGuessedTokenFreesTheKeyForTheQueue(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p, other := b.dial(), b.dial()
		b.log.Set(true, nil)
		p.send(acquire(1, "k", 0, 100), acquire(2, "k", 200, 100))
		other.send(release(9, "k", 1001)) // the token that the in-flight grant will get
		b.log.Step()
		synctest.Wait()
		b.log.Set(false, nil)
		p.next(wire.OpAcquired, 1)
		p.next(wire.OpAcquired, 2)
		other.next(wire.OpReleased, 9)
	})
}

func TestImpossibleTokensDoNotAdvanceTheQueue(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p, other := b.dial(), b.dial()
		b.log.Set(true, nil)
		p.send(acquire(1, "k", 9, 100), acquire(2, "k", 9, 100), acquire(3, "k", 9, 100))
		for owner, token := range []uint64{0, ^uint64(0), ^uint64(0) - 1, 0} {
			other.send(release(uint64(owner), "k", token), keep(uint64(owner)+10, "k", token, 5))
		}
		b.log.Set(false, nil)
		p.next(wire.OpAcquired, 1)
		p.wantNoReply()
		if n := b.log.ops(fsm.KindGrant); n != 1 {
			t.Errorf("%d grants proposed while the key was held, want 1", n)
		}
	})
}

func TestLeasesExpireUnderOverload(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxBatchOps, c.MaxEntriesInflight = 4, 1 }, func(b *harness) {
		p, busy := b.dial(), b.dial()
		p.send(acquire(1, "k", 0, 2), acquire(2, "k", 60, 9))
		p.next(wire.OpAcquired, 1)
		b.log.SetDelay(5 * time.Millisecond)
		ask := func(n int) (reqs []wire.Request) {
			for range n {
				reqs = append(reqs, keep(1, "other", 5, 5))
			}
			return reqs
		}
		busy.send(ask(64)...)
		for start := time.Now(); time.Since(start) < 5*time.Second; {
			<-busy.got
			busy.send(ask(1)...)
		}
		b.log.SetDelay(0)
		if r := p.next(wire.OpAcquired, 2); r.WaitedMS > 2500 {
			t.Errorf("granted after %d ms, the lease ended after 2000", r.WaitedMS)
		}
	})
}

func TestSameOwnerManyTimes(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "a", 0, 255), acquire(1, "b", 0, 255))
		p.next(wire.OpAcquired, 1)
		p.next(wire.OpAcquired, 1)
		for _, wait := range []uint8{9, 3, 6, 3, 9} {
			p.send(acquire(7, "a", wait, 5), acquire(7, "b", wait+1, 5))
		}
		time.Sleep(6500 * time.Millisecond)
		for range 5 { // 3, 3, 4, 4, 6
			p.next(wire.OpTimeout, 7)
		}
		p.wantNoReply()
		p.send(wire.Request{Op: wire.OpCancel, Owner: 7})
		for range 5 {
			p.next(wire.OpTimeout, 7)
		}
		p.wantNoReply()
	})
}

func TestSlowReaderKeepsItsSession(t *testing.T) {
	limits := func(c *Config) { c.WriteBufferBytes, c.MaxInflightPerSession = 6400, 100 }
	inBubbles(t, allTransports, limits, func(t *testing.T, b *harness) {
		const total = 20_000
		p := b.dialNoRead()
		go func() {
			for i := range uint64(total) {
				buf, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpPing, Owner: i})
				if _, err := p.conn.Write(buf); err != nil {
					return
				}
			}
		}()
		r := wire.NewReplyReader(p.conn)
		for i := range total {
			var reply wire.Reply
			if err := r.Read(&reply); err != nil {
				t.Fatalf("after %d replies: %v", i, err)
			}
			if i%50 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
	})
}

func TestBackpressureAppliesToRefusals(t *testing.T) {
	limits := func(c *Config) { c.WriteBufferBytes, c.MaxInflightPerSession = 4096, 50 }
	inBubbles(t, allTransports, limits, func(t *testing.T, b *harness) {
		const total = 5_000
		p := b.dialNoRead()
		bad := strings.Repeat("Q\x00\x00\x00\x00\x00\x00\x00\x07\n", total)
		go func() { _, _ = p.conn.Write([]byte(bad)) }()
		r := wire.NewReplyReader(p.conn)
		for i := range total {
			var reply wire.Reply
			if err := r.Read(&reply); err != nil {
				t.Fatalf("after %d refusals: %v", i, err)
			}
			if i%50 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
	})
}

func TestLossOfLeadershipAnswersAFullSession(t *testing.T) {
	inBubbles(t, allTransports, nil, func(t *testing.T, b *harness) {
		p := b.dial()
		p.send(acquire(0, "a", 0, 255), acquire(0, "b", 0, 255))
		p.next(wire.OpAcquired, 0)
		p.next(wire.OpAcquired, 0)
		n := b.srv.cfg.MaxInflightPerSession
		var reqs []wire.Request
		for i := range n {
			reqs = append(reqs, acquire(uint64(i), []string{"a", "b"}[i%2], 200, 5))
		}
		p.send(reqs...)
		b.log.mu.Lock()
		b.log.hint = strings.Repeat("n", 250) + ":7420"
		b.log.mu.Unlock()
		b.srv.Follow()
		for range n {
			if r, ok := <-p.got; !ok || r.Op != wire.OpMoved {
				t.Fatalf("%c, open %v: want Moved for each of %d", r.Op, ok, n)
			}
		}
	})
}

// stuckConn is like a TLS connection to a client that does not read: Close blocks sending close_notify.
type stuckConn struct{ net.Conn }

func (c stuckConn) Close() error {
	time.Sleep(5 * time.Second)
	return c.Conn.Close()
}
func (c stuckConn) NetConn() net.Conn { return c.Conn }

func TestClosingASessionDoesNotBlockOthers(t *testing.T) {
	inBubble(t, func(c *Config) { c.WriteTimeout = time.Second }, func(b *harness) {
		good := b.dial()
		client, server := net.Pipe()
		defer client.Close()
		b.srv.admit(stuckConn{server})
		p := &peer{t: t, conn: client, srv: server}
		p.send(acquire(1, "k", 0, 100), acquire(2, "k", 2, 100)) // the replies are never read
		b.log.Set(true, errLeadershipLost)
		p.send(acquire(3, "other", 0, 100))
		time.Sleep(999 * time.Millisecond) // the write is about to fail
		go func() { time.Sleep(5 * time.Millisecond); b.log.Set(false, errLeadershipLost); b.srv.do(func() {}) }()
		start := time.Now()
		time.Sleep(10 * time.Millisecond)
		good.send(wire.Request{Op: wire.OpPing, Owner: 1})
		<-good.got
		if d := time.Since(start); d > 100*time.Millisecond {
			t.Errorf("closing one session blocked the others for %s", d)
		}
	})
}

func TestShortGraceStillAnswersTheQueue(t *testing.T) {
	limits := func(c *Config) { c.CloseGrace = 50 * time.Millisecond }
	inBubbles(t, allTransports, limits, func(t *testing.T, b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 100), acquire(2, "k", 60, 10))
		p.next(wire.OpAcquired, 1)
		b.srv.Follow()
		p.send(wire.Request{Op: wire.OpPing, Owner: 3}) // its Moved begins the grace
		p.next(wire.OpMoved, 3)
		p.next(wire.OpMoved, 2)
	})
}

func TestConcurrentShutdownWithCanceledContext(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dialNoRead()
		p.send(acquire(1, "k", 0, 100), acquire(2, "k", 60, 10)) // the writer is stuck
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		done := make(chan struct{})
		for range 8 {
			go func() { _ = b.srv.Shutdown(ctx); done <- struct{}{} }()
		}
		for range 8 {
			<-done
		}
		b.srv.Follow()
		b.takeOver()
		if b.srv.Alive(time.Second) == nil {
			t.Error("alive after shutdown")
		}
	})
}

func TestPausedLeaderKeepsNearlyExpiredLease(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 2))
		token := p.next(wire.OpAcquired, 1).Token
		p.send(acquire(2, "k", 200, 8))
		time.Sleep(1900 * time.Millisecond)
		b.pause(time.Minute) // the renewal waits in the socket meanwhile
		p.send(keep(3, "k", token, 8))
		p.next(wire.OpKept, 3)
		p.wantNoReply()
	})
}

// Sessions can stay idle indefinitely, so they must free the memory they used while busy.
func TestIdleSessionFreesMemory(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		const many = 500
		for i := range uint64(many) {
			p.send(acquire(i+1, fmt.Sprint("key", i), 0, 100))
			p.next(wire.OpAcquired, i+1)
		}
		for i := range uint64(many) {
			p.send(acquire(many+i+1, fmt.Sprint("key", i), 60, 100))
		}
		for i := range uint64(many) {
			p.send(wire.Request{Op: wire.OpCancel, Owner: many + i + 1})
			p.next(wire.OpTimeout, many+i+1)
		}
		synctest.Wait()
		b.srv.mu.Lock()
		defer b.srv.mu.Unlock()
		for s := range b.srv.sessions {
			for _, o := range []output{s.out.pending, s.out.spare} {
				for _, m := range o.marks[:cap(o.marks)] {
					if m.key != "" {
						t.Fatalf("idle session retains the key %q", m.key)
					}
				}
			}
			if s.waiters.all != nil || s.waiters.byOwner != nil {
				t.Error("idle session retains its waiters map")
			}
		}
	})
}

// An acquire for a held key adds no pending operation, so it is queued even when MaxQueue is reached.
func TestAcquireQueuesAtMaxQueue(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxQueue, c.MaxBatchOps = 4, 4 }, func(b *harness) {
		p, busy := b.dial(), b.dial()
		p.send(acquire(1, "k", 0, 100))
		token := p.next(wire.OpAcquired, 1).Token
		b.log.Set(true, nil)
		for i := range uint64(6) { // the first is in flight; 8 pending would stop all reading
			busy.send(keep(i+1, "unheld", 1, 1))
		}
		p.send(acquire(2, "free", 0, 10), acquire(3, "k", 60, 10))
		p.next(wire.OpBusy, 2)
		p.wantNoReply()
		b.log.Set(false, nil)
		p.send(release(4, "k", token))
		for _, want := range []wire.Op{wire.OpReleased, wire.OpAcquired} {
			if r := <-p.got; r.Op != want {
				t.Errorf("got %c for %d, want %c", r.Op, r.Owner, want)
			}
		}
	})
}

// An acquire whose wait ends during a slow commit times out without ever counting as a waiter.
func TestWaitEndsBeforeAdmission(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 100))
		token := p.next(wire.OpAcquired, 1).Token
		b.log.Set(true, nil)
		p.send(release(2, "k", token+1))
		p.send(acquire(3, "k", 1, 10))
		time.Sleep(2 * time.Second)
		b.log.Set(false, nil)
		p.next(wire.OpNotHeld, 2)
		p.next(wire.OpTimeout, 3)
		if n := b.srv.Stats().Queued; n != 0 {
			t.Errorf("%d acquires were queued", n)
		}
	})
}

// When unread replies exceed the total budget, only the sessions with the largest backlog are closed.
func TestReplyBudgetShedsSlowReaders(t *testing.T) {
	const limit = 100 << 10
	inBubbles(t, allTransports, nil, func(t *testing.T, b *harness) {
		b.srv.replyBudget.limit = limit
		good := b.dial()
		greedy := make([]*peer, 8)
		for i := range greedy {
			greedy[i] = b.dialNoRead()
			for owner := range uint64(1000) {
				bad := []byte("A\x00\x00........k\n")
				bad[3] = byte(owner)
				if _, err := greedy[i].conn.Write(bad); err != nil {
					break // the server closed the session
				}
			}
			synctest.Wait()
			if left := b.srv.replyBudget.bytes.Load(); left > limit {
				t.Errorf("%d bytes are unread", left)
			}
		}
		good.send(acquire(1, "k", 0, 9))
		good.next(wire.OpAcquired, 1)
		for _, p := range greedy {
			_ = p.conn.Close()
		}
		synctest.Wait()
		if left := b.srv.replyBudget.bytes.Load(); left != 0 {
			t.Errorf("%d bytes still count as unread after the sessions closed", left)
		}
	})
}
