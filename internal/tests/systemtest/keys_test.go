package systemtest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// openSharded returns two shards that are the same cluster, which is enough to exercise routing.
func openSharded(t *testing.T, c *Cluster) *client.Sharded {
	t.Helper()
	s, err := client.OpenSharded(t.Context(), client.Shards{Clusters: map[string][]string{"a": c.Endpoints(), "b": c.Endpoints()}}, c.Options()...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestOppositeKeyOrdersDoNotDeadlock(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		s := openSharded(t, c)
		keys := []string{t.Name() + "/1", t.Name() + "/2", t.Name() + "/3"}
		reversed := slices.Clone(keys)
		slices.Reverse(reversed)
		var alone sync.Mutex
		var wg sync.WaitGroup
		for _, keys := range [][]string{keys, reversed, keys[1:], reversed[1:]} { // all of them have the second key
			wg.Go(func() {
				for range 10 {
					err := s.DoAll(t.Context(), keys, func(ctx context.Context, _ *client.Locks) error {
						if !alone.TryLock() {
							return errors.New("two holders")
						}
						defer alone.Unlock()
						_, err := s.Query(ctx, keys[0])
						return err
					})
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
	})
}

func TestAtLeastDelaysOnlyTheReleaseOfUsedKeys(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		s, ctx := openSharded(t, c), t.Context()
		first, second := "first", "second"
		run := func() error {
			return s.DoAll(ctx, []string{first, second}, func(context.Context, *client.Locks) error { return nil },
				client.WithWait(0), client.WithAtLeast(time.Hour))
		}
		other, err := s.Acquire(ctx, second)
		if err != nil {
			t.Fatal(err)
		}
		if err := run(); !errors.Is(err, client.ErrTimeout) {
			t.Fatalf("got %v, want a timeout", err)
		}
		if err := s.ReleaseTokenAfter(ctx, second, other.Token(), 0); err != nil {
			t.Fatal(err)
		}
		if err := run(); err != nil {
			t.Fatalf("the failed call left a key taken: %v", err)
		}
		if holders, err := s.Holders(ctx, first); err != nil || len(holders.List) != 1 || !holders.List[0].Released {
			t.Errorf("%s: %+v, %v", first, holders, err)
		}
		for holders, err := range s.Watch(ctx, second) {
			if err != nil || len(holders.List) != 1 || !holders.List[0].Released {
				t.Errorf("%s: %+v, %v", second, holders, err)
			}
			break
		}
	})
}

// The holder renews its short lease for a while and disappears without a release, and then the leader fails.
func TestAtLeastOutlastsTheHolder(t *testing.T) {
	t.Parallel()
	const minimum = time.Minute
	for name, opt := range map[string]client.AcquireOption{"renewed": {}, "not renewed": client.WithoutRenewal(), "shared": client.WithShared()} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				holder, rival := c.Client(), c.Client()
				opts := []client.AcquireOption{client.WithLease(3 * time.Second), client.WithAtLeast(minimum), opt}
				start := time.Now()
				_, err := holder.Acquire(t.Context(), "alone", opts...)
				check(t, err)
				_, err = holder.AcquireAll(t.Context(), []string{"first", "last"}, opts...)
				check(t, err)
				time.Sleep(5 * time.Second)
				holder.Close()
				c.Leader().Kill()
				var rivals sync.WaitGroup
				for _, key := range []string{"alone", "first", "last"} {
					rivals.Go(func() {
						_, err := rival.Acquire(t.Context(), key, client.WithWait(2*minimum), client.WithRetry())
						if took := time.Since(start); err != nil || took < minimum {
							t.Errorf("%s: after %v: %v", key, took, err)
						}
					})
				}
				rivals.Wait()
			})
		})
	}
}
