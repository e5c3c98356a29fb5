//go:build integration

package libraries

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// example returns one of the manual's examples in a language. Those of the reference follow those of the task page.
func example(t *testing.T, language string, index int) string {
	var manual []byte
	for _, name := range []string{"redis.md", "reference/redis-gateway.md"} {
		page, err := os.ReadFile("../../../../../docs/" + name)
		check(t, err)
		manual = append(manual, page...)
	}
	return string(regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(manual, -1)[index][1])
}

func TestShieldedReleaseSurvivesCancellation(t *testing.T) {
	t.Parallel()
	g := startGateway(t, clustertest.Start(t, 1))
	script, err := filepath.Abs("testdata/cancel.py")
	check(t, err)
	p := clustertest.StartProcess(t, nil, python(t), script,
		example(t, "python", 1), "redis://"+g.addr, strconv.Itoa(g.PID()))
	if p.Wait(time.Minute) != 0 {
		t.Error(p.Err)
	}
}

func TestManualsExample(t *testing.T) {
	t.Parallel()
	base := testport.Reserve(t, 24)
	dev := clustertest.StartProcess(t, nil, clustertest.Binary(t), "dev", "--redis", "--base-port", strconv.Itoa(base), "--data-dir", t.TempDir())
	clustertest.Eventually(t, func() error {
		if !dev.Out.Has("leads") {
			return errors.New("no leader yet: " + dev.Err.String())
		}
		return nil
	})
	program := strings.ReplaceAll(example(t, "python", 0), "127.0.0.1:7424", testport.Addr(base+4))
	if out, err := exec.Command(python(t), "-c", program).CombinedOutput(); err != nil || string(out) != "holding\n" {
		t.Errorf("%v: %s", err, out)
	}
	if dev.Signal(syscall.SIGTERM); dev.Wait(time.Minute) != 0 || !dev.Out.Has("Redis gateway at redis://"+testport.Addr(base+4)) {
		t.Errorf("holdfast dev printed %s%s", dev.Out, dev.Err)
	}
}

func TestTLSAndShutdown(t *testing.T) {
	t.Parallel()
	c, dir, port := clustertest.Start(t, 1), t.TempDir(), testport.Reserve(t, 2)
	check(t, exec.Command(clustertest.Binary(t), "certs", dir, "--peers", "gateway=127.0.0.1").Run())
	g := &gateway{addr: testport.Addr(port)}
	g.start(t, c.Endpoints(), "--admin-listen", testport.Addr(port+1), "--shutdown-delay", "0s",
		"--listen-tls-cert", filepath.Join(dir, "gateway.pem"), "--listen-tls-key", filepath.Join(dir, "gateway-key.pem"))
	trust, err := secure.Caller(secure.Files{CA: filepath.Join(dir, "ca.pem")})
	check(t, err)
	secured := redis.NewClient(&redis.Options{Addr: g.addr, TLSConfig: trust, Password: "unchecked", DB: 3, ClientName: "billing"})
	defer secured.Close()
	plain := redis.NewClient(&redis.Options{Addr: g.addr, MaxRetries: -1})
	defer plain.Close()
	extend, _, err := lockers["redislock"](t.Context(), secured, "k", time.Hour)
	check(t, err)
	check(t, secured.Expire(t.Context(), "k", time.Minute).Err())
	check(t, extend())
	if plain.Ping(t.Context()).Err() == nil {
		t.Error("the gateway answered without TLS")
	}
	ready, err := http.Get("http://" + testport.Addr(port+1) + "/readyz")
	check(t, err)
	defer ready.Body.Close()
	if text, _ := io.ReadAll(ready.Body); ready.StatusCode != http.StatusOK {
		t.Errorf("/readyz: %s", text)
	}
	g.Signal(syscall.SIGTERM)
	if code := g.Wait(time.Minute); code != 0 || c.Query("k#redis-db3").Token == 0 {
		t.Errorf("exit code %d, or the lock did not outlast the gateway: %s", code, g.Err)
	}
}

// The driver does not retry, as redis-py does not, and a load balancer follows the readiness of the gateway.
func TestRolloutCausesNoError(t *testing.T) {
	t.Parallel()
	c, port := clustertest.Start(t, 1), testport.Reserve(t, 2)
	old, next := &gateway{addr: testport.Addr(port)}, startGateway(t, c)
	old.start(t, c.Endpoints(), "--admin-listen", testport.Addr(port+1), "--shutdown-delay", "1h")
	var backend atomic.Pointer[gateway]
	backend.Store(old)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer old.Signal(syscall.SIGTERM) // the second one ends the delay
	var cycles atomic.Int64
	for i := range 8 {
		workers.Go(func() {
			rdb := redis.NewClient(&redis.Options{MaxRetries: -1, Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, backend.Load().addr)
			}})
			defer rdb.Close()
			for ; !old.Ended(); cycles.Add(1) {
				_, release, err := lockers["redislock"](t.Context(), rdb, strconv.Itoa(i), time.Minute)
				if err == nil {
					err = release()
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	awaitCycles := func(status int) {
		before := cycles.Load()
		clustertest.Eventually(t, func() error {
			ready, err := http.Get("http://" + testport.Addr(port+1) + "/readyz")
			if err == nil && (ready.Body.Close() != nil || ready.StatusCode != status || cycles.Load() < before+100) {
				err = errors.New("too few locks, or /readyz says " + ready.Status)
			}
			return err
		})
	}
	awaitCycles(http.StatusOK)
	old.Signal(syscall.SIGTERM)
	awaitCycles(http.StatusServiceUnavailable)
	backend.Store(next)
}
