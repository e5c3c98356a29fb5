package fence_test

import (
	"database/sql/driver"
	"errors"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/client/fence"
)

func TestChecker(t *testing.T) {
	c := fence.After(4)
	failed := errors.New("disk full")
	for _, w := range []struct {
		token   uint64
		err     error
		written bool
	}{{3, fence.ErrStale, false}, {4, nil, true}, {9, failed, true}, {5, fence.ErrStale, false}, {9, nil, true}} {
		written := false
		err := c.Do(w.token, func() error { written = true; return w.err })
		if !errors.Is(err, w.err) || written != w.written {
			t.Errorf("token %d: %v, written: %v", w.token, err, written)
		}
	}
	// Newest can be called inside Do, to persist the token with the write.
	if err := c.Do(9, func() error { c.Newest(); return nil }); err != nil {
		t.Error(err)
	}
	if c.Newest() != 9 {
		t.Errorf("newest %d", c.Newest())
	}
}

func TestTokenZeroIsRefused(t *testing.T) {
	var c fence.Checker
	if err := c.Do(0, func() error { t.Error("written"); return nil }); err == nil {
		t.Error("accepted")
	}
}

// No write with an older token runs after, or concurrently with, a write with a newer one.
func TestNothingBetweenCheckAndWrite(t *testing.T) {
	var c fence.Checker
	var wg sync.WaitGroup
	var last uint64 // guarded by the Checker, which the race detector verifies
	for token := range uint64(200) {
		wg.Go(func() {
			_ = c.Do(token+1, func() error {
				if token+1 < last {
					t.Errorf("token %d written after %d", token+1, last)
				}
				last = token + 1
				return nil
			})
		})
	}
	wg.Wait()
	if last != 200 {
		t.Errorf("last write with token %d", last)
	}
}

func TestWritten(t *testing.T) {
	broken := errors.New("connection lost")
	if err := fence.Written(nil, broken); !errors.Is(err, broken) {
		t.Error(err)
	}
	if err := fence.Written(driver.RowsAffected(1), nil); err != nil {
		t.Error(err)
	}
	if err := fence.Written(driver.RowsAffected(0), nil); !errors.Is(err, fence.ErrStale) {
		t.Error(err)
	}
	if err := fence.Written(driver.ResultNoRows, nil); err == nil || errors.Is(err, fence.ErrStale) {
		t.Error(err)
	}
}
