//go:build integration && nightly

package tests

import (
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// restart replaces a node pod with one from the current template.
func (c *helmCluster) restart(i int) {
	c.t.Helper()
	docker(c.t, "stop", c.prefix+c.pod(i))
	docker(c.t, "rm", c.prefix+c.pod(i))
	c.start(i)
}

// runOnce runs a pod that is not restarted.
func (c *helmCluster) runOnce(pod corev1.PodSpec) (string, error) {
	out, err := exec.Command("docker", c.taskArgs(pod)...).CombinedOutput()
	return string(out), err
}

// The README's steps take a cluster from one node to three and back while a lock is held. Its commands
// make the certificates.
func TestChartScales(t *testing.T) {
	t.Parallel()
	release := func(values string) helmRelease {
		return helmRelease{name: "locks", namespace: "locks", values: values + "\ntls: {secretName: nodes-tls}\nbackup: {enabled: true}" + fastValues}
	}
	c := newHelmCluster(t, release("replicas: 1"))
	dir := t.TempDir()
	script := regexp.MustCompile("(?s)\nn=locks-holdfast .*?\nholdfast certs [^\n]*").FindString(read(t, installPage))
	cmd := exec.Command("sh", "-ec", strings.Replace(script, "holdfast certs certs", program(t)+" certs "+dir, 1))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	file := func(name string) []byte { return []byte(read(t, filepath.Join(dir, name))) }
	c.secrets["nodes-tls"] = map[string][]byte{"ca.crt": file("ca.pem"), "tls.crt": file("node.pem"), "tls.key": file("node-key.pem")}

	c.start(0)
	c.awaitReady(1)
	c.exec("acquire", "held", "--lease", "1h")
	c.out = release("replicas: 1\nprepareToGrow: true").render(t)
	c.restart(0)
	c.awaitReady(1)
	c.out = release("replicas: 3").render(t)
	c.start(1, 2)
	c.fleet.awaitLeader(3, c.pod(0), c.pod(1), c.pod(2))
	c.helmTest()
	c.runTask("CronJob")
	t.Log(c.runTask("leader"), c.runTask("voters"), c.runTask("check"))

	// Commands in a follower's pod need no credentials, although the leader's admin port refuses other pods.
	c.exec("leader", "transfer", c.pod(1))
	c.exec("acquire", "broken", "--lease", "1h")
	for _, args := range [][]string{{"locks"}, {"top"}, {"snapshot", "save", "-"}, {"break", "broken", "--now"}} {
		c.exec(args...)
	}

	for _, i := range []int{2, 1} {
		c.exec("member", "remove", c.pod(i))
		eventually(t, func() error { // the chart's check before it stops a pod relies on this
			if c.probe(i) == nil {
				return errors.New("a removed member is still ready")
			}
			return nil
		})
		docker(t, "rm", "-f", c.prefix+c.pod(i))
	}
	c.out = release("replicas: 1").render(t)
	c.restart(0)
	c.awaitReady(1)
	c.exec("query", "held") // fails if the key is free
}
