//go:build integration

package libraries

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
)

var (
	seedFlag   = flag.Uint64("seed", 1, "seed of TestCriticalSectionsNeverOverlap")
	roundsFlag = flag.Int("rounds", 1, "how often TestCriticalSectionsNeverOverlap injects each fault")
)

const (
	longTTL     = 10 * time.Minute // no lock expires, so every overlap is the gateway's fault
	takeOrRenew = `local v = redis.call("get", KEYS[1]) if v and v ~= ARGV[1] then return false end
		return redis.call("set", KEYS[1], ARGV[1], "EX", 600)`
	checkDelete = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return 0`
)

// A sender runs one command. A nil reply is an error.
type sender func(args ...any) error

// shared returns a sender that batches the commands of all goroutines on one connection.
func shared(ctx context.Context, rdb *redis.Client) sender {
	var queueing, sending sync.Mutex
	var queue []*redis.Cmd
	return func(args ...any) error {
		cmd := redis.NewCmd(ctx, args...)
		queueing.Lock()
		queue = append(queue, cmd)
		queueing.Unlock()
		sending.Lock()
		defer sending.Unlock()
		batch := rdb.Pipeline()
		queueing.Lock()
		for ; len(queue) > 0; queue = queue[1:] {
			_ = batch.Process(ctx, queue[0])
		}
		queueing.Unlock()
		_, _ = batch.Exec(ctx) // each command has its own error
		return cmd.Err()
	}
}

// shapes returns every combination of an acquire, a release and a kind of connection, and the libraries.
func shapes(ctx context.Context, rdb *redis.Client) map[string]func(key, value string) (release func() error, err error) {
	all := map[string]func(key, value string) (func() error, error){}
	pooled := func(args ...any) error { return rdb.Do(ctx, args...).Err() }
	for connection, send := range map[string]sender{"pooled": pooled, "shared": shared(ctx, rdb)} {
		for a, acquire := range map[string]func(key, value string) error{
			"set":    func(key, value string) error { return send("SET", key, value, "NX", "EX", 600) },
			"script": func(key, value string) error { return send("EVAL", takeOrRenew, 1, key, value) },
		} {
			for r, release := range map[string]func(key, value string) error{
				"del":    func(key, _ string) error { return send("DEL", key) },
				"delex":  func(key, value string) error { return send("DELEX", key, "IFEQ", value) },
				"script": func(key, value string) error { return send("EVAL", checkDelete, 1, key, value) },
				"watch": func(key, _ string) error {
					return rdb.Watch(ctx, func(tx *redis.Tx) error {
						_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Del(ctx, key).Err() })
						return err
					}, key)
				},
			} {
				all[connection+"/"+a+"/"+r] = func(key, value string) (func() error, error) {
					return func() error { return release(key, value) }, acquire(key, value)
				}
			}
		}
	}
	for name, lock := range lockers {
		all[name] = func(key, _ string) (func() error, error) {
			_, release, err := lock(ctx, rdb, key, longTTL)
			return release, err
		}
	}
	return all
}

// go-redis has its default settings, and reaches two gateways as through a load balancer.
func TestCriticalSectionsNeverOverlap(t *testing.T) {
	t.Parallel()
	c := clustertest.StartProxied(t, 3)
	gateways := []*gateway{startGateway(t, c), startGateway(t, c)}
	var dials, round, sections, overlaps, failedReleases atomic.Int64
	rdb := redis.NewClient(&redis.Options{Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, gateways[dials.Add(1)%2].addr)
	}})
	defer rdb.Close()
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	var holders, entered sync.Map // by key
	all := shapes(t.Context(), rdb)
	for name, acquire := range all {
		for worker := range 3 {
			workers.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					key := fmt.Sprint(name, round.Load()) // a failed release blocks its key
					if release, err := acquire(key, fmt.Sprint(worker, "/", n)); err == nil {
						if _, held := holders.LoadOrStore(key, true); held && overlaps.Add(1) == 1 {
							t.Errorf("%s has two holders", key)
						}
						sections.Add(1)
						entered.Store(key, true)
						time.Sleep(30 * time.Millisecond)
						if holders.Delete(key); release() != nil {
							failedReleases.Add(1)
						}
					}
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
	}
	awaitProgress := func() {
		current := round.Add(1)
		for name := range all {
			clustertest.Eventually(t, func() error {
				if _, ok := entered.Load(fmt.Sprint(name, current)); !ok {
					return errors.New(name + " gets no lock")
				}
				return nil
			})
		}
	}
	rng := rand.New(rand.NewPCG(*seedFlag, 0))
	for range *roundsFlag {
		for _, i := range rng.Perm(len(faults)) {
			leader := c.WaitReady()
			awaitProgress()
			faults[i](c, leader, func() { time.Sleep(time.Duration(200+rng.IntN(800)) * time.Millisecond) })
			time.Sleep(300 * time.Millisecond) // for the resends, while their keys are in use
		}
	}
	awaitProgress()
	t.Logf("seed %d: %d of %d critical sections overlapped; %d releases failed", *seedFlag, overlaps.Load(), sections.Load(), failedReleases.Load())
}

var faults = []func(c *clustertest.Cluster, leader *clustertest.Node, wait func()){
	func(_ *clustertest.Cluster, n *clustertest.Node, wait func()) { n.Kill(); wait(); n.Start() },
	func(_ *clustertest.Cluster, n *clustertest.Node, wait func()) { n.Pause(); wait(); n.Continue() },
	func(c *clustertest.Cluster, n *clustertest.Node, wait func()) { c.Isolate(n); wait(); c.HealPaths() },
	func(_ *clustertest.Cluster, n *clustertest.Node, wait func()) { // replies are lost
		n.ClientLink().Set(proxy.Faults{Down: proxy.Flow{Hold: true}})
		wait()
		n.ClientLink().End(proxy.Reset)
		n.ClientLink().Set(proxy.Faults{})
	},
	func(_ *clustertest.Cluster, n *clustertest.Node, _ func()) { // replies are later than the driver's read timeout
		n.ClientLink().Set(proxy.Faults{Down: proxy.Flow{Hold: true}})
		time.Sleep(5500 * time.Millisecond)
		n.ClientLink().Set(proxy.Faults{})
	},
}
