package systemtest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// TestGrowPastOneCluster follows a key that moves to another cluster when the shard list changes. It
// must never be available in both, its tokens must increase, and other keys must be unaffected.
func TestGrowPastOneCluster(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1, Name: "a"}, func(t *testing.T, a *Cluster) { grow(t, a, a.Neighbor(Config{Nodes: 1, Name: "b"})) })
}

func grow(t *testing.T, a, b *Cluster) {
	one := map[string][]string{"a": a.Endpoints()}
	two := map[string][]string{"a": a.Endpoints(), "b": b.Endpoints()}
	open := func(s client.Shards) *client.Sharded {
		t.Helper()
		cl, err := client.OpenSharded(t.Context(), s, a.Options(client.WithReleaseOnClose())...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		return cl
	}
	before, during, after := open(client.Shards{Clusters: one}), open(client.Shards{Clusters: one, Next: two}), open(client.Shards{Clusters: two})
	moves, stays := "", ""
	for i := 0; moves == "" || stays == ""; i++ {
		if key := fmt.Sprint("job", i); after.Home(key) == "b" {
			moves = key
		} else {
			stays = key
		}
	}

	lock, err := before.Acquire(t.Context(), moves)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := during.Acquire(t.Context(), moves); !errors.Is(err, client.ErrMoving) {
		t.Errorf("a key that moves: %v", err)
	}
	if s, err := during.Query(t.Context(), moves); err != nil || s.Token != lock.Token() {
		t.Errorf("its holder cannot be seen: %+v %v", s, err)
	}
	before.Close()
	if s, err := during.Query(t.Context(), moves); err != nil || s.Token != 0 {
		t.Errorf("still held: %+v %v", s, err)
	}
	b.Nodes[0].Stop() // a restart is the single-node equivalent of a leadership transfer
	b.Nodes[0].Start()
	for _, s := range []*client.Sharded{during, after} {
		l, err := s.Acquire(t.Context(), stays)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Release(t.Context()); err != nil {
			t.Error(err)
		}
	}
	next, err := after.Acquire(t.Context(), moves)
	if err != nil {
		t.Fatal(err)
	}
	if next.Token() <= lock.Token() {
		t.Errorf("token %d after %d", next.Token(), lock.Token())
	}

	// A cluster that is down makes only its own keys unavailable.
	b.Nodes[0].Kill()
	alone := open(client.Shards{Clusters: two})
	if _, err := alone.Acquire(t.Context(), stays); err != nil {
		t.Error(err)
	}
	if _, err := alone.Acquire(t.Context(), moves, client.WithWait(0)); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("a key of the cluster that is down: %v", err)
	}
}

// A token is released at its key's home, even by a program that may not acquire the key because it is moving.
func TestShardedReleaseToken(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1, Name: "a"}, func(t *testing.T, a *Cluster) {
		ctx, b := t.Context(), a.Neighbor(Config{Nodes: 1, Name: "b"})
		homes := map[string]*client.Client{"a": a.Client(), "b": b.Client()}
		s, err := client.OpenSharded(ctx, client.Shards{
			Clusters: map[string][]string{"a": a.Endpoints(), "b": b.Endpoints()}, Next: map[string][]string{"a": a.Endpoints()},
		}, a.Options()...)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for i, seen := 0, map[string]bool{}; len(seen) < len(homes); i++ {
			key := fmt.Sprint("job", i)
			seen[s.Home(key)] = true
			lock, err := homes[s.Home(key)].Acquire(ctx, key, client.WithoutRenewal())
			if err != nil {
				t.Fatal(err)
			}
			token := lock.Token()
			for _, step := range []struct {
				release, holder uint64
				want            error
			}{{token + 1, token, client.ErrNotHeld}, {token, 0, nil}, {token, 0, client.ErrNotHeld}} {
				if err := s.ReleaseToken(ctx, key, step.release); !errors.Is(err, step.want) {
					t.Errorf("%s, %+v: got %v", key, step, err)
				}
				if state, err := s.Query(ctx, key); err != nil || state.Token != step.holder {
					t.Errorf("%s, %+v: the holder is %d (error: %v)", key, step, state.Token, err)
				}
			}
		}
	})
}
