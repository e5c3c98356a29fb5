package frontend

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const us = time.Microsecond

func TestLingerWaitsForReturningClients(t *testing.T) {
	var l linger
	if l.until() != 0 {
		t.Error("lingers before any client was answered")
	}
	// There is no return time to go by yet.
	l.entryResolved(1000*us, 0, 8)
	if l.until() > 1000*us {
		t.Errorf("lingers until %v for clients that have never returned", l.until())
	}
	for i := range 7 {
		l.opArrived(time.Duration(1100+10*i) * us)
	}
	l.entryResolved(3000*us, 2000*us, 8)
	for i := range 7 {
		if got := l.until(); got != 3320*us { // twice the previous return time of 160 us
			t.Fatalf("with %d of 8 clients back, lingers until %v", i, got)
		}
		l.opArrived(3200 * us)
	}
	if got := l.until(); got != 0 {
		t.Errorf("with all but one client back, lingers until %v", got)
	}
}

func TestLingerOnlyWhenWorthwhile(t *testing.T) {
	fast := func() (l linger) {
		l.entryResolved(1000*us, 0, 1)
		l.opArrived(1100 * us)
		return l
	}
	for name, c := range map[string]struct {
		setup func(*linger)
		want  time.Duration
	}{
		"clients did not return last time": {func(l *linger) {
			l.entryResolved(2000*us, 1000*us, 1)
			l.entryResolved(3000*us, 2000*us, 1)
		}, 0},
		"commit is faster than the return":       {func(l *linger) { l.entryResolved(2000*us, 1901*us, largeBatch-1) }, 0},
		"large batch returns within two commits": {func(l *linger) { l.entryResolved(2000*us, 1950*us, largeBatch) }, 2200 * us},
		"large batch takes over two commits":     {func(l *linger) { l.entryResolved(2000*us, 1951*us, largeBatch) }, 0},
		"large batch did not return": {func(l *linger) {
			l.entryResolved(2000*us, 1500*us, largeBatch)
			l.entryResolved(2500*us, 2000*us, largeBatch)
		}, 0},
		"no clients answered":          {func(l *linger) { l.entryResolved(2000*us, 1000*us, 0) }, 0},
		"slow clients and a slow disk": {func(l *linger) { l.returnTime = time.Second; l.entryResolved(9*time.Second, 0, 1) }, 0},
		"client returns promptly":      {func(l *linger) { l.entryResolved(2000*us, 1000*us, 1) }, 2200 * us},
	} {
		l := fast()
		if c.setup(&l); l.until() != c.want {
			t.Errorf("%s: lingers until %v, want %v", name, l.until(), c.want)
		}
	}
}

// Renewals share an entry, but delay neither an isolated renewal nor any other request.
func TestRenewalsShareEntries(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.send(acquire(1, "k", 0, 60))
		token, start, before := p.next(wire.OpAcquired, 1).Token, time.Now(), b.log.count()
		p.send(keep(2, "k", token, 60))
		if p.next(wire.OpKept, 2); time.Since(start) != 0 {
			t.Errorf("an isolated renewal took %v", time.Since(start))
		}
		for owner := range uint64(9) {
			time.Sleep(time.Millisecond)
			p.send(keep(owner, "k", token, 60))
		}
		for owner := range uint64(9) {
			p.next(wire.OpKept, owner)
		}
		p.send(keep(3, "k", token, 60))
		p.send(release(4, "k", token))
		p.next(wire.OpKept, 3)
		p.next(wire.OpReleased, 4)
		if entries := b.log.count() - before; entries != 3 || time.Since(start) != renewalInterval {
			t.Errorf("%d entries in %v", entries, time.Since(start))
		}
	})
}
