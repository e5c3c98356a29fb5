package tests

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// The procedures of docs/kubernetes.md work with TLS on every port and an access file, and keep a lock held.
func TestProceduresOnASecuredRelease(t *testing.T) {
	t.Parallel()
	release := func(values ...string) helmRelease {
		return helmRelease{name: "locks", namespace: "prod", values: mergeValues(t, append(values, secureValues+fastValues)...)}
	}
	c := newHelmCluster(t, release())
	certs := c.issueCertificates()
	awaitVoters := func(n int) {
		t.Helper()
		c.awaitReady(n)
		c.exec("status", "--wait", "1m", "--expect-voters", fmt.Sprint(n))
	}
	lose := func(ordinals ...int) {
		for _, i := range ordinals {
			docker(t, "rm", "-f", c.prefix+c.pod(i))
			docker(t, "volume", "rm", c.prefix+c.pod(i))
		}
	}
	// snapshot runs on the operator's machine. The pod's loopback stands in for a port-forward.
	snapshot := func(verb string) {
		t.Helper()
		pid := docker(t, "inspect", "-f", "{{.State.Pid}}", c.prefix+c.pod(0))
		cmd := exec.Command("nsenter", "-t", pid, "-n", program(t), "snapshot", verb, "backup.tar", "--admin-endpoints", "127.0.0.1:7422")
		cmd.Dir = certs
		cmd.Env = append(os.Environ(), "HOLDFAST_TLS_CA=ca.pem", "HOLDFAST_TLS_CERT=ops.pem", "HOLDFAST_TLS_KEY=ops-key.pem")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("snapshot %s: %v: %s", verb, err, out)
		}
	}
	c.start(0, 1, 2)
	awaitVoters(3)
	c.exec("acquire", "helm-test/held", "--lease", "1h")
	c.exec("top")
	snapshot("save")

	t.Log("scale to five and back")
	c.out = release("replicas: 5").render(t)
	c.start(3, 4)
	awaitVoters(5)
	for _, i := range []int{4, 3} {
		c.exec("member", "remove", c.pod(i))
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
	c.out = release(recoveryValues(t), "settings: {founders: 0, data-dir: "+recovery.Args[2]+"}").render(t)
	c.start(0, 1, 2)
	awaitVoters(3)
	c.fleet.checkLockPorts(syscall.ECONNREFUSED, c.pod(0))
	c.exec("leader", "transfer", c.pod(0))                        // only the leader's own pod can reach its client port
	c.exec("query", "helm-test/held", "--endpoints", "127.0.0.1") // fails if the key is free

	t.Log("restore a backup after the loss of every disk")
	lose(0, 1, 2)
	c.out = release().render(t)
	c.start(0, 1, 2)
	awaitVoters(3)
	snapshot("restore")
	c.exec("query", "helm-test/held")
}
