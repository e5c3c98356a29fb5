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

// startBreakAll grants n keys, holds back the log, and starts to break them all.
func (b *harness) startBreakAll(n int) (result func() (int, error)) {
	p := b.dial()
	for i := range n {
		p.send(acquire(1, fmt.Sprint("hog/", i), 0, 60))
		p.next(wire.OpAcquired, 1)
	}
	b.log.Set(true, nil)
	var broken int
	done := make(chan error)
	go func() {
		var err error
		broken, err = b.srv.BreakAll(context.Background(), b.table.Freeze().Grants, "ops")
		done <- err
	}()
	synctest.Wait()
	return func() (int, error) { err := <-done; return broken, err }
}

// A client's requests pass a mass break, and the log tells each break from a release.
func TestBreakAll(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxBatchOps = 8 }, func(b *harness) {
		result := b.startBreakAll(100)
		p := b.dial()
		p.send(release(1, "other", 5), acquire(2, "other", 0, 60))
		for range 2 { // the entry in flight, and the next
			b.log.Step()
			time.Sleep(10 * time.Millisecond)
		}
		p.next(wire.OpNotHeld, 1)
		p.next(wire.OpAcquired, 2)
		b.log.Set(false, nil)
		if n, err := result(); n != 100 || err != nil || b.table.Len() != 1 || b.table.Extended() {
			t.Fatalf("broke %d: %v; %d grants are left", n, err, b.table.Len())
		}
		for _, e := range b.log.entries {
			noted := 0
			for _, op := range e.Ops {
				if by, n := op.Breaks(); by == "ops" {
					noted = n
					continue
				}
				if isBreak := op.Kind == fsm.KindRelease && op.Key != "other"; isBreak != (noted > 0) {
					t.Fatalf("%+v with %d breaks announced", op, noted)
				}
				noted = max(noted-1, 0)
			}
		}
	})
}

func TestBreakAllStopsWithTheTerm(t *testing.T) {
	inBubble(t, func(c *Config) { c.MaxBatchOps = 8 }, func(b *harness) {
		result := b.startBreakAll(100)
		b.srv.Follow()
		b.log.Set(false, nil)
		if n, err := result(); n == 0 || n != 100-b.table.Len() || !errors.Is(err, ErrNotLeading) {
			t.Fatalf("broke %d: %v; %d grants are left", n, err, b.table.Len())
		}
	})
}
