package deploy

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-lock/holdfast/client"
)

// Two of three volumes are lost. The pod of kubernetes/recover.yaml makes a new directory from the
// third, and then all nodes start at once, as docs/kubernetes.md says: they are one cluster, which
// knows the lock that was held.
func TestStatefulSetRecovers(t *testing.T) {
	t.Parallel()
	pod := decode(t, []byte(read(t, "kubernetes/recover.yaml"))).(*corev1.Pod)
	set := render(t, "kubernetes/plain").set
	c, nodes := pod.Spec.Containers[0], set.Spec.Template.Spec.Containers[0]
	claim := pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName
	if want := set.Spec.VolumeClaimTemplates[0].Name + "-" + set.Name + "-0"; claim != want || pod.Namespace != set.Namespace || c.VolumeMounts[0].MountPath != nodes.VolumeMounts[0].MountPath {
		t.Errorf("the pod has the volume %s in %s, not a node's, as %s", claim, pod.Namespace, want)
	}

	s := newPodSet(t, set)
	s.env = steady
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
	s.whole() // the last node, too, has heard of it
	for i := range s.size {
		s.remove(i)
	}
	const left = 2
	for i := range left {
		docker(t, "volume", "rm", s.volume(i))
	}
	docker(t, append([]string{"run", "--rm", "--volume", s.volume(left) + ":" + c.VolumeMounts[0].MountPath, s.image}, c.Args...)...)

	data := "HOLDFAST_DATA_DIR=" + c.Args[len(c.Args)-1]
	if runbook := read(t, "../docs/kubernetes.md"); !strings.Contains(runbook, "`"+c.Args[len(c.Args)-1]+"`") {
		t.Errorf("docs/kubernetes.md does not name the new directory, %s", data)
	}
	s.env = append([]string{data, "HOLDFAST_FOUNDERS=0"}, steady...)
	for i := range s.size {
		s.create(i)
	}
	s.whole()
	if err := lock.Keep(ctx); err != nil {
		t.Errorf("the lock that was held: %v", err)
	}
}

// The steps for machines without containers end where "holdfast recover" refuses: nothing is
// moved, and no node is started with an empty directory.
func TestRecoveryEndsAtARefusal(t *testing.T) {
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
	// Functions, not scripts: a file that was just written cannot be run while another test's child has it
	// open still, and the shell would go on to the machine's own systemctl.
	standIns := "systemctl() { echo $@ >> " + root + "/did; }; chown() { :; }; holdfast() { return 70; }\n"
	cmd := exec.Command("sh", "-c", standIns+strings.ReplaceAll(block, "/var/lib", filepath.Dir(data)))
	out, _ := cmd.CombinedOutput()
	did, err := os.ReadFile(filepath.Join(root, "did"))
	if _, gone := os.Stat(data); err != nil || gone != nil || string(did) != "stop holdfast\n" {
		t.Errorf("%v, %v; systemctl was told %q, and this was printed: %s", err, gone, did, out)
	}
}
