package cluster

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	// longPause is how long a leader's process must have stood still for its term to end. It is below the default lease,
	// and thus below any usual period of --once.
	longPause          = 10 * time.Second
	pauseCheckInterval = time.Second
)

// awaitLongPause returns the length of the first long pause of this process, or 0 when ctx ends.
//
// If the followers were paused too, raft may let the leader go on. Its tokens would then claim that it has served
// throughout, and each waiter of "holdfast lock --once" would conclude that it alone was cut off. A new Takeover raises
// the tokens, as after any other outage.
func awaitLongPause(ctx context.Context, now func() time.Time) time.Duration {
	last := now()
	for sleep.For(ctx, pauseCheckInterval) {
		current := now()
		if pause := current.Sub(last) - pauseCheckInterval; pause >= longPause {
			return pause
		}
		last = current
	}
	return 0
}
