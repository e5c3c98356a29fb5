package frontend

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// crowd gives key n holders.
func (p *peer) crowd(key string, n int) {
	var reqs []wire.Request
	for i := range uint64(n) {
		reqs = append(reqs, acquireExt(i, key, wire.Unlimited, 0))
	}
	p.send(reqs...)
	for i := range uint64(n) {
		p.next(wire.OpGranted, i)
	}
}

// Clients that list a crowded key as fast as they can share a fixed rate, and delay no other request.
func TestCrowdedKeyDelaysOnlyItsReaders(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		const readers, period = 50, 50 * time.Millisecond
		p := b.dial2()
		p.crowd("crowded", 1000)
		var bytes atomic.Int64
		served := make(chan int, readers)
		peers := make([]*peer, readers)
		for i := range peers {
			peers[i] = b.dial2()
		}
		start := time.Now()
		for _, reader := range peers {
			go func() {
				pages := 0
				// The bound ends the loop if nothing paces it, since virtual time then stands still.
				for req := watchFor(1, "crowded", 0, 0); time.Since(start) < period && pages < 100; pages++ {
					frame, _ := wire.AppendRequest(nil, &req)
					_, _ = reader.conn.Write(frame)
					page := <-reader.got
					req.Token = page.Token
					bytes.Add(int64(len(page.Text)))
				}
				served <- pages
			}()
		}
		time.Sleep(period / 2)
		p.send(acquire(1, "other", 0, 60))
		p.next(wire.OpAcquired, 1)
		p.send(watchFor(2, "other", 0, 0))
		if p.nextPage(2); time.Since(start) != period/2 {
			t.Errorf("a bystander waited %v", time.Since(start)-period/2)
		}
		for range readers {
			if pages := <-served; pages < 3 {
				t.Errorf("a reader got only %d pages", pages)
			}
		}
		charged, elapsed := time.Duration(bytes.Load())*sendCost, time.Since(start)
		if charged > elapsed+pageBurst || charged < elapsed/2 { // without the cache it would be an eleventh
			t.Errorf("%d bytes were sent in %v, which costs %v", bytes.Load(), elapsed, charged)
		}
	})
}

// A cached page is never sent for other holders, and shows a renewal soon or, for few holders, at once.
func TestCachedPagesStayCurrent(t *testing.T) {
	for holders, delay := range map[int]time.Duration{1: 0, manyHolders: pageMaxAge} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial2()
			list := func() []wire.Holder {
				p.send(watchFor(1, "k", 0, 0))
				_, page := p.nextPage(1)
				return page
			}
			p.crowd("k", holders)
			list()
			p.crowd("k", 1)
			page := list()
			if len(page) != holders+1 {
				t.Fatalf("%d holders are listed after one joined %d", len(page), holders)
			}
			p.send(keep(2, "k", page[0].Token, 200))
			p.next(wire.OpKept, 2)
			time.Sleep(delay)
			if left := millis(list()[0].RemainingMS); left != 200*time.Second-delay {
				t.Errorf("%d holders: %v left, %v after a renewal for 200 s", holders, left, delay)
			}
		})
	}
}

// A renewal by token first looks up its lease. No limit refuses that lookup, even in a burst that exceeds the lane's
// budget. The limit still refuses what would stay in memory.
func TestLookupOfALeaseIsNeverBusy(t *testing.T) {
	const holders, lookups = manyHolders, 2000
	watches := func(i uint64) wire.Request { return watchFor(i, longKey(i), 1, time.Hour) }
	acquires := func(i uint64) wire.Request { return acquire(i, fmt.Sprint("filler", i), 0, 255) }

	for limit, c := range map[string]struct {
		quota  string
		tune   func(*Config)
		filler func(i uint64) wire.Request
	}{
		"quota-bytes":   {"{bytes: 32KiB}", nil, acquires},
		"memory-budget": {"{bytes: unlimited}", func(c *Config) { c.MemoryBudget = 32 << 10 }, acquires},
		"max-watchers":  {"{bytes: unlimited}", func(c *Config) { c.MaxWatchers = 3 }, watches},
	} {
		withRules(t, quotaRules(c.quota), c.tune, func(b *harness, _ *rulesFile) {
			p := b.dialAs("hog")
			p.crowd("crowded", holders)
			p.send(watchFor(1, "crowded", 0, 0))
			_, grants := p.nextPage(1)
			b.dialAs("hog").untilBusy(c.filler)

			var burst []wire.Request
			for i := range uint64(lookups) {
				lookup := watchFor(i, "crowded", 0, 0)
				lookup.Token = grants[i%holders].Token - 1
				burst = append(burst, lookup)
			}
			p.send(burst...)

			for i := range uint64(lookups) {
				reply, page := p.nextPage(i)
				want := grants[i%holders]
				if page[0].Token != want.Token || page[0].LeaseMS != want.LeaseMS {
					t.Fatalf("%s: the lookup of %+v found %+v", limit, want, page[0])
				}

				// A listing must be able to go on from a short page.
				next := page[len(page)-1].Token
				if next == grants[holders-1].Token {
					next = 0
				}
				if reply.Token != next || reply.Holders != holders {
					t.Fatalf("%s: a page of %d holders continues after %d, want %d", limit, reply.Holders, reply.Token, next)
				}
			}

			p.send(c.filler(9999))
			p.next(wire.OpBusy, 9999)
			if busy := b.srv.BusyReplies(); busy[limit] != 2 {
				t.Errorf("%s: Busy replies %v", limit, busy)
			}
		})
	}
}
