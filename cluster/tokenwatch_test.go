package cluster

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

func TestTokenWarningLastsWhileTheCounterIsAhead(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var warnings atomic.Int32
		var counter atomic.Uint64
		expect := func(want int32, within time.Duration) {
			t.Helper()
			time.Sleep(within)
			if got := warnings.Swap(0); got != want {
				t.Errorf("%d warnings within %v, want %d", got, within, want)
			}
		}
		counter.Store(tokenfloor.At(time.Now().Add(30 * time.Second)))
		go warnWhileTokensAreAhead(t.Context(), slog.New(slog.NewTextHandler(lineCounter{&warnings}, nil)), counter.Load)
		expect(0, time.Minute)

		counter.Store(tokenfloor.At(time.Now().Add(time.Hour)))
		expect(1, time.Minute)
		expect(5, time.Hour)
		expect(0, time.Hour)
	})
}

type lineCounter struct{ lines *atomic.Int32 }

func (c lineCounter) Write(line []byte) (int, error) {
	c.lines.Add(1)
	return len(line), nil
}
