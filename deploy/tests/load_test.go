//go:build integration

package tests

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
)

const loadClients = 12

// startLoad starts clients that acquire and release locks continuously, each on its own connections. Half of them
// use a private key, and the others queue for two shared keys. end stops them and returns a summary. It fails the
// test if a call has failed, a key had two holders or its tokens did not rise.
func startLoad(t testing.TB, f *fleet, endpoints []string, options ...client.Option) (end func() string) {
	t.Helper()
	var clients []*client.Client
	for range loadClients {
		cl, err := client.Open(t.Context(), endpoints, append(options, client.WithDialer(f.dial))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cl.Close() })
		clients = append(clients, cl)
	}
	var resource loadtest.Resource
	begin := time.Now()
	callers := loadtest.Loop{
		Callers: loadClients,
		Options: []client.AcquireOption{client.WithWait(20 * time.Second), client.WithLease(10 * time.Second)},
		Key: func(caller, _ int) string {
			if caller%2 == 1 {
				return fmt.Sprint("shared-", caller%4)
			}
			return fmt.Sprint("own-", caller)
		},
		Work: func(key string, token uint64) error {
			return resource.Use(key, token, func() { time.Sleep(2 * time.Millisecond) })
		},
	}.Start(t, clients...)
	return func() string {
		t.Helper()
		gap := callers.LongestGap(begin).Round(time.Millisecond)
		failed, acquired := callers.Stop(), len(callers.GrantsSince(begin))
		summary := fmt.Sprintf("%d locks acquired, %d failures, longest gap %v", acquired, len(failed), gap)
		if len(failed) > 0 || acquired == 0 {
			t.Errorf("%s: %v", summary, failed[:min(len(failed), 10)])
		}
		return summary
	}
}

// renewLock checks that a lock is still held after a fault. The client may need longer than one call to find
// the leader again, and a lock that is lost stays lost.
func renewLock(t testing.TB, lock *client.Lock, when string) {
	t.Helper()
	eventually(t, func() error {
		if err := lock.Keep(t.Context()); err != nil {
			return fmt.Errorf("renew the lock %s: %w", when, err)
		}
		return nil
	})
}

// rollingTarget is the target for the longest interval without a grant during a rolling restart. It is
// reported but not asserted, because test machines are busy.
const rollingTarget = 300 * time.Millisecond

// rollingRestart restarts the nodes one at a time under load. It asserts only what is independent of
// machine speed: the load's checks pass, and each restart causes at most one election.
func rollingRestart(t *testing.T, f *fleet, hosts []string, restart func(host string), options ...client.Option) {
	t.Helper()
	var endpoints []string
	for _, h := range hosts {
		endpoints = append(endpoints, h+":7420")
	}
	term := f.awaitLeader(len(hosts), hosts...).Term
	endLoad := startLoad(t, f, endpoints, options...)
	changes := 0
	for _, h := range hosts {
		restart(h)
		now := f.awaitLeader(len(hosts), hosts...).Term
		if now > term+1 {
			t.Errorf("the restart of %s took %d elections, want at most one", h, now-term)
		}
		changes += int(now - term)
		term = now
	}
	if changes == 0 {
		t.Error("leadership never changed: the leader was not restarted")
	}
	note("%s: rolling restart of %d nodes: %d leader changes, %s (target %v)", t.Name(), len(hosts), changes, endLoad(), rollingTarget)
}
