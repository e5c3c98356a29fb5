package tests

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const emptyVolumesHeading = "## Empty volumes"

// importedEnv returns the variables that the kubelet would give a node from those ConfigMaps that exist.
func importedEnv(t testing.TB, out chartOutput) (env []string) {
	t.Helper()
	for _, source := range out.set(t).Spec.Template.Spec.Containers[0].EnvFrom {
		if optional := source.ConfigMapRef.Optional; optional == nil || !*optional {
			t.Fatalf("no pod starts without the ConfigMap %s", source.ConfigMapRef.Name)
		}
		for _, m := range allOf[*corev1.ConfigMap](out.objects) {
			for key, value := range m.Data {
				if m.Name == source.ConfigMapRef.Name {
					env = append(env, source.Prefix+key+"="+value)
				}
			}
		}
	}
	return env
}

// wantJoinOnly checks the setting with which a node would start now.
func (s *apiServer) wantJoinOnly(want bool, when string) {
	s.t.Helper()
	live := s.live()
	env := envMap(append(importedEnv(s.t, live), podEnv(s.t, live.set(s.t), "locks-holdfast-0")...))
	if got := env["HOLDFAST_JOIN_ONLY"] == "true"; got != want {
		s.t.Errorf("%s, a node has join-only: %v", when, got)
	}
}

func (s *apiServer) storeClaims(ordinals ...int) {
	for _, i := range ordinals {
		s.store(&corev1.PersistentVolumeClaim{TypeMeta: claimType, ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("data-locks-holdfast-", i)}})
	}
}

// withoutLeader runs the hooks of a cluster that is down.
func withoutLeader(pod corev1.PodSpec) (string, error) {
	if pod.Containers[0].Args[0] == "status" {
		return "no leader", errors.New("exit status 69")
	}
	return "", nil
}

func TestInstallRecordsFormedCluster(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	waits := 0
	s.run = func(pod corev1.PodSpec) (string, error) {
		if pod.Containers[0].Args[0] == "status" {
			waits++
			s.wantJoinOnly(false, "before there is a leader")
		}
		return "", nil
	}
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.wantJoinOnly(true, "after the install")

	pods := s.live().set(t).Spec.Template
	s.mustHelm(s.upgrade(chartDir, "")...)
	if !reflect.DeepEqual(pods, s.live().set(t).Spec.Template) {
		t.Error("the record makes the next upgrade restart the pods")
	}
	s.mustHelm("rollback", "locks", "1")
	s.wantJoinOnly(true, "after a rollback")
	if waits != 1 {
		t.Errorf("Helm has waited for a leader %d times, want only at the install", waits)
	}

	s.mustHelm(s.upgrade(chartDir, "settings: {join-only: false}")...)
	s.wantJoinOnly(false, "with settings.join-only=false")
	s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
	s.wantJoinOnly(true, "without that override")

	s.failRollout(chartDir, "settings: {join-only: true}")
	s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
	s.wantJoinOnly(true, "after the setting of a failed upgrade was dropped")
}

// However a release came to lack the record, an upgrade adds it if a pod is ready, and waits for nothing.
func TestUpgradeRecordsFormedCluster(t *testing.T) {
	t.Parallel()
	const reminder = "could not record"
	for name, install := range map[string]func(*apiServer){
		"release 0.17":     func(s *apiServer) { s.mustHelm(s.upgrade(releasedChart(t, release17), "")...) },
		"no hooks":         func(s *apiServer) { s.mustHelm(s.upgrade(chartDir, "", "--no-hooks")...) },
		"a failed install": func(s *apiServer) { s.helmFails("post-install", s.upgrade(chartDir, "")...) },
	} {
		s := newAPIServer(t)
		s.run = withoutLeader
		install(s)
		s.store(nodePods(s.live().set(t), 0)...)
		before := s.mustHelm(s.upgrade(chartDir, "")...)
		s.wantJoinOnly(false, name+", and no ready pod")

		s.store(nodePods(s.live().set(t), 1)...)
		after := s.mustHelm(s.upgrade(chartDir, "")...)
		s.wantJoinOnly(true, name+", and a ready pod")
		if !strings.Contains(before, reminder) || strings.Contains(after, reminder) {
			t.Errorf("%s: want %q in the first notes only:\n%s%s", name, reminder, before, after)
		}
	}
}

// The record is stored data, which every later chart must obey, also while no pod is ready.
func TestReleasedRecordIsObeyed(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(releasedChart(t, release18), "")...)
	s.run = withoutLeader
	s.store(nodePods(s.live().set(t), 0)...)
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.wantJoinOnly(true, "after the upgrade")
}

func TestReinstallKeepsRecord(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		claims  []int
		values  string
		refused bool
	}{
		{nil, "", true},
		{nil, "settings: {join-only: true}", false},
		{nil, "extraEnv: [{name: HOLDFAST_JOIN_ONLY, value: 'true'}]", false},
		{[]int{0, 1, 2}, "", false},
		{[]int{1, 2}, "", false},
		{[]int{4}, "replicas: 5", false},
	} {
		s := newAPIServer(t)
		s.mustHelm(s.upgrade(chartDir, "")...)
		s.storeClaims(c.claims...)
		s.mustHelm("uninstall", "locks")

		s.run = withoutLeader // a recovery may have to follow
		if c.refused {
			s.helmFails("kubectl -n locks delete configmap locks-holdfast-formed", s.upgrade(chartDir, c.values)...)
			continue
		}
		s.mustHelm(s.upgrade(chartDir, c.values)...)
		s.wantJoinOnly(true, fmt.Sprintf("after a reinstall with %+v", c))
	}
}

// After a deleted namespace, the manual installs with join-only, and the cluster has no leader until its recovery.
func TestInstallForRecoveryDoesNotWait(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.run = withoutLeader
	s.mustHelm(s.upgrade(chartDir, "settings: {join-only: true}")...)

	// If the setting was a mistake, its removal lets the cluster form.
	s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
	s.wantJoinOnly(false, "before any pod was ready")
}

func TestResetOnPurpose(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.storeClaims(0, 1, 2)
	if out, err := s.script(example(t, chartDir+"/README.md", emptyVolumesHeading, "sh")); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if claims := allOf[*corev1.PersistentVolumeClaim](s.live().objects); len(claims) > 0 {
		t.Errorf("these claims remain: %v", claims)
	}
	s.mustHelm(s.upgrade(chartDir, "", "--no-hooks")...)
	s.wantJoinOnly(false, "after the reset")
}

// Only Argo CD, which passes the kinds that Kubernetes serves, gets the record from "helm template".
func TestHelmTemplateRecordsOnlyForArgoCD(t *testing.T) {
	t.Parallel()
	argo := []string{"--kube-version", "1.32", "--api-versions", "apps/v1", "--api-versions", "apps/v1/StatefulSet", "--include-crds"}
	s := newAPIServer(t)
	for _, c := range []struct {
		flags []string
		want  bool
	}{
		{nil, false},
		{[]string{"--is-upgrade"}, false},
		{[]string{"--api-versions", "monitoring.coreos.com/v1"}, false},
		{argo, true},
		{append(argo, "--no-hooks"), false},
		{append(argo, "--set", "settings.join-only=true"), false},
	} {
		out := s.mustHelm(slices.Concat([]string{"template", "locks", chartDir, "--values", s.file(insecureValues)}, c.flags)...)
		recorded := strings.Contains(out, "\nkind: ConfigMap\n")
		if recorded != c.want || strings.Contains(out, "argocd.argoproj.io/hook: PostSync") != c.want || strings.Contains(out, "await-leader") {
			t.Errorf("%v: want the record as a PostSync hook: %v, and no Job that waits:\n%s", c.flags, c.want, out)
		}
	}
}
