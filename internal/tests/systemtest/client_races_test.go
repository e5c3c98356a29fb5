package systemtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// cutter dials connections that break after a number of bytes in one direction.
type cutter struct {
	host *memnet.Host
	left atomic.Int64 // bytes until the next cut; negative means never
	up   atomic.Bool
	cut  func() // called at each cut; may be nil
}

func newCutter(c *Cluster) *cutter {
	cut := &cutter{host: c.Net.Host("cutter")}
	cut.left.Store(-1)
	return cut
}

func (c *cutter) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := c.host.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &cutConn{Conn: conn, c: c}, nil
}

type cutConn struct {
	net.Conn
	c *cutter
}

// pass counts n bytes and returns how many of them may pass.
func (k *cutConn) pass(n int) (allowed int, cut bool) {
	left := k.c.left.Load()
	if left < 0 {
		return n, false
	}
	if int64(n) < left {
		k.c.left.Add(-int64(n))
		return n, false
	}
	k.c.left.Store(-1) // one cut
	if k.c.cut != nil {
		k.c.cut()
	}
	return int(left), true
}

func (k *cutConn) Write(b []byte) (int, error) {
	if !k.c.up.Load() {
		return k.Conn.Write(b)
	}
	n, cut := k.pass(len(b))
	wrote, err := k.Conn.Write(b[:n])
	if cut && err == nil {
		_ = k.Close()
		err = net.ErrClosed
	}
	return wrote, err
}

func (k *cutConn) Read(b []byte) (int, error) {
	n, err := k.Conn.Read(b)
	if err != nil || k.c.up.Load() {
		return n, err
	}
	allowed, cut := k.pass(n)
	if cut {
		_ = k.Close()
		if allowed == 0 {
			return 0, net.ErrClosed
		}
	}
	return allowed, nil
}

// TestCutAtEveryByte breaks the client's connection at every byte of an exchange, in both directions. An
// acquire that is reported as definitely not granted must never be granted.
func TestCutAtEveryByte(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, cutAtEveryByte)
}

func cutAtEveryByte(t *testing.T, c *Cluster) {
	cut := newCutter(c)
	cl := c.Client(client.WithDialer(cut.dial), client.WithSessions(1), client.WithLabel("cut"))
	conn := c.Nodes[0].Dial()
	outcomes := map[string]int{}
	const longest = 80
	for i := range 4 * longest {
		key := fmt.Sprint("cut", i)
		cut.up.Store(i/longest%2 == 0)
		cut.left.Store(int64(i % longest))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		lock, err := cl.Acquire(ctx, key, client.WithWait(5*time.Second), client.WithLease(200*time.Second))
		cancel()
		cut.left.Store(-1)
		switch {
		case err == nil:
			outcomes["granted"]++
			if err := lock.Release(t.Context()); err != nil && !errors.Is(err, client.ErrIndeterminate) {
				t.Fatalf("release of %s: %v", key, err)
			}
		case errors.Is(err, client.ErrIndeterminate):
			outcomes["indeterminate"]++
		default:
			outcomes["not granted"]++
			time.Sleep(Prompt)
			heldBy(t, conn, key, 0)
		}
	}
	t.Logf("%v", outcomes)
	if outcomes["granted"] == 0 || outcomes["indeterminate"] == 0 {
		t.Errorf("insufficient coverage: %v", outcomes)
	}
}

// TestCancelRacesGrant cancels an acquire at about the time it is granted. Whichever wins, the key must
// be free for the next client at once: an orphaned grant would block it for a whole lease. Sometimes the
// session closes instead, and then the key must be free when that lease expires.
func TestCancelRacesGrant(t *testing.T) {
	t.Parallel()
	forSeeds(t, Config{Nodes: 1}, cancelRacesGrant)
}

func cancelRacesGrant(t *testing.T, c *Cluster, seed uint64) {
	const pairs, times = 8, 100
	cl := c.Client()
	var granted, cancelled atomic.Int64
	var wg sync.WaitGroup
	for pair := range pairs {
		wg.Go(func() {
			key, rng := fmt.Sprint("race", pair), rand.New(rand.NewPCG(seed, uint64(pair)))
			// race runs end at about the time at which the release of held is committed.
			race := func(held *client.Lock, end func()) error {
				time.Sleep(upTo(rng, 2*DiskLatency)) // the next acquire is in flight, or in the queue
				time.AfterFunc(upTo(rng, 4*DiskLatency), end)
				return held.Release(t.Context())
			}
			for i := range times {
				held, err := cl.Acquire(t.Context(), key, client.WithWait(20*time.Second), client.WithLease(200*time.Second))
				if err != nil {
					t.Errorf("%s, time %d: a grant is left over: %v", key, i, err)
					return
				}
				if i%20 == 19 {
					if err := queueAndRace(c, key, func(disconnect func()) error { return race(held, disconnect) }); err != nil {
						t.Errorf("%s, time %d: %v", key, i, err)
					}
					continue
				}
				ctx, cancel := context.WithCancel(t.Context())
				over := make(chan struct{})
				go func() {
					defer close(over)
					lock, err := cl.Acquire(ctx, key, client.WithWait(20*time.Second), client.WithLease(200*time.Second))
					switch {
					case err == nil:
						granted.Add(1)
						err = lock.Release(context.WithoutCancel(ctx))
					case errors.Is(err, context.Canceled), errors.Is(err, client.ErrIndeterminate): // the client releases a late grant
						cancelled.Add(1)
						err = nil
					}
					if err != nil {
						t.Errorf("%s, time %d: %v", key, i, err)
					}
				}()
				if err := race(held, cancel); err != nil {
					t.Errorf("%s, time %d: release: %v", key, i, err)
				}
				<-over
				cancel()
			}
		})
	}
	wg.Wait()
	t.Logf("%d granted, %d cancelled", granted.Load(), cancelled.Load())
	if granted.Load() == 0 || cancelled.Load() == 0 {
		t.Error("insufficient coverage: the same side won every race")
	}
}

// queueAndRace sends an acquire on a session of its own, and lets race close that session.
func queueAndRace(c *Cluster, key string, race func(disconnect func()) error) error {
	conn, err := c.Dial(context.Background(), c.Nodes[0].Client)
	if err != nil {
		return err
	}
	raw, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpAcquire, Wait: 20, Lease: 1, Owner: newOwner(), Text: []byte(key)})
	if err == nil {
		_, err = conn.Write(raw)
	}
	if err != nil {
		return err
	}
	return race(func() { _ = conn.Close() })
}

// upTo returns a random duration below most.
func upTo(rng *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(most)))
}
