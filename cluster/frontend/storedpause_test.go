package frontend

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

func (b *harness) storePause(d time.Duration) {
	b.t.Helper()
	if err := b.srv.Pause(b.t.Context(), d); err != nil {
		b.t.Fatal(err)
	}
}

// The table has no grant, so only the pause keeps the cluster clock running.
func TestStoredPauseOutlastsATerm(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		begin := time.Now()
		b.storePause(time.Minute)
		time.Sleep(40 * time.Second)
		b.takeOver()

		p := b.dial2()
		p.send(acquire(2, "k", 0, 9), acquireExt(3, "k", 1, time.Hour))
		p.next(wire.OpBusy, 2)
		p.next(wire.OpGranted, 3)
		if took := time.Since(begin); took < time.Minute || took > 70*time.Second || b.table.PauseEnd() != 0 {
			t.Errorf("granted after %v, and the pause ends at %v", took, b.table.PauseEnd())
		}
	})
}

func TestGrantsWaitForTheLaterDeadline(t *testing.T) {
	for stored, want := range map[time.Duration]time.Duration{0: time.Minute, time.Second: time.Minute, 90 * time.Second: 90 * time.Second} {
		inGrantPause(t, func(b *harness, _ func(time.Duration)) {
			begin := time.Now()
			b.storePause(stored)
			p := b.dial2()
			p.send(acquireExt(2, "k", 1, time.Hour))
			p.next(wire.OpGranted, 2)
			if took := time.Since(begin); took < want || took > want+time.Second {
				t.Errorf("with a stored pause of %v, granted after %v, want %v", stored, took, want)
			}
		})
	}
}

func TestUnresolvedPause(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		// No grant follows a pause in the log, even in the same entry.
		p := b.dial2()
		b.log.Set(true, nil)
		p.send(acquire(2, "first", 9, 9))
		synctest.Wait()
		p.send(acquireExt(3, "k", 1, time.Hour))
		go func() { _ = b.srv.Pause(b.t.Context(), time.Minute) }()
		synctest.Wait()
		b.log.Set(false, nil)
		p.next(wire.OpAcquired, 2)
		time.Sleep(time.Second)
		p.wantNoReply()

		// An end that is not executed leaves the pause, and a pause that is not executed leaves none.
		fails := func(d time.Duration) {
			b.log.Set(false, fsm.ErrNotExecuted)
			if err := b.srv.Pause(b.t.Context(), d); !errors.Is(err, ErrNotLeading) {
				t.Errorf("a rejected entry: %v", err)
			}
			b.log.Set(false, nil)
			time.Sleep(time.Second)
		}
		fails(0)
		p.wantNoReply()
		b.storePause(0)
		p.next(wire.OpGranted, 3)
		fails(time.Hour)
		p.send(acquire(4, "last", 0, 9))
		p.next(wire.OpAcquired, 4)
	})
}

// Each Busy has the present time left, and no notice repeats the one before it.
func TestNoticesFollowThePause(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.subscribe()
		wantBusy := func(left string) {
			t.Helper()
			p.send(acquire(2, "k", 0, 9), acquire(3, "k", 0, 9))
			if text := string(p.next(wire.OpRefused, wire.StandbyOwner).Text); !strings.Contains(text, "another "+left+" ") {
				t.Errorf("want %s left: %s", left, text)
			}
			p.next(wire.OpBusy, 2)
			p.next(wire.OpBusy, 3)
		}

		b.storePause(20 * time.Second)
		wantBusy("20s")
		b.storePause(3 * time.Hour)
		wantBusy("3h0m0s")
		time.Sleep(5 * time.Second)
		wantBusy("2h59m55s")
		b.storePause(time.Minute)
		wantBusy("1m0s")
	})
}
