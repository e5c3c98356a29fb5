package main

import (
	"context"
	"os"
	"time"
)

// stall is far longer than a sync takes on a machine with nothing else to do.
const stall = 20 * time.Millisecond

// settle waits until a sync in dir has not stalled for the time calm, and reports whether that was so within ten such times.
//
// A virtual machine hands memory that has become free back to its host, some every two seconds. With Firecracker
// its disk stands still meanwhile, for 30 to 100 ms each time, and the other systems leave gigabytes when they end.
func settle(ctx context.Context, dir string, calm time.Duration) (bool, error) {
	f, err := os.CreateTemp(dir, "settle-")
	if err != nil {
		return false, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	return untilCalm(ctx, calm, func() error {
		if _, err := f.WriteAt([]byte{0}, 0); err != nil {
			return err
		}
		return f.Sync()
	})
}

func untilCalm(ctx context.Context, calm time.Duration, sync func() error) (bool, error) {
	begun := time.Now()
	for since := begun; time.Since(since) < calm; {
		if time.Since(begun) > 10*calm {
			return false, nil
		}
		if err := pause(ctx, stall/4); err != nil {
			return false, err
		}
		at := time.Now()
		if err := sync(); err != nil {
			return false, err
		}
		if time.Since(at) > stall {
			since = time.Now()
		}
	}
	return true, nil
}

// pause lets d pass, unless ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
