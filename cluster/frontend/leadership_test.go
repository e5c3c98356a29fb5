package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestLossOfLeadershipMovesTheQueueAndClosesTheUnknown(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		holder, queued, flying, idle := b.dial(), b.dial(), b.dial(), b.dial()
		holder.send(acquire(1, "k", 0, 100))
		holder.next(wire.OpAcquired, 1)
		queued.send(acquire(2, "k", 60, 10))
		b.log.set(true, errLeadershipLost)
		flying.send(acquire(3, "other", 0, 10))
		b.log.mu.Lock()
		b.log.hint = "n2:7420"
		b.log.mu.Unlock()
		b.srv.Follow()
		if m := queued.next(wire.OpMoved, 2); string(m.Text) != "n2:7420" {
			t.Errorf("moved to %q", m.Text)
		}
		flying.wantNoReply()
		b.log.set(false, nil)
		flying.wantClosed()
		idle.send(acquire(4, "k", 60, 10))
		idle.next(wire.OpMoved, 4)
		idle.wantClosed()
	})
}

func TestQueuedAcquiresWaitBrieflyForTheNextLeadersAddress(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 100), acquire(2, "k", 60, 10), acquire(3, "k", 60, 10))
		p.next(wire.OpAcquired, 1)
		b.srv.Follow()
		p.wantNoReply()
		start := time.Now()
		time.Sleep(50 * time.Millisecond)
		b.log.mu.Lock()
		b.log.hint = "n3:7420"
		b.log.mu.Unlock()
		for range 2 {
			if m := <-p.got; m.Op != wire.OpMoved || string(m.Text) != "n3:7420" {
				t.Errorf("%c %q", m.Op, m.Text)
			}
		}
		if d := time.Since(start); d > 60*time.Millisecond {
			t.Errorf("moved after %s", d)
		}
	})
}

func TestUnknownFateResigns(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p, q := b.dial(), b.dial()
		q.send(acquire(9, "held", 0, 100), acquire(10, "held", 60, 10))
		q.next(wire.OpAcquired, 9)
		b.log.set(false, fsm.ErrUnknown)
		p.send(acquire(1, "k", 0, 10))
		p.wantClosed()
		q.next(wire.OpMoved, 10)
		synctest.Wait()
		if len(b.log.resigns) != 1 {
			t.Errorf("resigned %d times", len(b.log.resigns))
		}
	})
}

func TestNotExecutedIsMoved(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		b.log.set(false, fsm.ErrNotExecuted)
		p.send(acquire(1, "k", 0, 10), release(2, "x", 5), keep(3, "y", 5, 5))
		for _, owner := range []uint64{1, 2, 3} {
			p.next(wire.OpMoved, owner)
		}
	})
}

// TestCancelWhileTheLogRefuses: who gives up an acquire that is being granted does not get back into the queue.
func TestCancelWhileTheLogRefuses(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p, other := b.dial(), b.dial()
		b.log.set(false, fsm.ErrNotExecuted)
		p.send(acquire(1, "k", 60, 10))
		other.send(acquire(2, "k", 60, 10))
		time.Sleep(2 * retryPause)
		p.send(wire.Request{Op: wire.OpCancel, Owner: 1})
		p.next(wire.OpMoved, 1)
		b.log.set(false, nil)
		other.next(wire.OpAcquired, 2)
	})
}

// TestTurnedAwayByTheLeaderThatStays: the answer concerns one request; what else the session has asked
// goes on waiting.
func TestTurnedAwayByTheLeaderThatStays(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		holder, p := b.dial(), b.dial()
		holder.send(acquire(1, "k", 0, 100))
		token := holder.next(wire.OpAcquired, 1).Token
		p.send(acquire(2, "k", 60, 10))
		b.log.set(false, fsm.ErrNotExecuted)
		p.send(acquire(3, "other", 0, 10))
		p.next(wire.OpMoved, 3)
		b.log.set(false, nil)
		time.Sleep(5 * time.Second)
		holder.send(release(4, "k", token))
		p.next(wire.OpAcquired, 2)
	})
}

// TestUnknownFateTellsWhoOnlyWaited: a session ends with a request of unknown fate, but what was
// never proposed is known, and said first.
func TestUnknownFateTellsWhoOnlyWaited(t *testing.T) {
	for name, noticed := range map[string]bool{"before the node knows": false, "after the node has stepped down": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(b *harness) {
				holder, p := b.dial(), b.dial()
				holder.send(acquire(1, "k", 0, 100))
				holder.next(wire.OpAcquired, 1)
				p.send(acquire(2, "k", 60, 10), acquire(3, "k", 60, 10))
				b.log.set(true, errLeadershipLost)
				p.send(acquire(4, "other", 0, 10))
				if noticed {
					b.srv.Follow()
				}
				b.log.set(false, nil)
				told := map[uint64]bool{(<-p.got).Owner: true, (<-p.got).Owner: true}
				if !told[2] || !told[3] {
					t.Errorf("told %v, want the two that waited", told)
				}
				p.wantClosed()
			})
		})
	}
}

func TestStaleEpochIsMovedAndEndsTheTerm(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		b.log.set(true, nil)
		p.send(acquire(1, "k", 0, 10))
		b.log.mu.Lock()
		b.log.index++
		data, _ := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n2"}}}})
		b.table.Apply(b.log.index, data)
		b.log.mu.Unlock()
		b.log.set(false, nil)
		p.next(wire.OpMoved, 1)
		if b.table.Len() != 0 {
			t.Error("a stale entry was executed")
		}
		synctest.Wait()
		if n := len(b.log.resigns); n != 1 {
			t.Errorf("resigned %d times, want once: another leader has taken over", n)
		}
	})
}

// TestLeadsAnewBeforeTheMovedHaveLeft: a session that was told Moved is about to be closed. What it
// asks for meanwhile is not queued, to be dropped without a word.
func TestLeadsAnewBeforeTheMovedHaveLeft(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		holder, p := b.dial(), b.dial()
		holder.send(acquire(1, "k", 0, 100))
		holder.next(wire.OpAcquired, 1)
		p.send(acquire(2, "k", 60, 10))
		b.srv.Follow()
		b.takeOver()
		p.next(wire.OpMoved, 2)
		p.send(acquire(3, "k", 60, 10), acquire(4, "free", 0, 10))
		p.next(wire.OpMoved, 3)
		p.next(wire.OpMoved, 4)
		p.wantClosed()
	})
}

// TestEndOvertakesAnAcquire: nobody waits in a queue whose session has ended.
func TestEndOvertakesAnAcquire(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		holder, p := b.dial(), b.dial()
		holder.send(acquire(1, "k", 0, 100))
		holder.next(wire.OpAcquired, 1)
		var dead *session
		for s := range b.srv.sessions {
			if s.conn == p.srv {
				dead = s
			}
		}
		p.conn.Close()
		synctest.Wait()
		b.srv.do(func() {
			b.srv.handleInbound(&inbound{sess: dead, reqs: []request{{op: wire.OpAcquire, owner: 2, key: []byte("k"), wait: 200, lease: 10, readAt: b.srv.now()}}})
		})
		if n := b.srv.Waiters([]string{"k"})[0]; n != 0 {
			t.Errorf("%d wait", n)
		}
	})
}

// TestOwnReleaseIsTurnedAway: a grant that nobody knows of is given back all the same.
func TestOwnReleaseIsTurnedAway(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 200))
		token := p.next(wire.OpAcquired, 1).Token
		b.log.set(false, fsm.ErrNotExecuted)
		b.srv.do(func() { b.srv.q.releaseOrphan(grantRef{"k", token}) })
		time.Sleep(time.Second)
		if n := b.log.ops(fsm.KindRelease); n > int(time.Second/retryPause)+1 {
			t.Errorf("it was proposed %d times within a second", n)
		}
		b.log.set(false, nil)
		p.send(acquire(2, "k", 1, 10))
		p.next(wire.OpAcquired, 2)
	})
}

// TestQueueOutlastsARefusal: while the log takes nothing, the queue of a key that has become free
// stays as it is.
func TestQueueOutlastsARefusal(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		const waiting = 100
		p := b.dial()
		p.send(acquire(1, "k", 0, 1))
		p.next(wire.OpAcquired, 1)
		for i := range waiting {
			p.send(acquire(uint64(2+i), "k", 60, 1))
		}
		b.log.set(false, fsm.ErrNotExecuted)
		time.Sleep(1500 * time.Millisecond)
		b.log.set(false, nil)
		synctest.Wait()
		moved := 0
		for r := range p.got {
			if r.Op == wire.OpAcquired {
				break
			}
			moved++
		}
		if moved > 0 {
			t.Errorf("%d of %d were sent away", moved, waiting)
		}
	})
}
