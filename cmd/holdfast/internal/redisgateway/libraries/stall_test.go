//go:build integration && linux

package libraries

import (
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// A service is two gateways and their cluster, or one Redis in all three roles.
type service struct {
	first, second *gateway
	stall         func() (resume func()) // stops the commits
}

func (g *gateway) freeze() (thaw func()) {
	g.Signal(syscall.SIGSTOP)
	return func() { g.Signal(syscall.SIGCONT) }
}

// withControl runs a test on gateways, and on Redis to show that it expects no more than libraries get there.
func withControl(t *testing.T, test func(*testing.T, service)) {
	t.Parallel()
	t.Run("gateway", func(t *testing.T) {
		t.Parallel()
		c := clustertest.Start(t, 3)
		test(t, service{startGateway(t, c), startGateway(t, c), func() func() {
			followers := c.Others(c.WaitReady())
			followers[0].Pause()
			followers[1].Pause()
			return func() {
				followers[0].Continue()
				followers[1].Continue()
			}
		}})
	})
	t.Run("redis", func(t *testing.T) {
		t.Parallel()
		server, err := exec.LookPath("redis-server")
		if err != nil {
			t.Skip(err)
		}
		port := testport.Reserve(t, 1)
		r := &gateway{addr: testport.Addr(port)}
		r.Process = clustertest.StartProcess(t, nil, server, "--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--save", "", "--dir", t.TempDir())
		r.rdb = redis.NewClient(&redis.Options{Addr: r.addr})
		defer r.rdb.Close()
		clustertest.Eventually(t, func() error { return r.rdb.Ping(t.Context()).Err() })
		test(t, service{r, r, r.freeze})
	})
}

// beforeScript is a hook of go-redis that is called before each EVALSHA is sent.
type beforeScript func()

func (beforeScript) DialHook(next redis.DialHook) redis.DialHook { return next }

func (beforeScript) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f beforeScript) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "evalsha" {
			f()
		}
		return next(ctx, cmd)
	}
}

// redsync releases after a failed attempt. That release times out at a frozen gateway, and the next attempt wins the
// lock elsewhere with the same value.
func TestFrozenGatewayReleasesNoLaterLock(t *testing.T) {
	withControl(t, func(t *testing.T, s service) {
		_, release, err := lockers["redsync"](t.Context(), s.first.rdb, "loads the script", longTTL)
		check(t, err)
		check(t, release())
		var aboutToRelease, locking sync.WaitGroup
		frozen := make(chan struct{})
		mutexes := make([]*redsync.Mutex, 20)
		for i := range mutexes {
			var dials atomic.Int64
			rdb := redis.NewClient(&redis.Options{Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				if dials.Add(1) == 1 {
					return new(net.Dialer).DialContext(ctx, network, s.first.addr)
				}
				return new(net.Dialer).DialContext(ctx, network, s.second.addr)
			}})
			defer rdb.Close()
			aboutToRelease.Add(1)
			rdb.AddHook(beforeScript(sync.OnceFunc(func() {
				aboutToRelease.Done()
				<-frozen
			})))
			key := fmt.Sprint("job", i)
			check(t, s.second.rdb.SetNX(t.Context(), key, "rival", longTTL).Err())
			mutexes[i] = redsync.New(goredis.NewPool(rdb)).NewMutex(key, redsync.WithExpiry(longTTL))
			locking.Go(func() {
				if err := mutexes[i].Lock(); err != nil {
					t.Error(err)
				}
			})
		}
		aboutToRelease.Wait()
		for _, m := range mutexes {
			check(t, s.second.rdb.Del(t.Context(), m.Name()).Err())
		}
		thaw := s.first.freeze()
		close(frozen)
		time.Sleep(6500 * time.Millisecond)
		thaw()
		locking.Wait()
		time.Sleep(time.Second) // for the stale releases
		for _, m := range mutexes {
			if held, err := m.Unlock(); !held {
				t.Errorf("%s was taken from its holder: %v", m.Name(), err)
			}
		}
	})
}

// Like ioredis, this driver has no timeout and does not retry an error.
func TestExtensionsOutlastAStall(t *testing.T) {
	withControl(t, func(t *testing.T, s service) {
		rdb := redis.NewClient(&redis.Options{Addr: s.first.addr, ReadTimeout: -1, MaxRetries: -1})
		defer rdb.Close()
		var extending sync.WaitGroup
		stalled := make(chan struct{})
		for name, lock := range lockers {
			extend, _, err := lock(t.Context(), rdb, name, longTTL)
			check(t, err)
			extending.Go(func() {
				<-stalled
				if err := extend(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		resume := s.stall()
		close(stalled)
		time.Sleep(4 * time.Second)
		resume()
		extending.Wait()
	})
}

// The WATCH keeps the gateway from reading to the end of the input before it runs the release.
func TestUnreadCloseStopsARelease(t *testing.T) {
	t.Parallel()
	g := startGateway(t, clustertest.Start(t, 1))
	check(t, g.rdb.SetNX(t.Context(), "k", "a", longTTL).Err())
	conn, err := net.Dial("tcp", g.addr)
	check(t, err)
	defer conn.Close()
	socket, err := conn.(*net.TCPConn).SyscallConn()
	check(t, err)
	check(t, socket.Control(func(fd uintptr) { // so that one segment carries the commands and the close
		check(t, syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CORK, 1))
	}))
	_, err = io.WriteString(conn, "DELEX k IFEQ a\r\nWATCH k\r\n")
	check(t, err)
	check(t, conn.(*net.TCPConn).CloseWrite())
	replies, err := io.ReadAll(conn)
	check(t, err)
	if !strings.HasPrefix(string(replies), "-HOLDFAST the caller has closed") || g.rdb.Get(t.Context(), "k").Val() != "a" {
		t.Errorf("the release was not refused: %q", replies)
	}
}
