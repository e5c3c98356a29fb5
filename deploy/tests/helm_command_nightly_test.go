//go:build integration && nightly

package tests

import (
	"errors"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// Real nodes go through an upgrade from the released chart, mistakes that the hooks refuse, and a scale-down that
// bypasses them. A lock stays held throughout.
func TestHelmProtectsQuorum(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	c := newHelmCluster(t, helmRelease{name: "locks", namespace: "locks"})
	s.run = c.runOnce
	upgrade := func(values string, flags ...string) []string { return s.upgrade(chartDir, values+fastValues, flags...) }
	s.mustHelm(s.upgrade(releasedChart(t, release02), "replicas: 5"+fastValues, "--skip-schema-validation", "--set", "settings.insecure=true")...)
	c.out = s.live()
	c.start(0, 1, 2, 3, 4)
	c.exec("init", "--timeout", waitTimeout.String()) // that chart has no permission for this image
	c.fleet.awaitLeader(5, c.pod(0), c.pod(1), c.pod(2), c.pod(3), c.pod(4))
	c.exec("acquire", "held", "--lease", "1h")
	s.mustHelm(upgrade("replicas: 5")...)
	c.out = s.live()
	c.restart(2)
	c.awaitReady(5)
	s.helmFails("--election-timeout", s.upgrade(chartDir, "{replicas: 5, settings: {election-timeout: 100ms}}")...)

	docker(t, "rm", "-f", c.prefix+c.pod(3), c.prefix+c.pod(4))
	c.fleet.awaitLeader(5, c.pod(0), c.pod(1), c.pod(2))
	s.helmFails("without locks-holdfast-4 and locks-holdfast-3", upgrade("replicas: 3")...)
	if set := s.live().set(t); !reflect.DeepEqual(set, c.out.set(t)) {
		t.Errorf("a refused upgrade has changed the StatefulSet: %v", set)
	}

	s.mustHelm(upgrade("replicas: 3", "--no-hooks")...)
	s.run = func(pod corev1.PodSpec) (string, error) {
		if args := pod.Containers[0].Args; args[0] == "status" {
			args[slices.Index(args, "--wait")+1] = "0s" // the state will not change
		}
		return c.runOnce(pod)
	}
	s.helmFails("the number of voters is 5 instead of 3", "test", "locks", "--logs")
	s.run = c.runOnce

	// A rollout's first pod keeps serving until the cluster can do without it.
	last := c.prefix + c.pod(2)
	docker(t, "kill", "--signal", "TERM", last)
	eventually(t, func() error {
		if out, _ := exec.Command("docker", "logs", last).CombinedOutput(); !strings.Contains(string(out), "the quorum needs this node") {
			return fmt.Errorf("%s does not wait: %s", c.pod(2), out)
		}
		if c.fleet.awaitLeader(5, c.pod(0), c.pod(1), c.pod(2)).Node == c.pod(2) {
			return errors.New("the node that waits is still the leader")
		}
		return nil
	})
	c.exec("member", "remove", c.pod(4))
	c.exec("member", "remove", c.pod(3))
	if code := docker(t, "wait", last); strings.TrimSpace(code) != "0" {
		t.Errorf("%s has exited with %s", c.pod(2), code)
	}
	c.exec("query", "held") // fails if the key is free
	docker(t, "start", last)
	t.Log(s.mustHelm("test", "locks", "--logs"))
}
