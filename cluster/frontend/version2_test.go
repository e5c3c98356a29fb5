package frontend

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

func (l *memLog) ClusterIdentity() (string, [16]byte) { return "prod", [16]byte{7} }

// dial2 opens a version 2 session.
func (b *harness) dial2() *peer {
	b.t.Helper()
	p := b.dial()
	p.send(wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: 1, Text: []byte("web")})
	if r := p.next(wire.OpWelcome, 1); string(r.Text) != "prod" || r.ClusterID != [16]byte{7} {
		b.t.Fatalf("welcome: %+v", r)
	}
	return p
}

func acquireExt(owner uint64, key string, limit uint32, wait time.Duration) wire.Request {
	return wire.Request{Op: wire.OpAcquireExt, Owner: owner, Text: []byte(key), Limit: limit,
		WaitMS: uint32(wait.Milliseconds()), LeaseMS: 60_000}
}

func releaseAfter(owner uint64, key string, token uint64, delay time.Duration) wire.Request {
	return wire.Request{Op: wire.OpReleaseAfter, Owner: owner, Text: []byte(key), Token: token, DelayMS: uint32(delay.Milliseconds())}
}

func (p *peer) wantRefused(owner uint64, code wire.Code, text string) {
	p.t.Helper()
	if r := p.next(wire.OpRefused, owner); r.Code != code || !strings.Contains(string(r.Text), text) {
		p.t.Fatalf("refused with code %d %q, want %d %q", r.Code, r.Text, code, text)
	}
}

// Attempts without a wait get exactly the room that there is, also while earlier grants are in flight.
func TestSemaphoreAttempts(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		b.log.Set(true, nil)
		p.send(acquireExt(1, "k", 3, 0))
		p.send(acquireExt(2, "k", 3, 0), acquireExt(3, "k", 1, 0), acquireExt(4, "k", 3, 0), acquireExt(5, "k", 3, 0))
		p.next(wire.OpTimeout, 3) // an exclusive lock does not fit beside those ahead of it
		p.wantNoReply()
		b.log.Set(false, nil)
		p.next(wire.OpGranted, 1)
		p.next(wire.OpTimeout, 5)
		if a, b := p.next(wire.OpGranted, 2), p.next(wire.OpGranted, 4); a.Slot != 1 || b.Slot != 2 {
			t.Fatalf("slots %d and %d", a.Slot, b.Slot)
		}
	})
}

// Whatever makes room, the waiters that fit are granted by the next entry and by no more than one.
func TestWaitersShareTheCommitThatMakesRoom(t *testing.T) {
	const readers = 1000
	for name, makeRoom := range map[string]func(b *harness, p *peer, token uint64){
		"release": func(_ *harness, p *peer, token uint64) { p.send(release(2, "k", token)); p.next(wire.OpReleased, 2) },
		"expiry":  func(*harness, *peer, uint64) { time.Sleep(59 * time.Second) },
		"break": func(b *harness, _ *peer, token uint64) {
			if _, err := b.srv.Break(context.Background(), "k", token, "ops"); err != nil {
				t.Error(err)
			}
		},
	} {
		for _, limit := range []uint32{1, 2} {
			inBubble(t, nil, func(b *harness) {
				holder, waiters := b.dial2(), b.dial2()
				holder.send(acquireExt(1, "k", limit, 0))
				token := holder.next(wire.OpGranted, 1).Token
				var reqs []wire.Request
				for i := range uint64(readers) {
					reqs = append(reqs, acquireExt(i+1, "k", wire.Unlimited, time.Hour))
				}
				time.Sleep(time.Second) // the first reader must not expire together with the holder
				waiters.send(reqs...)
				makeRoom(b, holder, token)
				for i := range uint64(readers) {
					waiters.next(wire.OpGranted, i+1)
				}
				want := readers + 1 - int(limit-1) // one reader fits beside a limit of 2
				ops := b.log.last().Ops
				if _, breaks := ops[0].Breaks(); breaks > 0 {
					ops = ops[1:]
				}
				if len(ops) != want || ops[0].Token != token {
					t.Errorf("%s, limit %d: the last entry has %d operations, want %d", name, limit, len(ops), want)
				}
			})
		}
	}
}

func TestReadersWaitBehindAWriter(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquireExt(1, "k", wire.Unlimited, 0))
		p.next(wire.OpGranted, 1)
		p.send(acquire(2, "k", 5, 10))
		p.send(acquireExt(3, "k", wire.Unlimited, time.Minute), acquireExt(4, "k", wire.Unlimited, 0))
		p.next(wire.OpTimeout, 4)
		p.wantNoReply()
		p.next(wire.OpTimeout, 2)
		if r := p.next(wire.OpGranted, 3); r.WaitedMS != 5000 {
			t.Fatalf("the reader waited %d ms, want the writer's 5000", r.WaitedMS)
		}
	})
}

// A holder that stops renewing expires on time although the others keep the key's operations in flight.
func TestBusySemaphoreStillExpires(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p, waiter := b.dial2(), b.dial2()
		p.send(acquireExt(1, "k", 2, 0), acquireExt(2, "k", 2, 0))
		token := p.next(wire.OpGranted, 1).Token
		b.log.SetDelay(200 * time.Millisecond)
		waiter.send(acquireExt(3, "k", 2, time.Hour))
		for i := range uint64(610) {
			p.send(keep(10+i, "k", token, 60))
			time.Sleep(100 * time.Millisecond)
		}
		if len(waiter.got) != 1 || waiter.next(wire.OpGranted, 3).Slot != 1 {
			t.Fatal("the expired holder's slot was not passed on")
		}
		time.Sleep(time.Second)
	})
}

func TestDelayedRelease(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 0, 10))
		token := p.next(wire.OpAcquired, 1).Token
		p.send(releaseAfter(2, "k", token, 5*time.Minute), release(3, "k", token), keep(4, "k", token, 10), acquireExt(5, "k", 1, time.Hour))
		p.next(wire.OpReleased, 2)
		p.next(wire.OpNotHeld, 3)
		p.next(wire.OpNotHeld, 4)
		r := p.next(wire.OpGranted, 5)
		if r.WaitedMS != 300_000 {
			t.Fatalf("granted after %d ms", r.WaitedMS)
		}
		p.send(releaseAfter(6, "k", r.Token, time.Hour), acquire(7, "k", 30, 10))
		p.next(wire.OpReleased, 6)
		if g, err := b.srv.Break(context.Background(), "k", r.Token, "ops"); err != nil || !g.Released {
			t.Fatalf("break: %+v, %v", g, err)
		}
		p.next(wire.OpAcquired, 7)
	})
}

// A short renewal does not cut a long lease, whether that is applied or still in flight.
func TestKeepNeverShortensALongLease(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 0, 10))
		token := p.next(wire.OpAcquired, 1).Token
		long := wire.Request{Op: wire.OpKeepExt, Owner: 2, Token: token, LeaseMS: 7_200_000, Text: []byte("k")}
		start := time.Now()
		p.send(long, keep(3, "k", token, 1))
		p.send(keep(4, "k", token, 1))
		for owner := range uint64(3) {
			p.next(wire.OpKept, owner+2)
		}
		remainsFromStart := func(owner uint64) {
			t.Helper()
			p.send(query(owner, "k"))
			if r := p.next(wire.OpState, owner); millis(r.RemainingMS) != 2*time.Hour-time.Since(start) {
				t.Fatalf("%d ms remain after %v", r.RemainingMS, time.Since(start))
			}
		}
		remainsFromStart(5)
		for range 10 { // nor do frequent ones prolong it
			time.Sleep(300 * time.Millisecond)
			p.send(keep(6, "k", token, 1))
			p.next(wire.OpKept, 6)
		}
		remainsFromStart(7)
	})
}

func TestTimeAlreadyWaited(t *testing.T) {
	for sinceTakeover, first := range map[time.Duration]uint64{4 * time.Second: 3, 5 * time.Second: 2} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial2()
			p.send(acquire(1, "k", 0, 10))
			token := p.next(wire.OpAcquired, 1).Token
			time.Sleep(sinceTakeover)
			earlier := acquireExt(3, "k", 1, time.Minute)
			earlier.WaitedMS = 50
			p.send(acquireExt(2, "k", 1, time.Minute), earlier, release(4, "k", token))
			p.next(wire.OpReleased, 4)
			p.next(wire.OpGranted, first)
		})
	}
}

// A holder that releases right after a leader change must not hand the key to whichever waiter is back first.
func TestEarlyHandoffWaitsForTheQueue(t *testing.T) {
	for _, limit := range []uint32{1, 2} {
		inBubble(t, nil, func(b *harness) {
			p := b.dial2()
			returning := func(owner uint64, key string, waitedMS uint32) wire.Request {
				r := acquireExt(owner, key, 1, time.Minute)
				r.WaitedMS = waitedMS
				return r
			}
			p.send(acquireExt(1, "k", limit, 0))
			token := p.next(wire.OpGranted, 1).Token
			b.takeOver()
			start := time.Now()
			p.send(release(2, "k", token))
			p.next(wire.OpReleased, 2)
			p.send(returning(3, "k", 300), returning(4, "uncontended", 300))
			if p.next(wire.OpGranted, 4); time.Since(start) != 0 {
				t.Errorf("a key that was free all along was granted after %v", time.Since(start))
			}
			time.Sleep(100 * time.Millisecond)
			p.send(returning(5, "k", 450))
			if p.next(wire.OpGranted, 5); time.Since(start) != reconnectTime {
				t.Errorf("granted after %v", time.Since(start))
			}
		})
	}
}

func TestVersion2Bounds(t *testing.T) {
	small := func(c *Config) { c.MaxHoldersPerKey, c.MaxValueBytes, c.MaxLease = 2, 10, time.Hour }
	inBubble(t, small, func(b *harness) {
		p := b.dial2()
		p.send(acquireExt(1, "k", wire.Unlimited, 0), acquireExt(2, "k", wire.Unlimited, 0))
		token := p.next(wire.OpGranted, 1).Token
		p.next(wire.OpGranted, 2)
		p.send(acquireExt(3, "k", wire.Unlimited, time.Minute))
		p.next(wire.OpBusy, 3)

		queued, tooMuch, long := acquireExt(4, "k", 1, time.Minute), acquireExt(5, "v", 1, 0), acquireExt(6, "v", 1, 0)
		queued.Value, tooMuch.Value, long.LeaseMS = []byte("123456"), []byte("12345"), 3_600_001
		p.send(queued, tooMuch, long, releaseAfter(7, "k", token, 61*time.Minute))
		p.next(wire.OpBusy, 5)
		p.wantRefused(6, wire.CodeBadLease, "1h0m0s")
		p.wantRefused(7, wire.CodeBadDelay, "--max-lease")
		p.send(wire.Request{Op: wire.OpCancel, Owner: 4}, tooMuch)
		p.next(wire.OpTimeout, 4)
		p.next(wire.OpGranted, 5)
	})
}

func TestFindGrantByOwner(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquireExt(1, "k", 5, 0), acquireExt(2, "k", 5, 0))
		want := map[uint64]uint64{1: p.next(wire.OpGranted, 1).Token, 2: p.next(wire.OpGranted, 2).Token, 3: 0}
		for holder, token := range want {
			p.send(wire.Request{Op: wire.OpFind, Owner: 9, Holder: holder, Text: []byte("k")})
			if r := p.next(wire.OpState, 9); r.Token != token {
				t.Errorf("owner %d: token %d, want %d", holder, r.Token, token)
			}
		}
	})
}

func TestSharedGrantOfAClosedSessionIsReleased(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dialNoRead()
		p.send(wire.Request{Op: wire.OpHello, Version: wire.Version2}, acquireExt(1, "k", 5, 0))
		if b.table.Len() != 1 {
			t.Fatal("not granted")
		}
		p.conn.Close()
		synctest.Wait()
		if b.table.Len() != 0 || b.log.ops(fsm.KindRelease) != 1 {
			t.Fatal("the grant was not released")
		}
	})
}

func TestQueuedCountsOnlyAcquiresThatWait(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquireExt(1, "k", 2, time.Second), acquireExt(2, "k", 2, time.Second), acquireExt(3, "k", 2, 0))
		p.send(acquireExt(4, "k", 2, time.Second), acquireExt(5, "k", 2, time.Second))
		p.send(acquireExt(6, "k", 2, time.Second))
		if s := b.srv.Stats(); s.Queued != 3 || s.Waiters != 3 {
			t.Fatalf("%d acquires were counted as queued and %d wait, want 3", s.Queued, s.Waiters)
		}
	})
}

// A holder can renew the lease that it has, but no client gets a longer one. A gateway's leases are rounded.
func TestLoweredMaxLease(t *testing.T) {
	for _, value := range []string{"", relay.ValuePrefix + "a"} {
		for _, lease := range []time.Duration{2 * time.Hour, fsm.MaxExtendedLease} {
			inBubble(t, nil, func(b *harness) {
				p := b.dial2()
				renew := func(key string, token uint64, lease time.Duration) {
					p.send(wire.Request{
						Op: wire.OpKeepExt, Owner: 2, Text: []byte(key), Token: token,
						LeaseMS: uint32(lease.Milliseconds()),
					})
				}
				long := acquireExt(1, "long", 1, 0)
				long.LeaseMS = uint32(lease.Milliseconds())
				long.Value = []byte(value)
				p.send(long)
				token := p.next(wire.OpGranted, 1).Token
				p.send(acquireExt(1, "short", 1, 0))
				short := p.next(wire.OpGranted, 1).Token
				b.srv.do(func() { b.srv.q.cfg.MaxLease = time.Hour })

				for range 3 {
					time.Sleep(time.Second)
					renew("long", token, lease)
					p.next(wire.OpKept, 2)
				}
				if lease < fsm.MaxExtendedLease {
					renew("long", token, lease+2*time.Millisecond)
					p.wantRefused(2, wire.CodeBadLease, "--max-lease")
				}
				for _, token := range []uint64{short, short + 1} { // the second may be granted before the keep
					renew("short", token, lease)
					p.wantRefused(2, wire.CodeBadLease, "--max-lease")
				}
				p.send(long)
				p.wantRefused(1, wire.CodeBadLease, "--max-lease")
				if longest := b.table.LongestLease(); longest.Truncate(time.Second) != lease {
					b.t.Errorf("recovery would wait for %v, want %v", longest, lease)
				}

				p.send(releaseAfter(3, "long", token, time.Second))
				p.next(wire.OpReleased, 3)
				for range 2 { // during the delay, and after it
					renew("long", token, lease)
					p.next(wire.OpNotHeld, 2)
					time.Sleep(2 * time.Second)
				}
			})
		}
	}
}
