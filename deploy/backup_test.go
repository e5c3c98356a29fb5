package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// TestBackupJob checks that the backup job can reach the nodes and its volume, then runs the job's
// command with its environment against a local cluster.
func TestBackupJob(t *testing.T) {
	var job *batchv1.CronJob
	var policy *networkingv1.NetworkPolicy
	var claim *corev1.PersistentVolumeClaim
	for _, obj := range objects(t, "kubernetes/backup") {
		switch obj := obj.(type) {
		case *batchv1.CronJob:
			job = obj
		case *networkingv1.NetworkPolicy:
			policy = obj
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

	// Map the nodes' DNS names to a local dev cluster.
	c := pod.Spec.Containers[0]
	env := append(os.Environ(), imageEnv(t)...)
	for _, v := range c.Env {
		value := regexp.MustCompile(`holdfast-(\d)\.`+cluster.set.Spec.ServiceName+`:7422`).ReplaceAllString(v.Value, "127.0.0.1:183${1}2")
		if v.Name == "HOLDFAST_ADMIN_ENDPOINTS" && value != "127.0.0.1:18302,127.0.0.1:18312,127.0.0.1:18322,127.0.0.1:18332,127.0.0.1:18342" {
			t.Fatalf("%s does not list the five nodes: %s", v.Name, v.Value)
		}
		env = append(env, v.Name+"="+value)
	}
	dir := t.TempDir()
	dev := exec.Command(program(t), "dev", "--base-port", "18300", "--data-dir", filepath.Join(dir, "data"))
	if err := dev.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = dev.Process.Signal(os.Interrupt)
		_ = dev.Wait()
	}()
	args := strings.Split(strings.ReplaceAll(strings.Join(c.Args, "\n"), c.VolumeMounts[0].MountPath, dir), "\n")
	eventually(t, func() error {
		cmd := exec.Command(program(t), args...)
		cmd.Env = env
		return cmd.Run()
	})
	files, err := filepath.Glob(filepath.Join(dir, "dev-*.tar"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files %v, %v", files, err)
	}
	if out, err := exec.Command(program(t), "snapshot", "inspect", files[0]).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
