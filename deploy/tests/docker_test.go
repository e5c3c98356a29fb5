//go:build integration

package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

var image struct {
	once sync.Once
	tag  string
	err  error
}

// needImage builds the container image with "make image", once, and returns its tag.
func needImage(t testing.TB) string {
	t.Helper()
	if out, err := exec.Command("docker", "version").CombinedOutput(); err != nil {
		why := strings.TrimSpace(err.Error() + "\n" + string(out))
		untested(t, "Docker is unavailable: "+why[strings.LastIndexByte(why, '\n')+1:])
	}
	image.once.Do(func() {
		removeLeftovers()
		tag := fmt.Sprintf("holdfast:test-%d", os.Getpid())
		if out, err := exec.Command("make", "-s", "-C", "..", "--old-file=build", "image", "IMAGE="+tag).CombinedOutput(); err != nil {
			image.err = fmt.Errorf("make image: %w\n%s", err, out)
			return
		}
		image.tag = tag
	})
	if image.err != nil {
		t.Fatal(image.err)
	}
	return image.tag
}

var testResourceName = regexp.MustCompile(`holdfast-test-(\d+)\S*`)

// removeLeftovers removes the containers, networks and volumes of test processes that were killed.
func removeLeftovers() {
	for _, kind := range [][]string{{"ps", "-a", "--format", "{{.Names}}"}, {"network", "ls", "--format", "{{.Name}}"}, {"volume", "ls", "-q"}} {
		list, _ := exec.Command("docker", kind...).Output()
		for _, m := range testResourceName.FindAllStringSubmatch(string(list), -1) {
			if _, err := os.Stat("/proc/" + m[1]); err == nil {
				continue
			}
			if kind[0] == "ps" {
				_ = exec.Command("docker", "rm", "-f", m[0]).Run()
			} else {
				_ = exec.Command("docker", kind[0], "rm", m[0]).Run()
			}
		}
	}
}

func removeImage() {
	if image.tag != "" {
		_ = exec.Command("docker", "rmi", "-f", image.tag).Run()
	}
}

// tryDocker runs a docker command and returns its standard output.
func tryDocker(args ...string) (string, error) {
	out, err := exec.Command("docker", args...).Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("%w: %s%s", err, out, exit.Stderr)
	}
	if err != nil {
		return "", fmt.Errorf("docker %s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

// docker runs a docker command that must succeed.
func docker(t testing.TB, args ...string) string {
	t.Helper()
	out, err := tryDocker(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// cleanUpContainers is t.Cleanup for a function that removes containers. It runs before the test's temporary
// directories are removed, because the containers may mount them.
func cleanUpContainers(t testing.TB, remove func()) {
	t.TempDir() // the first call registers the removal of all
	t.Cleanup(remove)
}

// fleet is a set of nodes in containers, identified by their host names on the container network. The
// test connects to the containers' IP addresses directly.
type fleet struct {
	t testing.TB

	mu  sync.Mutex
	ips map[string]string // host name to address
}

// locate records a container's current IP address, which can change on every start.
func (f *fleet) locate(host, container string) {
	f.t.Helper()
	ip := docker(f.t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", container)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ips[host], _, _ = strings.Cut(ip, " ")
}

// dial resolves host names as a client on the container network would, and connects.
func (f *fleet) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	ip := f.ips[host]
	f.mu.Unlock()
	if ip == "" {
		return nil, fmt.Errorf("no container has the host name %s", host)
	}
	return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(ip, port))
}

// get fetches path from a node's admin port and decodes the JSON response into v, if it is not nil.
func (f *fleet) get(host, path string, v any) (code int, err error) {
	cl := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: f.dial}}
	resp, err := cl.Get("http://" + net.JoinHostPort(host, "7422") + path)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if v != nil && resp.StatusCode == http.StatusOK {
		err = json.NewDecoder(resp.Body).Decode(v)
	}
	return resp.StatusCode, err
}

// awaitLeader waits until hosts are ready, agree on one leader and report exactly the given number of
// voters. It returns the leader's status.
func (f *fleet) awaitLeader(voters int, hosts ...string) (leader adminapi.Status) {
	f.t.Helper()
	eventually(f.t, func() error {
		leader = adminapi.Status{}
		for _, h := range hosts {
			var s adminapi.Status
			if _, err := f.get(h, "/v1/status", &s); err != nil {
				return err
			}
			have := 0
			for _, m := range s.Members {
				if m.Voter {
					have++
				}
			}
			switch {
			case !s.Ready:
				return fmt.Errorf("%s is not ready: %s", h, s.NotReady)
			case have != voters || len(s.Members) != voters:
				return fmt.Errorf("%s reports %d voters among %d members, want %d", h, have, len(s.Members), voters)
			case leader.Leader.Node != "" && leader.Leader.Node != s.Leader.Node:
				return fmt.Errorf("%s follows %s, others %s", h, s.Leader.Node, leader.Leader.Node)
			case leader.Node == "" || s.Role == "leader":
				leader = s
			}
		}
		if leader.Role != "leader" {
			return errors.New("none of the nodes is the leader")
		}
		return nil
	})
	return leader
}
