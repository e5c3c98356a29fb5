package clustertest

import (
	"testing"
	"time"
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

// Within is Eventually with its own limit. It backs off as it waits: the cluster competes for the same CPUs, and
// most conditions query several nodes over HTTP.
func Within(t testing.TB, limit time.Duration, cond func() error) {
	t.Helper()
	for begin := time.Now(); ; {
		err := cond()
		if err == nil {
			return
		}
		waited := time.Since(begin)
		if waited > limit {
			t.Fatalf("condition not met within %v: %v", limit, err)
		}
		<-time.After(min(5*time.Millisecond+waited/10, 100*time.Millisecond))
	}
}

// At sleeps until the given time. Use it only when elapsed time is what the test is about, never to wait
// for a state.
func At(moment time.Time) {
	if d := time.Until(moment); d > 0 {
		<-time.After(d)
	}
}
