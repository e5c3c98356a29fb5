package frontend

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// requeued is an acquire of the key "k" that has waited since before the term.
func requeued(owner uint64, limit uint32, waited time.Duration) wire.Request {
	r := acquireExt(owner, "k", limit, time.Minute)
	r.WaitedMS = uint32(waited.Milliseconds())
	return r
}

// A waiter that fits beside the holders does not pass one that was ahead of it and returns later.
func TestReturningWaiterDoesNotPassOneThatDoesNotFit(t *testing.T) {
	for _, limit := range []uint32{2, wire.Unlimited} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial2()
			p.send(acquireExt(1, "k", limit, 0))
			token := p.next(wire.OpGranted, 1).Token
			b.takeOver()
			p.send(requeued(2, limit, time.Second))
			time.Sleep(reconnectTime - time.Millisecond)
			p.send(requeued(3, 1, 2*time.Second))
			time.Sleep(time.Second)
			p.send(release(4, "k", token))
			p.next(wire.OpReleased, 4)
			p.send(release(5, "k", p.next(wire.OpGranted, 3).Token))
			p.next(wire.OpReleased, 5)
			p.next(wire.OpGranted, 2)
		})
	}
}

// A fleet that needs handshakes takes longer to return, and the leader learns its size only as it does.
func TestLateFleetKeepsItsPlaces(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 0, 10))
		token := p.next(wire.OpAcquired, 1).Token
		time.Sleep(requeueWindow)
		for range unpacedSessions + 10 {
			b.dial2()
		}
		p.send(requeued(2, 1, time.Second), requeued(3, 1, 2*time.Second), release(4, "k", token))
		p.next(wire.OpReleased, 4)
		p.next(wire.OpGranted, 3)
	})
}

// A waiter cannot return before it has been told of the leader, however long a stall delays that.
func TestStalledAnnouncementKeepsThePlaces(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 0, 10))
		token := p.next(wire.OpAcquired, 1).Token
		for range unpacedSessions + 100 {
			b.dial().send(wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: wire.StandbyOwner},
				wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner})
		}
		b.takeOver()
		p.send(requeued(2, 1, time.Second), release(3, "k", token))
		p.next(wire.OpReleased, 3)
		b.srv.do(func() { time.Sleep(time.Second) })
		time.Sleep(reconnectTime / 2)
		p.send(requeued(4, 1, 5*time.Second))
		p.next(wire.OpGranted, 4)
	})
}

func TestOnlyReturningWaitersAreHeldBack(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquireExt(1, "k", wire.Unlimited, 0))
		p.next(wire.OpGranted, 1)
		b.takeOver()
		start := time.Now()
		p.send(acquireExt(2, "k", wire.Unlimited, time.Minute))
		if p.next(wire.OpGranted, 2); time.Since(start) != 0 {
			t.Errorf("a new reader was granted after %v", time.Since(start))
		}
		p.send(requeued(3, wire.Unlimited, time.Second))
		if p.next(wire.OpGranted, 3); time.Since(start) != reconnectTime {
			t.Errorf("the returning reader was granted after %v", time.Since(start))
		}
	})
}

// A caller whose grant was lost with the old leader was first in the queue. Its next call was not.
func TestOwnerOfAnOrphanIsNotHeldBack(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquireExt(1, "k", 1, 0))
		orphan := p.next(wire.OpGranted, 1).Token
		b.takeOver()
		start := time.Now()
		p.send(requeued(2, 1, 2*time.Second), requeued(3, 1, time.Second), wire.Request{Op: wire.OpFind, Owner: 4, Holder: 1, Text: []byte("k")})
		p.next(wire.OpState, 4)
		p.send(release(5, "k", orphan))
		p.next(wire.OpReleased, 5)
		token := p.next(wire.OpGranted, 2).Token
		if time.Since(start) != 0 {
			t.Errorf("the orphan's owner was granted after %v", time.Since(start))
		}
		p.send(release(6, "k", token))
		p.next(wire.OpReleased, 6)
		if p.next(wire.OpGranted, 3); time.Since(start) != reconnectTime {
			t.Errorf("the next waiter was granted after %v", time.Since(start))
		}
	})
}
