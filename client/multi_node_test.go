package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

func ExampleClient_DoAll() {
	ctx := context.Background()
	cl, err := client.Open(ctx, nodes())
	if err != nil {
		log.Fatal(err)
	}
	defer cl.Close()

	err = cl.DoAll(ctx, []string{"accounts/9", "accounts/7"}, func(ctx context.Context, locks *client.Locks) error {
		for _, lock := range locks.All() {
			fmt.Println("holding", lock.Key()) // fence each account with locks.Token(key)
		}
		return ctx.Err() // ctx is cancelled if either lock is about to be lost
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// holding accounts/7
	// holding accounts/9
}

// openSharded returns two shards that are the same node, which is enough to exercise routing.
func openSharded(t *testing.T) *client.Sharded {
	t.Helper()
	s, err := client.OpenSharded(t.Context(), client.Shards{Clusters: map[string][]string{"a": nodes(), "b": nodes()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestOppositeKeyOrdersDoNotDeadlock(t *testing.T) {
	s := openSharded(t)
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
}

func TestAtLeastDelaysOnlyTheReleaseOfUsedKeys(t *testing.T) {
	s, ctx := openSharded(t), t.Context()
	first, second := fmt.Sprint(time.Now().UnixNano(), "/1"), fmt.Sprint(time.Now().UnixNano(), "/2")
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
	if err := s.ReleaseTokenAfter(ctx, second, other.Token(), 0); err != nil && !errors.Is(err, client.ErrRepeated) { // a slow node causes a retry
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
}
