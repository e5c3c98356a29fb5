package frontend

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

func TestBreakEndsExactlyOneGrant(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 100))
		held := p.next(wire.OpAcquired, 1)
		p.send(acquire(2, "k", 30, 100))
		p.wantNoReply()
		ctx := context.Background()
		if _, err := b.srv.Break(ctx, "k", held.Token+7, "ops"); !errors.Is(err, ErrNotHeld) {
			t.Fatalf("another token: %v", err)
		}
		if _, err := b.srv.Break(ctx, "free", held.Token, "ops"); !errors.Is(err, ErrNotHeld) {
			t.Fatalf("a free key: %v", err)
		}
		p.wantNoReply()
		before := b.log.count()
		g, err := b.srv.Break(ctx, "k", held.Token, "ops")
		if err != nil || g.Token != held.Token || g.Owner != 1 {
			t.Fatalf("%+v, %v", g, err)
		}
		next := p.next(wire.OpAcquired, 2)
		if next.Token <= held.Token || b.log.count() != before+1 {
			t.Fatalf("the next grant: %+v, after %d entries", next, b.log.count()-before)
		}
		// The former holder finds out with its next request.
		p.send(keep(3, "k", held.Token, 100))
		p.next(wire.OpNotHeld, 3)
		if _, err := b.srv.Break(ctx, "k", held.Token, "ops"); !errors.Is(err, ErrNotHeld) {
			t.Fatalf("again: %v", err)
		}
	})
}

func TestBreakBehindADelayedRelease(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 0, 100))
		held := p.next(wire.OpAcquired, 1)
		b.log.Set(true, nil)
		p.send(releaseAfter(2, "k", held.Token, time.Hour))
		synctest.Wait()
		broken := make(chan error)
		go func() {
			_, err := b.srv.Break(context.Background(), "k", held.Token, "ops")
			broken <- err
		}()
		synctest.Wait()
		b.log.Set(false, nil)
		if err := <-broken; err != nil || b.table.Len() != 0 {
			t.Errorf("%v, and %d grants are left", err, b.table.Len())
		}
	})
}

func TestBreakReportsUnknownOutcome(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 100))
		held := p.next(wire.OpAcquired, 1)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		b.log.Set(true, nil)
		if _, err := b.srv.Break(ctx, "k", held.Token, "ops"); !errors.Is(err, fsm.ErrUnknown) {
			t.Fatalf("entry never resolved: %v", err)
		}
		b.log.Set(false, nil)
		synctest.Wait()
		b.log.Set(false, fmt.Errorf("%w: lost", fsm.ErrUnknown))
		if _, err := b.srv.Break(context.Background(), "k", held.Token, "ops"); !errors.Is(err, fsm.ErrUnknown) {
			t.Fatalf("entry with an unknown outcome: %v", err)
		}
		if _, err := b.srv.Break(context.Background(), "k", held.Token, "ops"); !errors.Is(err, ErrNotLeading) {
			t.Fatalf("no longer the leader: %v", err)
		}
	})
}

func TestViewShowsQueuesAndExpiredLeases(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		for i := range 5 {
			key := fmt.Sprint("k", i)
			p.send(acquire(100, key, 0, 10))
			p.next(wire.OpAcquired, 100)
			for j := range i {
				p.send(acquire(uint64(200+10*i+j), key, 60, 1))
			}
		}
		p.wantNoReply()
		v := b.srv.View(3)
		if fmt.Sprint(v.Hot) != "[{k4 4} {k3 3} {k2 2}]" || len(v.Lapsed) != 0 {
			t.Fatalf("%+v", v)
		}
		time.Sleep(11 * time.Second)
		synctest.Wait()
		v = b.srv.View(3)
		if len(v.Lapsed) == 0 || len(v.Lapsed) > maxRecentExpiries {
			t.Fatalf("%d lapsed", len(v.Lapsed))
		}
		for i, l := range v.Lapsed {
			if l.Key == "" || l.Token == 0 || l.At.After(time.Now()) || i > 0 && l.At.After(v.Lapsed[i-1].At) {
				t.Errorf("%d: %+v", i, l)
			}
		}
		time.Sleep(50 * time.Second)
	})
}

// Alerts treat an expiry as a crashed holder, but a delay is meant to run out.
func TestEndOfADelayIsNotAnExpiry(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(2, "k", 0, 100))
		p.send(releaseAfter(3, "k", p.next(wire.OpAcquired, 2).Token, time.Second))
		p.next(wire.OpReleased, 3)
		p.send(acquire(4, "k", 10, 100))
		time.Sleep(3 * time.Second)
		p.next(wire.OpAcquired, 4)
		if expired, lapsed := b.srv.Stats().Expired, b.srv.View(1).Lapsed; expired != 0 || len(lapsed) != 0 {
			t.Errorf("%d expired: %+v", expired, lapsed)
		}
	})
}
