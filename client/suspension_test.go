package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Replies that arrived during a process pause are read before any call times out.
func TestAnswersDuringASuspension(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var slept atomic.Int64
		clock := testClock()
		cl, p := w.open(withClock(func() time.Duration { return clock() + time.Duration(slept.Load()) }))
		lock := p.mustAcquire(cl, "held", 7, WithLease(MaxLease), WithoutRenewal())
		short := acquire(t.Context(), cl, "short", WithWait(time.Second))
		first := p.expect(wire.OpAcquire)
		long := acquire(t.Context(), cl, "long", WithWait(MaxWait), WithLease(MaxLease))
		second := p.expect(wire.OpAcquire)
		released := background(func() error { return lock.Release(t.Context()) })
		release := p.expect(wire.OpRelease)

		slept.Store(int64(20 * time.Second))
		time.Sleep(pollInterval + 10*time.Millisecond) // let the timers fire first
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: release.Owner})
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: first.Owner})
		p.grant(second, 9)
		wantErr(t, (<-short).err, ErrTimeout)
		if err := <-released; err != nil {
			t.Errorf("release: %v", err)
		}
		if r := <-long; r.err != nil {
			t.Errorf("acquire with wait remaining: %v", r.err)
		}
	})
}

// A node may have several addresses. Finding the leader at a second address does not fail the calls on the
// first if that connection only stalled. If it is dead, they fail after deadTimeout.
func TestLeaderFoundAtAnotherAddress(t *testing.T) {
	for _, stall := range []time.Duration{pingAfter + deadTimeout - 100*time.Millisecond, time.Hour} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t, "a:1", "b:1")
			w.set("b:1", func(n *node) { n.blackHole = true })
			cl, p := w.open()
			w.remove("a:1")
			w.set("b:1", func(n *node) { n.blackHole = false })
			got := acquire(t.Context(), cl, "k", WithWait(MaxWait))
			a := p.expect(wire.OpAcquire)
			begin := time.Now()
			go w.lead("b:1", term{1, p.node.process}).serve((*peer).alive)
			if stall == time.Hour {
				go p.serve(func(*peer, wire.Request) {}) // like a socket's buffer, it takes the ping
				wantErr(t, (<-got).err, ErrIndeterminate)
				if took := time.Since(begin); took > pingAfter+deadTimeout {
					t.Errorf("failed after %v", took)
				}
				return
			}
			time.Sleep(stall - time.Since(begin))
			p.grant(a, 7)
			if r := <-got; r.err != nil {
				t.Error(r.err)
			}
		})
	}
}

// A cancelled acquire may still reach the server for as long as its session is open.
func TestTakenUntilAfterACancel(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ticket := cl.Submit("k", WithWait(0), WithLease(10*time.Second))
		p.expect(wire.OpAcquire)
		begin := time.Now()
		ticket.Cancel()
		_, err := ticket.Result()
		e := new(Error)
		if !errors.As(err, &e) || !e.TakenUntil.Equal(begin.Add(transportTimeout+10*time.Second)) {
			t.Errorf("%v: taken for %v, want %v", err, e.TakenUntil.Sub(begin), transportTimeout+10*time.Second)
		}
	})
}

// A cancelled query does not report ErrUnavailable. A release whose deadline passes during a suspend does
// not report ErrTimeout, because it was not waiting for a lock.
func TestErrorKindsOfAbandonedCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var slept atomic.Int64
		clock := testClock()
		cl, p := w.open(withClock(func() time.Duration { return clock() + time.Duration(slept.Load()) }))
		ctx, cancel := context.WithCancel(t.Context())
		asked := background(func() error { _, err := cl.Query(ctx, "k"); return err })
		p.expect(wire.OpQuery)
		cancel()
		if err := <-asked; !errors.Is(err, context.Canceled) || errors.Is(err, ErrUnavailable) {
			t.Error(err)
		}

		acquire(t.Context(), cl, "in the way", WithWait(MaxWait))
		synctest.Wait() // its Write is stuck
		released := background(func() error { return cl.ReleaseToken(t.Context(), "k", 7) })
		synctest.Wait()
		slept.Store(int64(20 * time.Second))
		p.expect(wire.OpAcquire)
		if err := <-released; !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrTimeout) {
			t.Error(err)
		}
	})
}

// An idle connection is probed before an acquire is sent, in case its server has died. A renewal is sent
// immediately, because it can be retried.
func TestIdleConnectionIsProbed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "b:1")
		w.set("b:1", func(n *node) { n.blackHole = true })
		cl, p := w.open()
		time.Sleep(2 * time.Second)
		go func() { _, _ = cl.KeepToken(t.Context(), "other", 1, MaxLease) }()
		if req, err := p.read(); err != nil || req.Op != wire.OpKeep {
			t.Fatalf("first request is %q, %v", byte(req.Op), err)
		}
		w.set("a:1", func(n *node) { n.blackHole = true })
		w.set("b:1", func(n *node) { n.blackHole = false })
		got := acquire(t.Context(), cl, "k", WithWait(0))
		if req, err := p.read(); err != nil || req.Op != wire.OpPing {
			t.Fatalf("first request is %q, %v", byte(req.Op), err)
		}
		q := w.leader("b:1")
		q.grant(q.expect(wire.OpAcquire), 7)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}

// The probe could use up a short wait, and a free key would then not be granted.
func TestShortWaitIsNotHeldBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		time.Sleep(2 * pingFirstAfter)
		got := acquire(t.Context(), cl, "k", WithWait(time.Millisecond))
		req, err := p.read()
		if err != nil || req.Op != wire.OpAcquire {
			t.Fatalf("first request is %q, %v", byte(req.Op), err)
		}
		p.grant(req, 7)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}

// A key released during an outage is freed as soon as there is a leader again, not at the end of its lease.
func TestReleaseContinuesInBackground(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7, WithLease(MaxLease), WithoutRenewal())
		w.set("a:1", func(n *node) { n.blackHole = true })
		_ = p.conn.Close()
		wantErr(t, lock.Release(t.Context()), ErrUnavailable)
		time.Sleep(time.Minute)
		w.set("a:1", func(n *node) { n.blackHole = false })
		q := w.leader("a:1")
		if r := q.expect(wire.OpRelease); r.Token != 7 {
			t.Errorf("released %d", r.Token)
		}
	})
}

// All connections to a dead leader are suspected together, not one after another.
func TestAllConnectionsToADeadLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1", "b:1")
		w.set("b:1", func(n *node) { n.blackHole = true })
		cl, _ := w.open()
		for range 3 {
			cl.mu.Lock()
			cl.grower.grow(target{Name: "a:1"})
			cl.unlock()
			w.leader("a:1")
			synctest.Wait()
		}
		time.Sleep(2 * time.Second)
		w.set("a:1", func(n *node) { n.blackHole = true })
		w.set("b:1", func(n *node) { n.blackHole = false })
		begin := time.Now()
		got := acquire(t.Context(), cl, "k")
		p := w.leader("b:1")
		if took := time.Since(begin); took > pingAfter+minPingTimeout {
			t.Errorf("it took %v to look for another leader", took)
		}
		p.grant(p.expect(wire.OpAcquire), 7)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}

// If the wait expires while no server responds, the error is ErrUnavailable, not ErrTimeout.
func TestUnresponsiveServerIsNotATimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		time.Sleep(2 * time.Second)
		w.set("a:1", func(n *node) { n.blackHole = true })
		_, err := cl.Acquire(t.Context(), "k", WithWait(300*time.Millisecond))
		wantErr(t, err, ErrUnavailable)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err = cl.Query(ctx, "k")
		wantErr(t, err, context.DeadlineExceeded)
		_ = p.conn.Close()
	})
}
