//go:build integration

// Package libraries runs unmodified Redis lock libraries against real gateways. It is a module of its own, to keep
// them out of the main one.
package libraries

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
	"github.com/holdfast-lock/holdfast/internal/testutil/venv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// python returns an interpreter that has redis-py and django-redis.
func python(t *testing.T) string { return venv.Python(t, "testdata/requirements.txt") }

type gateway struct {
	*clustertest.Process
	addr string
	rdb  *redis.Client
}

func startGateway(t *testing.T, c *clustertest.Cluster) *gateway {
	return startGatewayFor(t, c.Endpoints())
}

func startGatewayFor(t *testing.T, endpoints string) *gateway {
	g := &gateway{addr: testport.Addr(testport.Reserve(t, 1))}
	g.start(t, endpoints)
	g.rdb = redis.NewClient(&redis.Options{Addr: g.addr})
	t.Cleanup(func() { _ = g.rdb.Close() })
	return g
}

func (g *gateway) start(t *testing.T, endpoints string, flags ...string) {
	args := append([]string{"redis-gateway", "--listen", g.addr, "--endpoints", endpoints}, flags...)
	g.Process = clustertest.StartProcess(t, nil, clustertest.Binary(t), args...)
	clustertest.Eventually(t, func() error {
		conn, err := net.Dial("tcp", g.addr)
		if err != nil {
			return fmt.Errorf("%w: %s", err, g.Err)
		}
		return conn.Close()
	})
}

// A locker makes one attempt to take a key with a Go library.
type locker func(ctx context.Context, rdb *redis.Client, key string, ttl time.Duration) (extend, release func() error, err error)

var lockers = map[string]locker{
	"redsync": func(_ context.Context, rdb *redis.Client, key string, ttl time.Duration) (_, _ func() error, _ error) {
		m := redsync.New(goredis.NewPool(rdb)).NewMutex(key, redsync.WithExpiry(ttl))
		succeeds := func(f func() (bool, error)) func() error {
			return func() error {
				if ok, err := f(); !ok {
					return errors.Join(errors.New("not held"), err)
				}
				return nil
			}
		}
		return succeeds(m.Extend), succeeds(m.Unlock), m.TryLock()
	},
	"redislock": func(ctx context.Context, rdb *redis.Client, key string, ttl time.Duration) (_, _ func() error, _ error) {
		l, err := redislock.Obtain(ctx, rdb, key, ttl, &redislock.Options{Metadata: "note"})
		extend := func() error {
			if left, err := l.TTL(ctx); err != nil || left == 0 {
				return errors.Join(errors.New("no TTL"), err)
			}
			return l.Refresh(ctx, ttl, nil)
		}
		return extend, func() error { return l.Release(ctx) }, err
	},
}

func TestGoLibraries(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, 1)
	g := startGateway(t, c)
	for name, lock := range lockers {
		extend, release, err := lock(t.Context(), g.rdb, name, 10*time.Minute)
		check(t, err)
		if _, _, err := lock(t.Context(), g.rdb, name, 10*time.Minute); err == nil {
			t.Errorf("%s: acquired twice", name)
		}
		check(t, g.rdb.Expire(t.Context(), name, time.Minute).Err())
		check(t, extend())
		if ttl := g.rdb.TTL(t.Context(), name).Val(); ttl <= time.Minute {
			t.Errorf("%s: the TTL is %v after the extension", name, ttl)
		}
		wantCaller(t, c, "locks")
		check(t, release())
		if extend() == nil || release() == nil {
			t.Errorf("%s: a released lock still works", name)
		}
	}
	wantCaller(t, c, "history")
	wantCaller(t, c, "clients")
}

func TestRueidislock(t *testing.T) {
	t.Parallel()
	g := startGateway(t, clustertest.Start(t, 1))
	var lockers [2]rueidislock.Locker
	for i := range lockers {
		var err error
		lockers[i], err = rueidislock.NewLocker(rueidislock.LockerOption{
			ClientOption: rueidis.ClientOption{InitAddress: []string{g.addr}, DisableCache: true},
			KeyMajority:  1, TryNextAfter: 3 * time.Second,
		})
		check(t, err)
		defer lockers[i].Close()
	}
	held, release, err := lockers[0].TryWithContext(t.Context(), "job")
	check(t, err)
	time.Sleep(6 * time.Second) // longer than its TTL
	if _, _, err := lockers[1].TryWithContext(t.Context(), "job"); !errors.Is(err, rueidislock.ErrNotLocked) || held.Err() != nil {
		t.Fatalf("the second locker got %v, and the first has %v", err, held.Err())
	}
	release()
	_, release, err = lockers[1].TryWithContext(t.Context(), "job")
	check(t, err)
	release()
}

// wantCaller checks that an operator's command names the Redis client.
func wantCaller(t *testing.T, c *clustertest.Cluster, command string) {
	t.Helper()
	clustertest.Eventually(t, func() error {
		out, err := exec.Command(clustertest.Binary(t), command, "--admin-endpoints", c.Nodes[0].Admin).CombinedOutput()
		if !strings.Contains(string(out), "127.0.0.1 (redis)") {
			return errors.Join(fmt.Errorf("holdfast %s printed %s", command, out), err)
		}
		return nil
	})
}

// count does what testdata/count.py does.
func count(ctx context.Context, lock locker, dir string, gateways []*gateway, counted *atomic.Int64) {
	path := filepath.Join(dir, "counter")
	for i := 0; ; i++ {
		if _, err := os.Stat(filepath.Join(dir, "stop")); err == nil || ctx.Err() != nil {
			return
		}
		if extend, release, err := lock(ctx, gateways[i%2].rdb, "counter", 3*time.Second); err == nil {
			text, _ := os.ReadFile(path)
			n, _ := strconv.Atoi(string(text))
			if extend() == nil && os.WriteFile(path, []byte(strconv.Itoa(n+1)), 0o600) == nil {
				counted.Add(1)
			}
			_ = release()
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// All five libraries increment one counter under one key. The scripts first check their library's other calls.
func TestNoUpdateIsLost(t *testing.T) {
	t.Parallel()
	if exec.Command("php", "-r", "require 'Illuminate/Redis/autoload.php'; new Redis;").Run() != nil {
		t.Skip("needs php-redis and php-illuminate-redis")
	}
	c, dir := clustertest.Start(t, 3), t.TempDir()
	gateways := []*gateway{startGateway(t, c), startGateway(t, c)}
	check(t, os.WriteFile(filepath.Join(dir, "counter"), []byte("0"), 0o600))
	counts, scripts := map[string]func() int{}, map[string]*clustertest.Process{}
	for name, argv := range map[string][2]string{
		"redis-py": {python(t), "count.py"}, "django-redis": {python(t), "count.py"}, "laravel": {"php", "count.php"},
	} {
		script, err := filepath.Abs(filepath.Join("testdata", argv[1]))
		check(t, err)
		p := clustertest.StartProcess(t, nil, argv[0], script, name, dir, "redis://"+gateways[0].addr, "redis://"+gateways[1].addr)
		scripts[name], counts[name] = p, func() int { return strings.Count(p.Out.String(), "counted\n") }
	}
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	for name, lock := range lockers {
		counted := new(atomic.Int64)
		counts[name] = func() int { return int(counted.Load()) }
		workers.Go(func() { count(t.Context(), lock, dir, gateways, counted) })
	}
	awaitProgress := func() {
		for name, count := range counts {
			before := count()
			clustertest.Eventually(t, func() error {
				if p := scripts[name]; p != nil && p.Ended() {
					t.Fatalf("%s has exited: %s%s", name, p.Out, p.Err)
				} else if count() == before {
					return errors.New(name + " does not count")
				}
				return nil
			})
		}
	}
	for _, g := range gateways {
		awaitProgress()
		leader := c.WaitReady()
		leader.Kill()
		awaitProgress()
		leader.Start()
		g.Kill()
		awaitProgress()
		g.start(t, c.Endpoints())
	}
	check(t, os.WriteFile(filepath.Join(dir, "stop"), nil, 0o600))
	workers.Wait()
	total := 0
	for name, count := range counts {
		if p := scripts[name]; p != nil && p.Wait(time.Minute) != 0 {
			t.Errorf("%s failed: %s", name, p.Err)
		}
		total += count()
	}
	if text, _ := os.ReadFile(filepath.Join(dir, "counter")); string(text) != strconv.Itoa(total) {
		t.Errorf("the counter is %s after %d increments", text, total)
	}
}
