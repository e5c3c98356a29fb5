package clustertest

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
)

// Patience is the default timeout for waits. It is far longer than a healthy cluster needs, so that only
// a real failure reaches it, even on a loaded machine.
const Patience = 30 * time.Second

// Eventually polls until cond returns nil, for at most Patience. cond's last error becomes the failure
// message.
func Eventually(t testing.TB, cond func() error) {
	t.Helper()
	Within(t, Patience, cond)
}

// Within is Eventually with its own limit.
func Within(t testing.TB, limit time.Duration, cond func() error) {
	t.Helper()
	if err := waitfor.Real(limit, cond); err != nil {
		t.Fatal(err)
	}
}

// At sleeps until the given time. Use it only when elapsed time is what the test is about, never to wait
// for a state.
func At(moment time.Time) {
	if d := time.Until(moment); d > 0 {
		<-time.After(d)
	}
}
