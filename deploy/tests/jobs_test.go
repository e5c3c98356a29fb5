//go:build integration

package tests

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// TestJobsOutlastLateAdmission starts the backup job and the other commands that a job may run while their
// packets to the node are lost, as before a network plugin has admitted a new pod.
func TestJobsOutlastLateAdmission(t *testing.T) {
	t.Parallel()
	var job corev1.PodSpec
	var settings *corev1.ConfigMap
	for _, obj := range objects(t, "kubernetes/backup") {
		switch obj := obj.(type) {
		case *batchv1.CronJob:
			job = obj.Spec.JobTemplate.Spec.Template.Spec
		case *corev1.ConfigMap:
			settings = obj
		}
	}
	if job.RestartPolicy != corev1.RestartPolicyOnFailure {
		t.Errorf("restartPolicy %s gives each retry a new address", job.RestartPolicy)
	}
	s := newPodSet(t, render(t, "kubernetes/single").set)
	for _, v := range s.set.Spec.Template.Spec.Containers[0].Env {
		if v.ValueFrom != nil && v.ValueFrom.ConfigMapKeyRef != nil && v.ValueFrom.ConfigMapKeyRef.Name == settings.Name {
			s.env = append(s.env, v.Name+"="+settings.Data[v.ValueFrom.ConfigMapKeyRef.Key])
		}
	}
	ip, network, node := s.fixAddresses()(), s.prefix+"net", s.prefix+s.pod(0)
	s.options = func(int) []string { return []string{"--ip", ip} }
	s.scale(1)
	docker(t, "network", "disconnect", network, node)

	c := job.Containers[0]
	var jobs sync.WaitGroup
	for i, args := range [][]string{
		c.Args, {"snapshot", "save", "-", "--timeout", "3m"}, {"member", "list", "--timeout", "3m"}, {"locks", "--timeout", "3m"},
		{"top", "--timeout", "3m"}, {"status", "--wait", "3m"}, {"member", "promote", s.pod(0), "--timeout", "3m"},
	} {
		name := fmt.Sprint(s.prefix, "job-", i)
		docker(t, slices.Concat([]string{
			"run", "-d", "--name", name, "--network", network, "--dns", "127.0.0.1", "--no-healthcheck", "--read-only",
			"--add-host", s.pod(0) + "." + s.set.Spec.ServiceName + ":" + ip, "--tmpfs", c.VolumeMounts[0].MountPath + ":mode=1777",
			"--env", c.Env[0].Name + "=" + c.Env[0].Value, s.image,
		}, args)...)
		defer docker(t, "rm", "-f", "-v", name)
		want := "0"
		if args[1] == "promote" {
			want = "77" // reaches the node, which accepts changes only from its own pod
		}
		jobs.Go(func() {
			if code, _ := exec.Command("docker", "wait", name).Output(); strings.TrimSpace(string(code)) != want {
				out, _ := exec.Command("docker", "logs", name).CombinedOutput()
				t.Errorf("%v: exit code %s, want %s: %q", args, code, want, out)
			}
		})
	}
	time.Sleep(3 * time.Second) // the outage: longer than one attempt
	docker(t, "network", "connect", "--ip", ip, network, node)
	jobs.Wait()

	page, err := fetch("http://" + ip + ":7422/metrics")
	if err != nil || !strings.Contains(page, "\nholdfast_backup_max_age_seconds 10800\n") || !strings.Contains(page, "\nholdfast_backup_saved_timestamp_seconds 1.") {
		t.Errorf("the node does not expect backups, or was not told of one: %v\n%s", err, page)
	}
}

// The fetch pod's command is process 1, which receives only the signals that it handles.
func TestFetchPodStopsOnSIGTERM(t *testing.T) {
	t.Parallel()
	c := decode(t, []byte(read(t, "kubernetes/backup/fetch.yaml"))).(*corev1.Pod).Spec.Containers[0]
	args := slices.Concat(c.Command, c.Args)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID}
	if err := cmd.Start(); err != nil {
		untested(t, "cannot create a PID namespace: "+err.Error())
	}
	defer cmd.Process.Kill()
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	eventually(t, func() error {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-exited:
			return nil
		default:
			return fmt.Errorf("%v ignores SIGTERM", args)
		}
	})
}

// A kubelet under memory pressure evicts pods that exceed their request first, and then by priority.
func TestNodesAreEvictedLast(t *testing.T) {
	t.Parallel()
	for _, dir := range kustomizations {
		m := render(t, dir)
		pod := m.set.Spec.Template.Spec
		if r := pod.Containers[0].Resources; r.Requests.Memory().Cmp(*r.Limits.Memory()) != 0 {
			t.Errorf("%s: a node may use %v, but requests %v", dir, r.Limits.Memory(), r.Requests.Memory())
		}
		if c := m.priority; c == nil || c.Name != pod.PriorityClassName || c.Value <= 0 || c.GlobalDefault || c.Namespace != "" {
			t.Errorf("%s: the pods name priority class %q, and the overlay creates %+v", dir, pod.PriorityClassName, c)
		}
	}
}
