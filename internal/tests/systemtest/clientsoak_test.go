package systemtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/internal/verify"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const longestSoakLease = 3 * time.Second

// TestClientSoak runs 64 goroutines on official clients while node and network faults are injected. No
// two clients may report a valid lock on one key at the same time. Nothing may leak: no grant beyond its
// lease, no session and no goroutine, which would fail the bubble.
func TestClientSoak(t *testing.T) {
	t.Parallel()
	forSeeds(t, Config{}, soakClients)
}

func soakClients(t *testing.T, c *Cluster, s uint64) {
	n := newNemesis(t, c, verify.Workload{Seed: s})
	soak := &soak{t: t, kinds: map[string]int{}}
	for i := range 8 {
		soak.keys = append(soak.keys, &soakKey{name: fmt.Sprint("soak", i), locks: map[*client.Lock]bool{}})
	}
	ctx, cancel := context.WithCancel(context.Background())
	var clients []*client.Client
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	for i := range 64 {
		if i%16 == 0 {
			clients = append(clients, c.Client())
		}
		cl, rng := clients[i/16], rand.New(rand.NewPCG(s, uint64(i)))
		workers.Go(func() {
			for ctx.Err() == nil {
				soak.turn(ctx, cl, rng)
			}
		})
	}
	time.Sleep(time.Second)
	n.killLeader()
	n.cutClients()
	n.powerOffLeader() // half-open sessions: no replies and no close
	for end := time.Now().Add(4 * time.Second); time.Now().Before(end); {
		n.any()
	}
	cancel()
	workers.Wait()
	for _, cl := range clients {
		cl.Close()
	}
	c.WaitReady()
	t.Logf("%v", soak.kinds)
	for _, kind := range []string{"held", "lost", client.ErrTimeout.Error(), client.ErrIndeterminate.Error()} {
		if soak.kinds[kind] == 0 {
			t.Errorf("never %q: insufficient coverage", kind)
		}
	}
	// A session that a fault has stalled may deliver its last acquire until the node gives up on it.
	time.Sleep(tcp.DeadPeerTimeout + longestSoakLease + Prompt)
	if l := c.Leader().Locks(""); len(l.Locks) > 0 {
		t.Errorf("%d grants are left: %+v", len(l.Locks), l.Locks[0])
	}
	checkNoSessions(t, c)
}

// TestClientSoak draws only a few faults for each seed, and would blame the clients for a session that one has left open.
func TestFaultsLeaveNoSession(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		for _, inject := range newNemesis(t, c, verify.Workload{}).faults() {
			inject()
			time.Sleep(Prompt)
			checkNoSessions(t, c)
		}
	})
}

func checkNoSessions(t *testing.T, c *Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		if left := n.Parts().FrontEnd.Stats().Sessions; left > 0 {
			t.Errorf("%d sessions with %s are left", left, n.ID)
		}
	}
}

type soak struct {
	t    *testing.T
	keys []*soakKey

	mu    sync.Mutex
	kinds map[string]int // of outcomes
}

// soakKey tracks the locks on one key that a client may consider valid.
type soakKey struct {
	name string

	mu    sync.Mutex
	locks map[*client.Lock]bool
}

func (s *soak) count(kind string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kinds[kind]++
}

// turn runs one acquire, and holds and releases the lock.
func (s *soak) turn(ctx context.Context, cl *client.Client, rng *rand.Rand) {
	k := s.keys[rng.IntN(len(s.keys))]
	opts := []client.AcquireOption{client.WithWait(upTo(rng, 4*time.Second)), client.WithLease(time.Second + upTo(rng, longestSoakLease-time.Second))}
	patience := time.Minute
	switch rng.IntN(8) {
	case 0:
		opts = append(opts, client.WithWait(0))
	case 1:
		patience = upTo(rng, 500*time.Millisecond)
	}
	forgets := rng.IntN(4) == 0 // a holder that neither renews nor releases
	if forgets {
		opts = append(opts, client.WithoutRenewal(), client.WithLease(client.MinLease))
	}
	waiting, stop := context.WithTimeout(ctx, patience)
	defer stop()
	lock, err := cl.Acquire(waiting, k.name, opts...)
	if err != nil {
		s.count(kindOf(err))
		sleep.For(ctx, upTo(rng, 50*time.Millisecond))
		return
	}
	s.count("held")
	k.enter(lock)
	defer k.leave(lock)
	for end := time.Now().Add(upTo(rng, 200*time.Millisecond)); lock.Err() == nil && (forgets || time.Now().Before(end)); {
		if err := k.alone(lock); err != nil {
			s.t.Error(err)
		}
		sleep.For(ctx, 5*time.Millisecond)
		if ctx.Err() != nil {
			return // like a process that exits without releasing
		}
	}
	if lock.Err() != nil {
		s.count("lost")
	}
	if !forgets {
		if err := lock.Release(ctx); err != nil {
			s.count("release: " + kindOf(err))
		}
	}
}

func kindOf(err error) string {
	var e *client.Error
	if errors.As(err, &e) {
		return e.Kind.Error()
	}
	return err.Error()
}

func (k *soakKey) enter(l *client.Lock) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.locks[l] = true
}

func (k *soakKey) leave(l *client.Lock) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.locks, l)
}

// alone checks that no other lock on the key is valid while mine is.
func (k *soakKey) alone(mine *client.Lock) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for other := range k.locks {
		// If mine is valid before and after the check of the other, both were valid at once.
		if other != mine && mine.Err() == nil && other.Err() == nil && mine.Err() == nil {
			return fmt.Errorf("%s: tokens %d and %d are both considered valid", k.name, mine.Token(), other.Token())
		}
	}
	return nil
}
