package lockcmd

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// checksPerPeriod is how often a waiter of --once asks the leader for the holder. An absence is overestimated by up to two intervals.
const checksPerPeriod = 20

// An absenceWatch notices that a waiter of --once has had no leader for a whole period. A success can then have been
// recorded and have expired unseen, so a missing record does not show that the job is still to be run.
type absenceWatch struct {
	period time.Duration

	mu          sync.Mutex
	lastContact time.Time
	holder      uint64    // the key's token at lastContact, or 0
	returnedAt  time.Time // the end of the latest absence of a whole period, or zero
}

// watch polls the holder of key until ctx is done. Unlike the state of a session, that also reveals a pause of this process.
func (w *absenceWatch) watch(ctx context.Context, cl *client.Client, key string) {
	for cli.Sleep(ctx, w.period/checksPerPeriod) {
		if state, err := cl.Query(ctx, key); err == nil {
			w.recordContact(state.Token)
		}
	}
}

// recordContact records that a leader has just answered, and that the key has this token, or 0 if it is free.
func (w *absenceWatch) recordContact(holder uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	sameRun := holder != 0 && holder == w.holder // so no run has ended meanwhile
	if now.Sub(w.lastContact) >= w.period && !sameRun {
		w.returnedAt = now
	}
	w.lastContact = now
	w.holder = holder
}

// mayHaveMissedARun reports whether this waiter was absent for a whole period in which the leader that granted token led.
// If that leader is newer, the whole cluster may have been away, and every machine would skip a job that none has run.
func (w *absenceWatch) mayHaveMissedARun(token uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	// A new leader raises the tokens to the floor, so a token shows the second in which its leader took office.
	tookOffice := tokenfloor.Passes(token).Add(-time.Second)
	return !w.returnedAt.IsZero() && w.returnedAt.Sub(tookOffice) >= w.period
}
