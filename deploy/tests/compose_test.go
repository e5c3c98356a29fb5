//go:build integration

package tests

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// composeCluster is a running cluster defined by compose/compose.yaml.
type composeCluster struct {
	fleet
	project   string
	tool      []string // "docker compose" or docker-compose
	files     []string // in the compose directory
	override  string   // the path of the test's own file
	command   []string
	env       []string
	bind      string // the address that its client ports are published on
	adminBind string // the same for its admin ports
}

// composeCount numbers this process's clusters, to give each a unique project name.
var composeCount atomic.Uint32

// compose starts the nodes with composeUp, and forms their cluster.
func compose(t *testing.T, v version, env []string, files ...string) *composeCluster {
	t.Helper()
	c := composeUp(t, v, env, files...)
	c.must("exec", "-T", "n1", "/holdfast", "init", "--timeout", waitTimeout.String())
	return c
}

// composeUp starts the nodes on a unique loopback address. env (NAME=value pairs) and files (overrides in the
// compose directory) customize them.
func composeUp(t *testing.T, v version, env []string, files ...string) *composeCluster {
	t.Helper()
	c := &composeCluster{fleet: fleet{t: t, ips: map[string]string{}}, files: append([]string{"compose.yaml"}, files...)}
	switch {
	case exec.Command("docker", "compose", "version").Run() == nil:
		c.tool = []string{"docker", "compose"}
	case exec.Command("docker-compose", "version").Run() == nil:
		c.tool = []string{"docker-compose"}
	default:
		untested(t, "neither \"docker compose\" nor docker-compose is installed")
	}
	var override strings.Builder
	override.WriteString("services:\n")
	for _, h := range hosts {
		fmt.Fprintf(&override, "  %s: {environment: [%s]}\n", h, strings.Join(relaxedTimeouts, ", "))
	}
	c.override = filepath.Join(t.TempDir(), "override.yaml")
	if err := os.WriteFile(c.override, []byte(override.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	c.project = fmt.Sprintf("holdfast-test-%d-%d", os.Getpid(), composeCount.Add(1))
	c.bind = cmp.Or(envMap(env)["BIND"], privateHost())
	c.adminBind = cmp.Or(envMap(env)["ADMIN_BIND"], privateHost())
	c.env = append(append(os.Environ(), "BIND="+c.bind, "ADMIN_BIND="+c.adminBind, "HTTP_HOST="+c.bind), env...)
	c.use(v)
	cleanUpContainers(t, func() {
		if t.Failed() {
			out, _ := c.run("logs", "--no-color", "--tail", "60")
			t.Log(out)
		}
		if out, err := c.run("down", "-v", "-t", "1"); err != nil {
			t.Errorf("compose down: %v\n%s", err, out)
		}
	})
	c.must("up", "-d")
	for _, h := range hosts {
		c.locate(h, c.container(h))
		// The admin port has no authentication, so it must not be published on the client address.
		if at := docker(t, "port", c.container(h), "7422"); !strings.HasPrefix(at, c.adminBind+":") {
			t.Errorf("the admin port of %s is published on %s, not on %s", h, at, c.adminBind)
		}
	}
	return c
}

// use makes further commands use the image and the files of a version.
func (c *composeCluster) use(v version) {
	c.command = slices.Clone(c.tool)
	for _, file := range c.files {
		c.command = append(c.command, "-f", filepath.Join(v.dir, "compose", file))
	}
	c.command = append(c.command, "-f", c.override, "-p", c.project)
	c.env = append(c.env, "IMAGE="+v.image) // the last value counts
}

var hosts = []string{"n1", "n2", "n3"}

func (c *composeCluster) run(args ...string) (string, error) {
	cmd := exec.Command(c.command[0], append(c.command[1:], args...)...)
	cmd.Env = c.env
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (c *composeCluster) must(args ...string) string {
	c.t.Helper()
	out, err := c.run(args...)
	if err != nil {
		c.t.Fatalf("compose %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (c *composeCluster) container(service string) string {
	c.t.Helper()
	// Each run of docker-compose, unlike docker, costs most of a second of CPU.
	return docker(c.t, "ps", "-aq", "--filter", "label=com.docker.compose.project="+c.project,
		"--filter", "label=com.docker.compose.service="+service)
}

// TestCompose stops the leader's container, then disconnects the next leader from the network, and
// checks that the cluster recovers each time. It then does a rolling restart under load and runs a
// drill.
func TestCompose(t *testing.T) {
	t.Parallel()
	c := composeUp(t, currentVersion(t), nil, "redis.yaml")
	c.formAsDocumented()
	leader := c.awaitLeader(3, hosts...).Node
	ctx := context.Background()
	cl, err := client.Open(ctx, []string{"n1:7420", "n2:7420", "n3:7420"}, client.WithDialer(c.dial))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	held, err := cl.Acquire(ctx, "held", client.WithLease(60*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	token := held.Token()
	check := func(when string) {
		t.Helper()
		renewLock(t, held, when)
		lock, err := cl.Acquire(ctx, "other")
		if err != nil || lock.Token() <= token {
			t.Fatalf("%s: acquire another lock: %+v after token %d, %v", when, lock, token, err)
		}
		token = lock.Token()
		if err := lock.Release(ctx); err != nil {
			t.Fatalf("%s: release the other lock: %v", when, err)
		}
	}
	check("after startup")
	eventually(t, func() error {
		if health := docker(t, "inspect", "-f", "{{.State.Health.Status}}", c.container(leader)); health != "healthy" {
			return fmt.Errorf("Docker reports %s as %s", leader, health)
		}
		return nil
	})

	c.must("stop", leader)
	c.awaitLeader(3, others(leader)...)
	check("with the first leader stopped")
	c.must("start", leader)
	c.locate(leader, c.container(leader))
	leader = c.awaitLeader(3, hosts...).Node
	check("after the first leader rejoined")

	// Partition the leader as if its cable were pulled: no connection is closed or reset.
	network := docker(t, "inspect", "-f", "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}", c.container(leader))
	docker(t, "network", "disconnect", network, c.container(leader))
	c.awaitLeader(3, others(leader)...)
	check("with the leader partitioned")
	docker(t, "network", "connect", "--alias", leader, network, c.container(leader))
	c.locate(leader, c.container(leader))
	c.awaitLeader(3, hosts...)
	check("after the partition healed")

	rollingRestart(t, &c.fleet, hosts, func(host string) {
		c.must("restart", host)
		c.locate(host, c.container(host))
	})
	check("after the rolling restart")

	if err := held.Release(t.Context()); err != nil { // the drill would wait for its renewals
		t.Fatal(err)
	}
	if out, err := c.drill(); err != nil {
		t.Errorf("drill: %v\n%s", err, out)
	}

	// These come last, because they leave locks to expire, which would fail the drill.
	c.checkHTTP()
	c.checkRedis()
}

// formAsDocumented forms the cluster from this machine, with the commands of the manual, and compares their output with its sample.
func (c *composeCluster) formAsDocumented() {
	c.t.Helper()
	const page, heading = "../docs/install.md", "## Docker Compose"
	commands := regexp.MustCompile(`(?m)^bin/holdfast .*`).FindAllString(example(c.t, page, heading, "sh"), -1)
	cmd := exec.Command("sh", "-ec", strings.ReplaceAll(strings.Join(commands, "\n"), "bin/holdfast", program(c.t)))
	cmd.Env = append(os.Environ(), fmt.Sprintf("HOLDFAST_ADMIN_ENDPOINTS=%[1]s:7422,%[1]s:7432,%[1]s:7442", c.adminBind))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("%v: %v\n%s%s", commands, err, out, &stderr)
	}

	varying := regexp.MustCompile(`\d+|leader|follower`)
	stableWords := func(text string) []string { return strings.Fields(varying.ReplaceAllString(text, "_")) }
	sample := strings.TrimPrefix(example(c.t, page, heading, "text"), "...\n")
	if !slices.Equal(stableWords(string(out)), stableWords(sample)) {
		c.t.Errorf("%s shows:\n%sbut the commands print:\n%s", page, sample, out)
	}
}

var privateHosts atomic.Uint32

// privateHost returns a loopback address that no other test or test process uses. The published ports are fixed.
func privateHost() string {
	return fmt.Sprintf("127.%d.%d.%d", os.Getpid()/250%250+1, os.Getpid()%250, privateHosts.Add(1)%250+1)
}

// checkHTTP takes a lock through each node's published HTTP port.
func (c *composeCluster) checkHTTP() {
	c.t.Helper()
	for _, port := range []string{"7423", "7433", "7443"} {
		url := "http://" + c.bind + ":" + port
		eventually(c.t, func() error { // until a follower has learned the leader's HTTP address
			body, err := fetch(url + "/v1/holders?key=k")
			if err == nil && !strings.Contains(body, `"holders"`) {
				err = errors.New(body)
			}
			return err
		})
		if err := lockOverHTTP(oneShotClient, url, "http/"+port); err != nil {
			c.t.Fatal(err)
		}
	}
}

// checkRedis waits for the gateway's container to be healthy, and takes a lock through its published port.
func (c *composeCluster) checkRedis() {
	c.t.Helper()
	eventually(c.t, func() error {
		if health := docker(c.t, "inspect", "-f", "{{.State.Health.Status}}", c.container("redis-gateway")); health != "healthy" {
			return fmt.Errorf("the gateway is %s", health)
		}
		return nil
	})
	out, err := exec.Command("redis-cli", "-h", c.bind, "-p", "7424", "SET", rand.Text(), "a", "NX", "EX", "60").CombinedOutput()
	if string(out) != "OK\n" {
		c.t.Fatalf("redis-cli printed %q: %v", out, err)
	}
}

const drillsPage = "../docs/drills.md"

// drill runs one scenario of the manual's failover drill against the containers, with further variables.
func (c *composeCluster) drill(env ...string) (string, error) {
	c.t.Helper()
	flags := fmt.Sprintf("--allow 1m --scenarios kill-leader --report %s/drill.html", c.t.TempDir())
	flags += fmt.Sprintf(" --nodes n1=%[1]s:7420,n2=%[1]s:7430,n3=%[1]s:7440", c.bind)
	flags += fmt.Sprintf(" --admin-endpoints %[1]s:7422,%[1]s:7432,%[1]s:7442", c.adminBind)
	flags += " --skip-transfers" // they would look up the containers' names outside the test's network
	script := example(c.t, drillsPage, "### With Docker Compose", "sh")
	for documented, own := range map[string]string{
		"docker compose -f deploy/compose/compose.yaml": strings.Join(c.command, " "),
		"holdfast drill": program(c.t) + " drill",
		"--allow 500ms":  flags,
	} {
		if !strings.Contains(script, documented) { // the drill would hit another cluster than the test's
			c.t.Fatalf("no %q in:\n%s", documented, script)
		}
		script = strings.Replace(script, documented, own, 1)
	}
	cmd := exec.Command("sh", "-ec", script)
	cmd.Env = slices.Concat(c.env, env)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func others(except string) (list []string) {
	for _, h := range hosts {
		if h != except {
			list = append(list, h)
		}
	}
	return list
}

// jobPrograms returns a directory with the program "scheduler", which runs until it is stopped.
func jobPrograms(t *testing.T) (dir string) {
	dir = t.TempDir()
	shell(t, `CGO_ENABLED=0 go build -o "$0/scheduler" ./tests/internal/job; chmod -R a+rX "$0"`, dir)
	return dir
}
