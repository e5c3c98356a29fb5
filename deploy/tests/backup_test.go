//go:build integration

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestBackupJob checks that the backup job can reach the nodes and its volume, then runs the job's
// command with its environment against a local cluster.
func TestBackupJob(t *testing.T) {
	t.Parallel()
	var job *batchv1.CronJob
	var policy, egress *networkingv1.NetworkPolicy
	var claim *corev1.PersistentVolumeClaim
	for _, obj := range objects(t, "kubernetes/backup") {
		switch obj := obj.(type) {
		case *batchv1.CronJob:
			job = obj
		case *networkingv1.NetworkPolicy:
			if len(obj.Spec.Egress) > 0 {
				egress = obj
			} else {
				policy = obj
			}
		case *corev1.PersistentVolumeClaim:
			claim = obj
		}
	}
	cluster := render(t, "kubernetes/plain")
	pod := job.Spec.JobTemplate.Spec.Template
	own, nodes := labels.Set(pod.Labels), labels.Set(cluster.set.Spec.Template.Labels)
	matches := func(s *metav1.LabelSelector, l labels.Set) bool {
		sel, err := metav1.LabelSelectorAsSelector(s)
		return err == nil && !sel.Empty() && sel.Matches(l)
	}
	rule := policy.Spec.Ingress[0]
	if !matches(&policy.Spec.PodSelector, nodes) || !matches(rule.From[0].PodSelector, own) || rule.Ports[0].Port.StrVal != "admin" {
		t.Error("the network policy does not let the job reach the nodes")
	}
	if !matches(&egress.Spec.PodSelector, own) || !reflect.DeepEqual(egress.Spec.Egress, cluster.policy.Spec.Egress) {
		t.Error("where egress is denied by default, the job cannot reach DNS and the nodes")
	}
	for _, s := range cluster.services {
		if labels.SelectorFromSet(s.Spec.Selector).Matches(own) {
			t.Errorf("service %s would send clients to the job", s.Name)
		}
	}
	if job.Namespace != cluster.set.Namespace || pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName != claim.Name {
		t.Error("the job is not in the nodes' namespace, or does not mount the backup volume")
	}

	// The fetch pod must mount the backup volume as the user that owns the files.
	fetch := decode(t, []byte(read(t, "kubernetes/backup/fetch.yaml"))).(*corev1.Pod)
	if got, want := fetch.Spec.Volumes[0].PersistentVolumeClaim.ClaimName, claim.Name; fetch.Namespace != job.Namespace || got != want || *fetch.Spec.SecurityContext.RunAsUser != *pod.Spec.SecurityContext.RunAsUser {
		t.Errorf("fetch.yaml mounts volume %s, want %s, with the job's namespace and user", got, want)
	}

	// Map the five nodes' DNS names to a local cluster of three.
	local, absent := clustertest.Start(t, 3).Nodes, testport.Reserve(t, 2)
	admins := []string{local[0].Admin, local[1].Admin, local[2].Admin, testport.Addr(absent), testport.Addr(absent + 1)}
	var names []string
	for i, addr := range admins {
		names = append(names, fmt.Sprintf("holdfast-%d.%s:7422", i, cluster.set.Spec.ServiceName), addr)
	}
	c := pod.Spec.Containers[0]
	env := append(os.Environ(), imageEnv(t)...)
	for _, v := range c.Env {
		value := strings.NewReplacer(names...).Replace(v.Value)
		if v.Name == "HOLDFAST_ADMIN_ENDPOINTS" && value != strings.Join(admins, ",") {
			t.Fatalf("%s does not list the five nodes: %s", v.Name, v.Value)
		}
		env = append(env, v.Name+"="+value)
	}
	dir := t.TempDir()
	args := strings.Split(strings.ReplaceAll(strings.Join(c.Args, "\n"), c.VolumeMounts[0].MountPath, dir), "\n")
	cmd := exec.Command(program(t), args...)
	cmd.Env = env
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	files, err := filepath.Glob(filepath.Join(dir, "test-*.tar"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files %v, %v", files, err)
	}
	if out, err := exec.Command(program(t), "snapshot", "inspect", files[0]).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
