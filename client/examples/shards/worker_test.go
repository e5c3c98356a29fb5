//go:build integration

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/examples/internal/trial"
	"github.com/holdfast-lock/holdfast/client/shards"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const shardCount = 64

type owner struct {
	name  string
	token uint64
}

// group fails the test if a shard ever has two owners.
type group struct {
	*testing.T
	cluster  *virtual.Cluster
	stopTime time.Duration // how long the work on a shard takes to stop

	mu     sync.Mutex
	owners map[int]owner
}

func withGroup(t *testing.T, stopTime time.Duration, test func(g *group)) {
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		test(&group{T: t, cluster: c, stopTime: stopTime, owners: map[int]owner{}})
	})
}

func (g *group) join(name string) *trial.Worker {
	serve := func(ctx context.Context, shard int, token uint64) error {
		g.mu.Lock()
		if other, taken := g.owners[shard]; taken {
			g.Errorf("%s and %s both own shard %d", other.name, name, shard)
		}
		g.owners[shard] = owner{name, token}
		g.mu.Unlock()

		<-ctx.Done()
		time.Sleep(g.stopTime)

		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.owners, shard)
		return ctx.Err()
	}
	return trial.Start(g.T, g.cluster, name, func(ctx context.Context, w *trial.Worker) error {
		return (&shards.Worker{Client: w.Client, Group: "g", Name: name, Shards: shardCount, Serve: serve}).Run(ctx)
	})
}

// wantSpread waits for one handover. It requires that these workers own all shards, each at least half a fair share.
func (g *group) wantSpread(workers ...*trial.Worker) map[int]owner {
	g.Helper()
	time.Sleep(g.stopTime + time.Second)
	g.mu.Lock()
	defer g.mu.Unlock()
	counts := map[string]int{}
	for _, o := range g.owners {
		counts[o.name]++
	}
	g.Log(counts)
	if len(g.owners) != shardCount || len(counts) != len(workers) {
		g.Errorf("%d workers own %d shards", len(counts), len(g.owners))
	}
	for _, w := range workers {
		if counts[w.Name] < shardCount/len(workers)/2 {
			g.Errorf("%s has too few shards", w.Name)
		}
	}
	return maps.Clone(g.owners)
}

// wantOnlyMovesOf requires that no shard was interrupted unless it moved to or from the worker.
func (g *group) wantOnlyMovesOf(w *trial.Worker, before, after map[int]owner) {
	g.Helper()
	for shard, was := range before {
		if is := after[shard]; is != was && is.name != w.Name && was.name != w.Name {
			g.Errorf("shard %d has moved from %v to %v", shard, was, is)
		}
	}
}

func TestWorkersComeAndGo(t *testing.T) {
	withGroup(t, time.Second, func(g *group) {
		a, b, c := g.join("a"), g.join("b"), g.join("c")
		started := g.wantSpread(a, b, c)

		d := g.join("d")
		joined := g.wantSpread(a, b, c, d)
		g.wantOnlyMovesOf(d, started, joined)

		a.Stop()
		left := g.wantSpread(b, c, d)
		g.wantOnlyMovesOf(a, joined, left)

		g.cluster.Net.Host(b.Name).Crash()
		b.Stop()
		time.Sleep(client.DefaultLease)
		crashed := g.wantSpread(c, d)
		g.wantOnlyMovesOf(b, left, crashed)

		g.cluster.Net.Isolate(c.Name)
		time.Sleep(client.DefaultLease)
		g.wantSpread(d)
		g.cluster.Net.Heal()
		time.Sleep(client.DefaultLease)
		g.wantSpread(c, d)
	})
}

// In a deploy that changes the number of shards, and in its rollback, each of 64 items has at most one owner.
func TestNumberOfShardsChanges(t *testing.T) {
	const items = 64
	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
		var owners [items]atomic.Int32
		var overlaps atomic.Int32
		join := func(name string, count int) *trial.Worker {
			serve := func(ctx context.Context, shard int, _ uint64) error {
				for item := shard; item < items; item += count {
					if owners[item].Add(1) > 1 {
						overlaps.Add(1)
					}
					defer owners[item].Add(-1)
				}
				<-ctx.Done()
				time.Sleep(20 * time.Second) // longer than a lease
				return ctx.Err()
			}
			return trial.Start(t, c, name, func(ctx context.Context, w *trial.Worker) error {
				return (&shards.Worker{Client: w.Client, Group: "g", Name: name, Shards: count, Serve: serve}).Run(ctx)
			})
		}
		wantServed := func(when string) {
			time.Sleep(time.Minute)
			unserved := 0
			for item := range owners {
				if owners[item].Load() == 0 {
					unserved++
				}
			}
			if n := overlaps.Swap(0); n > 0 || unserved > 0 {
				t.Errorf("%s: %d items got a second owner, and %d have none", when, n, unserved)
			}
		}

		a, b := join("a", 16), join("b", 16)
		wantServed("before the deploy")
		newA := join("new-a", 32)
		wantServed("with a new worker")
		trial.Outage(c)
		wantServed("after an outage")
		a.Stop()
		newB := join("new-b", 32)
		wantServed("with one old worker left")
		b.Stop()
		wantServed("after the deploy")

		join("a-again", 16)
		wantServed("during the rollback")
		newA.Stop()
		newB.Stop()
		wantServed("after the rollback")
	})
}

func TestClusterFails(t *testing.T) {
	for _, stopTime := range []time.Duration{0, time.Minute} {
		t.Run(fmt.Sprint("work stops in ", stopTime), func(t *testing.T) {
			withGroup(t, stopTime, func(g *group) {
				workers := []*trial.Worker{g.join("a"), g.join("b"), g.join("c")}
				before := g.wantSpread(workers...)
				trial.CrashLeader(g.cluster)
				if !maps.Equal(before, g.wantSpread(workers...)) {
					g.Error("a failover has interrupted shards")
				}

				trial.Outage(g.cluster)
				for _, w := range workers {
					if text := w.Warnings.String(); !strings.Contains(text, "lost") {
						g.Errorf("%s did not report the outage:\n%s", w.Name, text)
					}
				}
				time.Sleep(5 * time.Second) // for the clients to reconnect, and well below a lease
				g.wantSpread(append(workers, g.join("d"))...)
			})
		})
	}
}

// A worker that stayed in the group without serving a shard would keep the others from serving it.
func TestFailedWorkerLeaves(t *testing.T) {
	withGroup(t, 0, func(g *group) {
		a := g.join("a")
		cl := g.cluster.Client()
		for want, result := range map[string]error{"disk full": errors.New("disk full"), "returned before": nil} {
			serve := func(context.Context, int, uint64) error { return result }
			failing := &shards.Worker{Client: cl, Group: "g", Name: "b", Shards: shardCount, Serve: serve}
			if err := failing.Run(g.Context()); err == nil || !strings.Contains(err.Error(), want) {
				g.Errorf("got %v, want %q", err, want)
			}
			g.wantSpread(a)
		}
	})
}

// A shard that fails wherever it runs ends every worker, unless Serve retries as the example does.
func TestFailingShard(t *testing.T) {
	const workers = 3
	for name, c := range map[string]struct {
		wrap      func(serveFunc) serveFunc
		wantEnded int
	}{
		"returned": {func(work serveFunc) serveFunc { return work }, workers},
		"retried":  {retrying, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 0, func(g *group) {
				repair := time.Now().Add(3 * retryDelay)
				var resumed atomic.Bool
				serve := c.wrap(func(ctx context.Context, shard int, _ uint64) error {
					if shard == 0 {
						if time.Now().Before(repair) {
							return errors.New("corrupt item")
						}
						resumed.Store(true)
					}
					<-ctx.Done()
					return ctx.Err()
				})

				ctx, stop := context.WithCancel(g.Context())
				results := make(chan error, workers)
				for i := range workers {
					w := &shards.Worker{Client: g.cluster.Client(), Group: "g", Name: fmt.Sprint(i), Shards: shardCount, Serve: serve}
					go func() { results <- w.Run(ctx) }()
				}
				time.Sleep(5 * retryDelay)
				ended := len(results)
				if ended != c.wantEnded || resumed.Load() != (ended == 0) {
					g.Errorf("%d workers have ended, want %d; the shard has resumed: %t", ended, c.wantEnded, resumed.Load())
				}

				stop()
				for range workers {
					<-results
				}
			})
		})
	}
}
