package fence_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/client/fence"
)

func TestSlots(t *testing.T) {
	s := fence.SlotsAfter(map[int]uint64{1: 7})
	for _, w := range []struct {
		slot  int
		token uint64
		err   error
	}{{1, 6, fence.ErrStale}, {0, 6, nil}, {1, 7, nil}, {0, 9, nil}, {1, 7, nil}, {0, 6, fence.ErrStale}, {65534, 1, nil}} {
		written := false
		err := s.Do(w.slot, w.token, func() error { written = true; return nil })
		if !errors.Is(err, w.err) || written != (w.err == nil) {
			t.Errorf("slot %d, token %d: %v, written: %v", w.slot, w.token, err, written)
		}
	}
	if s.Newest(0) != 9 || s.Newest(1) != 7 || s.Newest(2) != 0 {
		t.Errorf("newest %d, %d, %d", s.Newest(0), s.Newest(1), s.Newest(2))
	}
}

func TestRWChecker(t *testing.T) {
	c := fence.RWAfter(4, 6)
	do := map[string]func(uint64, func() error) error{"read": c.Read, "write": c.Write}
	failed := errors.New("disk full")
	for _, a := range []struct {
		kind  string
		token uint64
		stale bool
	}{
		{"read", 4, true}, {"read", 5, false}, {"write", 4, true}, {"write", 7, false}, {"write", 7, false},
		{"read", 6, true}, {"read", 9, false}, {"read", 8, false}, {"write", 7, true}, {"write", 8, true},
	} {
		// A token counts as seen even though its access fails.
		err := do[a.kind](a.token, func() error { return failed })
		if errors.Is(err, fence.ErrStale) != a.stale || errors.Is(err, failed) == a.stale {
			t.Errorf("%s with token %d: %v", a.kind, a.token, err)
		}
	}
	if writer, newest := c.Newest(); writer != 7 || newest != 9 {
		t.Errorf("writer %d, newest %d", writer, newest)
	}
}

func TestInvalidSlotsAndTokensAreRefused(t *testing.T) {
	var s fence.Slots
	var c fence.RWChecker
	never := func() error { t.Error("called"); return nil }
	for i, err := range []error{s.Do(-1, 1, never), s.Do(65535, 1, never), s.Do(0, 0, never), c.Read(0, never), c.Write(0, never)} {
		if err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

// Each callback waits for all the others, so the test deadlocks if they are serialized.
func TestLiveHoldersRunConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s fence.Slots
		var c fence.RWChecker
		var inside, done sync.WaitGroup
		inside.Add(6)
		meet := func() error { inside.Done(); inside.Wait(); return nil }
		errs := make([]error, 6)
		for i := range 3 {
			done.Go(func() { errs[i] = s.Do(i, uint64(i+1), meet) })
			done.Go(func() { errs[3+i] = c.Read(uint64(i+1), meet) })
		}
		done.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Error(err)
		}
	})
}

func TestNoReadSeesALaterWrite(t *testing.T) {
	var c fence.RWChecker
	var wg sync.WaitGroup
	var written uint64 // guarded by the RWChecker, which the race detector verifies
	for i := range uint64(400) {
		token, do := i+1, c.Read
		if token%4 == 0 {
			do = c.Write
		}
		wg.Go(func() {
			_ = do(token, func() error {
				if written > token {
					t.Errorf("token %d ran after a write with %d", token, written)
				}
				if token%4 == 0 {
					written = token
				}
				return nil
			})
		})
	}
	wg.Wait()
	if written != 400 {
		t.Errorf("last write with token %d", written)
	}
}
