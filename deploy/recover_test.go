package deploy

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-lock/holdfast/client"
)

// TestStatefulSetRecovers follows docs/kubernetes.md after two of three volumes are lost. The pod in
// kubernetes/recover.yaml creates a new data directory from the third, and all nodes start at once.
// They must form one cluster in which the lock is still held.
func TestStatefulSetRecovers(t *testing.T) {
	t.Parallel()
	pod := decode(t, []byte(read(t, "kubernetes/recover.yaml"))).(*corev1.Pod)
	set := render(t, "kubernetes/plain").set
	c, nodes := pod.Spec.Containers[0], set.Spec.Template.Spec.Containers[0]
	claim := pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName
	if want := set.Spec.VolumeClaimTemplates[0].Name + "-" + set.Name + "-0"; claim != want || pod.Namespace != set.Namespace || c.VolumeMounts[0].MountPath != nodes.VolumeMounts[0].MountPath {
		t.Errorf("the pod mounts volume %s in namespace %s, want a node's volume such as %s", claim, pod.Namespace, want)
	}

	s := newPodSet(t, set)
	s.env = relaxedTimeouts
	s.scale(3)
	ctx := context.Background()
	cl, err := client.Open(ctx, s.endpoints(), client.WithDialer(s.dial))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	lock, err := cl.Acquire(ctx, "held", client.WithLease(4*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	const survivor = 2
	eventually(t, func() error { // a quorum has the grant, but it need not include the survivor
		if s.status(survivor).AppliedIndex < s.awaitLeader(s.size, s.hosts()...).AppliedIndex {
			return errors.New("the survivor is behind the leader")
		}
		return nil
	})
	for i := range s.size {
		s.remove(i)
	}
	for i := range survivor {
		docker(t, "volume", "rm", s.volume(i))
	}
	docker(t, append([]string{"run", "--rm", "--volume", s.volume(survivor) + ":" + c.VolumeMounts[0].MountPath, s.image}, c.Args...)...)

	data := "HOLDFAST_DATA_DIR=" + c.Args[len(c.Args)-1]
	if runbook := read(t, "../docs/kubernetes.md"); !strings.Contains(runbook, "`"+c.Args[len(c.Args)-1]+"`") {
		t.Errorf("docs/kubernetes.md does not name the new directory, %s", data)
	}
	s.env = append([]string{data, "HOLDFAST_FOUNDERS=0"}, relaxedTimeouts...)
	for i := range s.size {
		s.create(i)
	}
	s.awaitHealthy()
	renewLock(t, lock, "after recovery")
}

// The documented recovery script for hosts without containers stops if "holdfast recover" fails: it
// moves nothing and does not start a node with an empty data directory.
func TestRecoveryScriptStopsOnFailure(t *testing.T) {
	t.Parallel()
	_, block, _ := strings.Cut(read(t, "../docs/recovery.md"), "systemctl stop holdfast")
	block, _, _ = strings.Cut("systemctl stop holdfast"+block, "```")
	root := t.TempDir()
	data := filepath.Join(root, "lib", "holdfast")
	for _, dir := range []string{data, data + ".new"} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	// The stubs are shell functions, not scripts. A newly written script cannot be executed while
	// another test's child process still has it open (ETXTBSY), and the shell would fall back to the
	// real systemctl.
	stubs := "systemctl() { echo $@ >> " + root + "/did; }; chown() { :; }; holdfast() { return 70; }\n"
	cmd := exec.Command("sh", "-c", stubs+strings.ReplaceAll(block, "/var/lib", filepath.Dir(data)))
	out, _ := cmd.CombinedOutput()
	did, err := os.ReadFile(filepath.Join(root, "did"))
	if _, gone := os.Stat(data); err != nil || gone != nil || string(did) != "stop holdfast\n" {
		t.Errorf("%v, %v; systemctl calls: %q; output: %s", err, gone, did, out)
	}
}
