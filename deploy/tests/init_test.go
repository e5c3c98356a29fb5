//go:build integration

package tests

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"sigs.k8s.io/yaml"
)

// startJob starts a container that waits for the key "job", and runs the program "scheduler" of a directory under it.
func (c *composeCluster) startJob(name, image, programs string) (container string) {
	container = c.project + "-" + name
	docker(c.t, "run", "-d", "--name", container, "--network", c.project+"_holdfast", "--dns", "127.0.0.1", "--no-healthcheck",
		"--volume", programs+":/app:ro", "--env", "HOLDFAST_ENDPOINTS=n1:7420,n2:7420,n3:7420",
		image, "lock", "job", "--lease", "1h", "--wait", "1h", "--", "/app/scheduler")
	cleanUpContainers(c.t, func() { docker(c.t, "rm", "-f", "-v", container) })
	return container
}

func awaitLog(t testing.TB, container, want string) {
	t.Helper()
	eventually(t, func() error {
		if log := containerLog(container); !strings.Contains(log, want) {
			return fmt.Errorf("%s has not logged %q:\n%s", container, want, log)
		}
		return nil
	})
}

// init runs "holdfast init" in a node's container.
func (c *composeCluster) init(host string) (string, error) {
	return tryDocker("exec", c.container(host), "/holdfast", "init", "--timeout", waitTimeout.String(), "--admin-endpoints", "127.0.0.1:7422")
}

// loseVolumes replaces all nodes with empty ones. The network stays, because jobs use it.
func (c *composeCluster) loseVolumes() {
	for _, host := range hosts {
		docker(c.t, "rm", "-f", c.container(host))
		docker(c.t, "volume", "rm", c.project+"_"+host)
	}
	c.must("up", "-d")
}

// wantNoCluster requires that every node asks for init, and that no leader appears in more time than an election takes.
func (c *composeCluster) wantNoCluster() {
	c.t.Helper()
	for _, host := range hosts {
		awaitLog(c.t, c.container(host), "holdfast init")
	}
	out, err := tryDocker("exec", c.container("n1"), "/holdfast", "status", "--wait", "12s")
	if err == nil || !strings.Contains(err.Error(), "holdfast init") {
		c.t.Fatalf("status: got %v, want a failure that names init:\n%s", err, out)
	}
}

// Only init forms a cluster, and only one. A job's rival starts neither after a repeat nor after the loss of all volumes.
func TestComposeFormsOnlyAtInit(t *testing.T) {
	t.Parallel()
	v := currentVersion(t)
	programs := jobPrograms(t)
	c := composeUp(t, v, nil)

	// An init that has given up leaves no permission behind.
	docker(t, "stop", c.container("n3"))
	if out, err := tryDocker("exec", c.container("n1"), "/holdfast", "init", "--timeout", "3s"); err == nil {
		t.Fatalf("init has succeeded without n3: %s", out)
	}
	docker(t, "start", c.container("n3"))
	c.locate("n3", c.container("n3"))
	c.wantNoCluster()

	errs := make([]error, 2)
	var inits sync.WaitGroup
	for i := range errs {
		inits.Go(func() { _, errs[i] = c.init(hosts[i]) })
	}
	inits.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	c.awaitLeader(3, hosts...)
	job := c.startJob("job", v.image, programs)
	awaitLog(t, job, "job started")
	rival := c.startJob("rival", v.image, programs)

	if _, err := c.init("n3"); err != nil {
		t.Fatal(err)
	}
	docker(t, "exec", c.container("n3"), "/holdfast", "query", "job") // fails if the key is free

	c.loseVolumes()
	c.wantNoCluster()
	if log := containerLog(job) + containerLog(rival); strings.Count(log, "job started") != 1 || strings.Contains(log, "job stopped") {
		t.Fatalf("want only the first job to run:\n%s", log)
	}

	// An operator who has stopped the jobs can start over.
	docker(t, "kill", job)
	if _, err := c.init("n2"); err != nil {
		t.Fatal(err)
	}
	awaitLog(t, rival, "job started")
}

// The test container of docs/testing.md serves with no further command, and only because of its join-only.
func TestContainerForTestsNeedsNoInit(t *testing.T) {
	t.Parallel()
	var recipe struct {
		Services map[string]struct{ Environment map[string]string }
	}
	if err := yaml.Unmarshal([]byte(example(t, "../docs/testing.md", "## In a container", "yaml")), &recipe); err != nil {
		t.Fatal(err)
	}
	image := needImage(t)
	start := func(overrides ...string) (container string) {
		var env []string
		for name, value := range recipe.Services["holdfast"].Environment {
			env = append(env, name+"="+value)
		}
		prefix := newNetwork(t)
		run := []string{"run", "-d", "--name", prefix + "node", "--network", prefix + "net", "--network-alias", "holdfast"}
		return docker(t, slices.Concat(run, envOptions(append(env, overrides...)), []string{image})...)
	}

	node := start()
	eventually(t, func() error {
		_, err := tryDocker("exec", node, "/holdfast", "ping", "--endpoints", "holdfast:7420")
		return err
	})
	awaitLog(t, start("HOLDFAST_JOIN_ONLY="), "holdfast init")
}
