package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyALongPauseEndsTheTerm(t *testing.T) {
	for pause, want := range map[time.Duration]time.Duration{0: 0, longPause - 1: 0, longPause: longPause, time.Hour: time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			// The process is paused every 10 s, so short pauses must not add up.
			start := time.Now()
			now := func() time.Time { return time.Now().Add(time.Since(start) / (10 * time.Second) * pause) }
			if got := awaitLongPause(ctx, now); got != want {
				t.Errorf("pauses of %v: got %v, want %v", pause, got, want)
			}
		})
	}
}
