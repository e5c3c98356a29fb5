package deploy

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// load is a set of clients that acquire and release locks continuously. Half of them use a private key;
// the other half contend for two shared keys, so that wait queues form.
type load struct {
	stop context.CancelFunc
	done sync.WaitGroup

	mu       sync.Mutex
	acquired int
	failed   []error
	last     time.Time
	gap      time.Duration // longest interval without a grant
	gapAfter time.Duration // when that interval began, relative to begin
	begin    time.Time
}

const loadClients = 12

// startLoad runs the load until end is called. Each client has its own connections, so the servers see
// them as separate processes.
func startLoad(t testing.TB, f *fleet, endpoints []string, options ...client.Option) *load {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	l := &load{stop: stop, begin: time.Now(), last: time.Now()}
	t.Cleanup(func() { stop(); l.done.Wait() })
	for i := range loadClients {
		cl, err := client.Open(ctx, endpoints, append(options, client.WithDialer(f.dial))...)
		if err != nil {
			t.Fatal(err)
		}
		key := fmt.Sprint("own-", i)
		if i%2 == 1 {
			key = fmt.Sprint("shared-", i%4)
		}
		l.done.Go(func() {
			defer cl.Close()
			for ctx.Err() == nil {
				l.cycle(ctx, cl, key)
			}
		})
	}
	return l
}

func (l *load) cycle(ctx context.Context, cl *client.Client, key string) {
	// Do not use the test's context: an acquire canceled at the end of the test would be
	// indistinguishable from a real failure.
	lock, err := cl.Acquire(context.Background(), key, client.WithWait(20*time.Second), client.WithLease(10*time.Second))
	l.record(err)
	if err != nil {
		return
	}
	select {
	case <-ctx.Done():
	case <-time.After(2 * time.Millisecond): // simulated work under the lock
	}
	if err := lock.Release(context.Background()); err != nil {
		l.record(fmt.Errorf("release: %w", err))
	}
}

func (l *load) record(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if err != nil {
		l.failed = append(l.failed, fmt.Errorf("%v into the run: %w", now.Sub(l.begin).Round(time.Millisecond), err))
		return
	}
	l.acquired++
	if gap := now.Sub(l.last); gap > l.gap {
		l.gap, l.gapAfter = gap, l.last.Sub(l.begin)
	}
	l.last = now
}

// end stops the load and waits for its clients.
func (l *load) end() {
	l.stop()
	l.done.Wait()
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
// machine speed: no acquire fails, and each restart causes at most one election.
func rollingRestart(t *testing.T, f *fleet, hosts []string, restart func(host string), options ...client.Option) {
	t.Helper()
	var endpoints []string
	for _, h := range hosts {
		endpoints = append(endpoints, h+":7420")
	}
	term := f.awaitLeader(len(hosts), hosts...).Term
	l := startLoad(t, f, endpoints, options...)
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
	l.end()
	for i, err := range l.failed {
		if i == 10 {
			t.Errorf("and %d more", len(l.failed)-i)
			break
		}
		t.Error(err)
	}
	if changes == 0 {
		t.Error("leadership never changed: the leader was not restarted")
	}
	if l.acquired == 0 {
		t.Error("no lock was granted")
	}
	note("%s: rolling restart of %d nodes: %d locks acquired, %d failures, %d leader changes, longest gap %v (target %v)",
		t.Name(), len(hosts), l.acquired, len(l.failed), changes, l.gap.Round(time.Millisecond), rollingTarget)
}
