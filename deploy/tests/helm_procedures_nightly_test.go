//go:build integration && nightly

package tests

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// The procedures of docs/kubernetes.md work with TLS on every port and an access file, and keep a lock held.
func TestProceduresOnASecuredRelease(t *testing.T) {
	t.Parallel()
	release := func(values ...string) helmRelease {
		return helmRelease{name: "locks", namespace: "locks", values: mergeValues(t, append(values, secureValues+fastValues)...)}
	}
	c := newHelmCluster(t, release())
	c.issueCertificates()
	awaitVoters := func(n int) {
		t.Helper()
		c.awaitReady(n)
		c.exec("status", "--wait", "1m", "--expect-voters", fmt.Sprint(n))
	}
	// Progress and warnings depend on timing, so only the standard output is compared with the manual.
	inPod := func(args ...string) []string {
		return append([]string{"exec", c.prefix + c.pod(0), "/holdfast"}, args...)
	}
	lose := func(ordinals ...int) {
		for _, i := range ordinals {
			docker(t, "rm", "-f", c.prefix+c.pod(i))
			docker(t, "volume", "rm", c.prefix+c.pod(i))
		}
	}
	c.start(0, 1, 2)
	awaitVoters(3)
	c.exec("acquire", "helm-test/held", "--lease", "1h")
	checkSample(t, kubernetesPage, "## Check the cluster", docker(t, inPod("status")...))
	c.exec("top")
	backup, err := exec.Command("docker", "exec", c.prefix+c.pod(0), "/holdfast", "snapshot", "save", "-").Output()
	if err != nil {
		t.Fatalf("snapshot save: %v", err)
	}

	t.Log("scale to five and back")
	c.out = release("replicas: 5").render(t)
	c.start(3, 4)
	awaitVoters(5)
	c.exec("member", "remove", c.pod(3))
	var added string
	eventually(t, func() (err error) { // until the removed node has asked to join
		added, err = tryDocker(inPod("member", "add", c.pod(3))...)
		return err
	})
	checkSample(t, kubernetesPage, "## Scale", added)
	awaitVoters(5)
	for _, i := range []int{4, 3} {
		checkSample(t, kubernetesPage, "## Scale", docker(t, inPod("member", "remove", c.pod(i))...))
		lose(i)
	}

	t.Log("replace a lost node, and restart the others in turn")
	c.out = release().render(t)
	lose(2)
	c.start(2)
	for _, i := range []int{1, 0} {
		awaitVoters(3)
		c.restart(i)
	}
	awaitVoters(3)

	t.Log("recover from one survivor")
	lose(1, 2)
	docker(t, "rm", "-f", c.prefix+c.pod(0))
	recovery := decode(t, []byte(read(t, "kubernetes/recover.yaml"))).(*corev1.Pod).Spec.Containers[0]
	docker(t, append([]string{"run", "--rm", "--volume", c.prefix + c.pod(0) + ":" + recovery.VolumeMounts[0].MountPath, c.image}, recovery.Args...)...)
	c.out = release(recoveryValues(t, survivorHeading)).render(t)
	c.start(0, 1, 2)
	awaitVoters(3)
	held := c.exec("query", "helm-test/held") // fails if the key is free

	t.Log("restore a backup")
	c.exec("release", "helm-test/held", regexp.MustCompile(`\d{12,}`).FindString(held))
	restore := exec.Command("docker", "exec", "-i", c.prefix+c.pod(0), "/holdfast", "snapshot", "restore", "-")
	restore.Stdin = bytes.NewReader(backup)
	out, err := restore.CombinedOutput()
	if err != nil {
		t.Fatalf("snapshot restore: %v: %s", err, out)
	}
	c.exec("query", "helm-test/held")
}
