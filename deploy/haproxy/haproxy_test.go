//go:build integration

// Package haproxy tests haproxy.cfg in front of a real cluster.
package haproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// relaxedFlags prevent spurious elections: on a loaded machine, any process can stall for two seconds.
var relaxedFlags = []string{"--heartbeat-timeout", "4s", "--election-timeout", "4s", "--leader-lease-timeout", "4s"}

// waitTimeout bounds each wait. It is generous because test machines are often loaded.
const waitTimeout = 2 * time.Minute

func findHAProxy(t *testing.T) string {
	t.Helper()
	haproxy, err := exec.LookPath("haproxy")
	if err != nil {
		haproxy, err = exec.LookPath("/usr/sbin/haproxy")
	}
	if _, noCurl := exec.LookPath("curl"); err != nil || noCurl != nil {
		t.Skip("haproxy or curl is not installed")
	}
	return haproxy
}

// startHAProxy runs the shipped configuration, changed only in its addresses, and returns those that it listens on.
func startHAProxy(t *testing.T, program string, c *clustertest.Cluster) (clients, api string) {
	t.Helper()
	port := testport.Reserve(t, 2)
	clients, api = testport.Addr(port), testport.Addr(port+1)
	pairs := []string{"bind :7420", "bind " + clients, "bind :7423", "bind " + api}
	for i, n := range c.Nodes {
		_, admin, _ := net.SplitHostPort(n.Admin)
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:7420 port 7422", i+1), n.Client+" port "+admin, fmt.Sprintf("10.0.0.%d:7423", i+1), n.HTTP)
	}
	shipped, err := os.ReadFile("haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	config := strings.NewReplacer(pairs...).Replace(string(shipped))
	if strings.Contains(config, "10.0.0.") || strings.Contains(config, "bind :") {
		t.Fatalf("an address was not replaced:\n%s", config)
	}
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(program, "-c", "-f", path).CombinedOutput(); err != nil || strings.Contains(string(out), "WARNING") {
		t.Fatalf("check the configuration: %v\n%s", err, out)
	}
	// The configuration must start with 20,000 descriptors, or fewer if the machine does not allow that many.
	const limited = `ulimit -n 20000; exec "$0" -db -f "$1"`
	clustertest.StartProcess(t, nil, "sh", "-c", limited, program, path)
	return clients, api
}

// curl runs curl without following redirects, and returns the response's fields.
func curl(args ...string) (fields map[string]any, err error) {
	out, err := exec.Command("curl", append([]string{"-q", "-sS", "--noproxy", "*", "-m", "30"}, args...)...).CombinedOutput()
	if err != nil || json.Unmarshal(out, &fields) != nil || fields["code"] != nil {
		return nil, fmt.Errorf("curl %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return fields, nil
}

// awaitOnlyLeader waits until the balancer sends all new connections to the leader.
func awaitOnlyLeader(t *testing.T, url string) {
	t.Helper()
	clustertest.Within(t, waitTimeout, func() (err error) {
		for i := 0; i < 4 && err == nil; i++ { // round-robin would reach a follower
			_, err = curl(url + "leader")
		}
		return err
	})
}

// TestHAProxy uses both protocols through the balancer alone, while the leader is killed.
func TestHAProxy(t *testing.T) {
	t.Parallel()
	haproxy := findHAProxy(t)
	c := clustertest.StartHTTP(t, 3, relaxedFlags...)
	clients, api := startHAProxy(t, haproxy, c)
	url := "http://" + api + "/v1/"
	call := func(path string, args ...string) map[string]any {
		t.Helper()
		fields, err := curl(append(args, url+path)...)
		if err != nil {
			t.Fatal(err)
		}
		return fields
	}
	awaitWaiters := func(n float64) {
		t.Helper()
		clustertest.Within(t, waitTimeout, func() error {
			fields, err := curl(url + "holders?key=http")
			if err == nil && fields["waiters"] != n {
				err = fmt.Errorf("%v waiters, want %v", fields["waiters"], n)
			}
			return err
		})
	}
	awaitOnlyLeader(t, url)

	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	defer cancel()
	cl, err := client.Open(ctx, []string{clients}, client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != clients {
			return nil, fmt.Errorf("%s is behind the balancer", addr)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	held, err := cl.Acquire(ctx, "wire", client.WithLease(2*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	grant := fmt.Sprintf(`"key":"http","token":%q`, call("acquire", "-d", `{"key":"http","lease":"1h"}`)["token"])

	leaver := clustertest.StartProcess(t, nil, "curl", "-q", "--noproxy", "*", url+"acquire", "-d", `{"key":"http","wait":"1h"}`)
	awaitWaiters(1)
	leaver.Kill()
	awaitWaiters(0)

	granted := make(chan error, 1)
	go func() {
		granted <- cl.Do(ctx, "http", func(context.Context) error { return nil }, client.WithWait(2*waitTimeout))
	}()
	awaitWaiters(1)
	c.WaitLeader().Kill()
	awaitOnlyLeader(t, url)
	awaitWaiters(1) // the Go client has queued again
	call("renew", "-d", `{`+grant+`,"lease":"1h"}`)
	call("release", "-d", `{`+grant+`}`)
	if err := <-granted; err != nil {
		t.Errorf("acquire the key that curl released: %v", err)
	}
	if err := held.Release(ctx); err != nil {
		t.Errorf("release the lock from before the failover: %v", err)
	}
	call("acquire", "-d", `{"key":"wire","wait":0}`)
}
