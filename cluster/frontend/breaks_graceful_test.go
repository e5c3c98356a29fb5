package frontend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// startGracefulBreak breaks a grant of the key k in the background, and checks the result.
func (b *harness) startGracefulBreak(token uint64, want int, wantErr error) {
	synctest.Wait()
	go func() {
		grants := slices.Values([]fsm.Grant{{Key: "", Token: token}, {Key: "k", Token: token}})
		n, last, err := b.srv.BreakGracefully(context.Background(), grants, "ops")
		if n != want || last.Released != (want > 0) || !errors.Is(err, wantErr) {
			b.t.Errorf("broke %d, the last %+v, error %v; want %d, error %v", n, last, err, want, wantErr)
		}
	}()
	synctest.Wait()
}

func TestGracefulBreakCoversEveryDeadline(t *testing.T) {
	const elapsed = 3*time.Second + time.Microsecond // the rest of the lease needs rounding
	cases := map[string]struct {
		ahead wire.Request // unresolved when the break arrives
		reply wire.Op
		lasts time.Duration
	}{
		"the lease":         {query(3, "k"), wire.OpState, 10 * time.Second},
		"a longer renewal":  {keep(3, "k", 0, 200), wire.OpKept, elapsed + 200*time.Second},
		"a shorter renewal": {keep(3, "k", 0, 1), wire.OpKept, elapsed + 7*time.Second},
		"a delayed release": {releaseAfter(3, "k", 0, time.Minute), wire.OpReleased, elapsed + time.Minute},
		"a minimum hold": {
			wire.Request{Op: wire.OpKeepExt, Owner: 3, Text: []byte("k"), LeaseMS: 300_000},
			wire.OpKept, elapsed + 300*time.Second,
		},
	}
	for name, c := range cases {
		// One entry blocks the log. Behind it, both operations are pending, or the first or both are in flight.
		for inflight := 1; inflight <= 3; inflight++ {
			t.Run(fmt.Sprintf("%s, %d in flight", name, inflight), func(t *testing.T) {
				inBubble(t, func(cfg *Config) { cfg.MaxEntriesInflight = inflight }, func(b *harness) {
					holder := b.dial2()
					rival := b.dial2()
					start := time.Now()
					holder.send(acquire(1, "k", 0, 10))
					token := holder.next(wire.OpAcquired, 1).Token
					rival.send(acquireExt(2, "k", 1, time.Hour))
					time.Sleep(elapsed)

					b.log.Set(true, nil)
					b.dial().send(acquire(1, "other", 0, 1))
					synctest.Wait()
					c.ahead.Token = token
					holder.send(c.ahead)
					b.startGracefulBreak(token, 1, nil)
					b.log.Set(false, nil)
					holder.next(c.reply, 3)

					time.Sleep(time.Second)
					b.startGracefulBreak(token, 1, nil)
					holder.send(keep(4, "k", token, 255), release(5, "k", token))
					holder.next(wire.OpNotHeld, 4)
					holder.next(wire.OpNotHeld, 5)
					rival.next(wire.OpGranted, 2)
					if d := time.Since(start); d < c.lasts || d > c.lasts+20*time.Millisecond {
						t.Errorf("the key passed on after %v, want %v", d, c.lasts)
					}
				})
			})
		}
	}
}

func TestGracefulBreakSparesAGrantInFlight(t *testing.T) {
	inBubble(t, func(cfg *Config) { cfg.MaxEntriesInflight = 2 }, func(b *harness) {
		p := b.dial()
		guessed := b.table.LastToken() + 1
		b.log.Set(true, nil)
		p.send(acquire(1, "k", 0, 10))
		b.startGracefulBreak(guessed, 0, nil)
		b.log.Set(false, nil)
		p.next(wire.OpAcquired, 1)
		p.send(keep(2, "k", guessed, 10))
		p.next(wire.OpKept, 2)
	})
}
