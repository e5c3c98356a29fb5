//go:build integration

package tests

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/kustomize/api/provider"
	"sigs.k8s.io/kustomize/api/resmap"
)

const startOverHeading = "### Start over"

// What nodes that are all empty do, by their value of join-only.
const (
	formsByItself = "false"
	awaitsInit    = ""
	neverForms    = "true"
)

// importedEnv returns the variables that the kubelet would give a node from those ConfigMaps that exist
// when the pods are created. Of two values, the last counts.
func importedEnv(t testing.TB, out chartOutput) (env []string) {
	t.Helper()
	for _, source := range out.set(t).Spec.Template.Spec.Containers[0].EnvFrom {
		if optional := source.ConfigMapRef.Optional; optional == nil || !*optional {
			t.Fatalf("no pod starts without the ConfigMap %s", source.ConfigMapRef.Name)
		}
		for _, m := range allOf[*corev1.ConfigMap](slices.Concat(out.objects, out.hooks)) {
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
func (s *apiServer) wantJoinOnly(want, when string) {
	s.t.Helper()
	live := s.live()
	env := envMap(append(importedEnv(s.t, live), podEnv(s.t, live.set(s.t), "locks-holdfast-0")...))
	if got := env["HOLDFAST_JOIN_ONLY"]; got != want {
		s.t.Errorf("%s, a node has join-only=%q, want %q", when, got, want)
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
			s.wantJoinOnly(formsByItself, "before there is a leader")
		}
		return "", nil
	}
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.wantJoinOnly(neverForms, "after the install")

	pods := s.live().set(t).Spec.Template
	s.mustHelm(s.upgrade(chartDir, "")...)
	if !reflect.DeepEqual(pods, s.live().set(t).Spec.Template) {
		t.Error("the record makes the next upgrade restart the pods")
	}
	s.mustHelm("rollback", "locks", "1")
	s.wantJoinOnly(neverForms, "after a rollback")
	if waits != 1 {
		t.Errorf("Helm has waited for a leader %d times, want only at the install", waits)
	}

	s.mustHelm(s.upgrade(chartDir, "settings: {join-only: false}")...)
	s.wantJoinOnly(formsByItself, "with settings.join-only=false")
	s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
	s.wantJoinOnly(neverForms, "without that override")

	s.failRollout(chartDir, "settings: {join-only: true}")
	s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
	s.wantJoinOnly(neverForms, "after the setting of a failed upgrade was dropped")
}

// parentChart returns a chart that has this one as its dependency if enableLocks is set.
func parentChart(t *testing.T) string {
	dir := t.TempDir()
	const chart = "{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [{name: holdfast, version: '*', condition: enableLocks}]}"
	shell(t, `mkdir "$0/charts"; cp -R "$1" "$0/charts"; echo "$2" >"$0/Chart.yaml"`, dir, chartDir, chart)
	return dir
}

// An upgrade that creates the StatefulSet does all that an install does.
func TestUpgradeThatCreatesCluster(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	parent := parentChart(t)
	upgrade := func(enabled bool) []string {
		return s.upgrade(parent, fmt.Sprintf("{enableLocks: %v, holdfast: {%s}}", enabled, insecureValues))
	}
	waits := 0
	s.run = func(pod corev1.PodSpec) (string, error) {
		if pod.Containers[0].Args[0] == "status" {
			waits++
			s.wantJoinOnly(formsByItself, "before there is a leader")
		}
		return "", nil
	}
	s.mustHelm(upgrade(false)...)
	s.mustHelm(upgrade(true)...)
	s.wantJoinOnly(neverForms, "after the upgrade")

	s.mustHelm(upgrade(false)...)
	s.helmFails("its claims are gone", upgrade(true)...)
	s.storeClaims(0, 1, 2)
	s.mustHelm(upgrade(true)...)
	s.wantJoinOnly(neverForms, "with the dependency added again")
	if waits != 1 {
		t.Errorf("Helm has waited for a leader %d times, want only for the new cluster", waits)
	}
}

// After a refused install, "helm upgrade --install" is an upgrade.
func TestUpgradeAfterRefusedInstall(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.run = refuseAll
	s.helmFails("unsafe change", s.upgrade(chartDir, "")...)
	if left := allOf[*corev1.ConfigMap](s.live().objects); len(left) > 0 {
		t.Errorf("the refused install has left %v", left)
	}

	s.run = nil
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.wantJoinOnly(neverForms, "after the second attempt")
}

// Without its Jobs, the chart cannot record a new cluster, so it does not let one form.
func TestInstallWithoutChecksAsksForInit(t *testing.T) {
	t.Parallel()
	const command = "exec locks-holdfast-0 -- /holdfast init"
	s := newAPIServer(t)
	s.run = refuseAll
	notes := s.mustHelm(s.upgrade(chartDir, "check: {enabled: false}")...)
	s.wantJoinOnly(awaitsInit, "after the install")
	if !strings.Contains(notes, command) {
		t.Errorf("the notes lack %q:\n%s", command, notes)
	}

	notes = s.mustHelm(s.upgrade(chartDir, "check: {enabled: false}")...) + helmRelease{}.render(t).notes
	if strings.Contains(notes, "/holdfast init") {
		t.Errorf("a repair or a default install suggests init:\n%s", notes)
	}
}

// Neither the chart nor a hook that has or has not run changes the pods' template.
func TestPermissionRestartsNoPod(t *testing.T) {
	t.Parallel()
	const values = "image: {tag: pinned}"
	released := releasedChart(t, release18)
	for name, install := range map[string]func(*apiServer) []string{
		"release 0.18": func(s *apiServer) []string { return s.upgrade(released, values) },
		"no hooks":     func(s *apiServer) []string { return s.upgrade(chartDir, values, "--no-hooks") },
	} {
		s := newAPIServer(t)
		first := install(s)
		s.mustHelm(first...)
		set := s.live().set(t)
		s.store(nodePods(set, 3)...)
		for _, args := range [][]string{s.upgrade(chartDir, values), {"rollback", "locks", "1"}, s.upgrade(chartDir, values), first} {
			s.mustHelm(args...)
			s.wantJoinOnly(neverForms, fmt.Sprint(name, ", after ", args))
			if !reflect.DeepEqual(set.Spec.Template, s.live().set(t).Spec.Template) {
				t.Errorf("%s: %v restarts the pods", name, args)
			}
		}
	}
}

// The record overrides a permission that the way back to 0.18 has left behind.
func TestRecordOutlastsDowngrade(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	for _, args := range [][]string{s.upgrade(chartDir, ""), s.upgrade(releasedChart(t, release18), ""), {"rollback", "locks", "1"}} {
		s.mustHelm(args...)
		s.wantJoinOnly(neverForms, fmt.Sprint("after ", args))
		s.run = withoutLeader
	}
}

// However a release came to lack the record, an upgrade adds it if a pod is ready, and waits for nothing.
func TestUpgradeRecordsFormedCluster(t *testing.T) {
	t.Parallel()
	const reminder = "could not record"
	for name, c := range map[string]struct {
		install  func(*apiServer)
		joinOnly string
	}{
		"release 0.17":     {func(s *apiServer) { s.mustHelm(s.upgrade(releasedChart(t, release17), "")...) }, awaitsInit},
		"no hooks":         {func(s *apiServer) { s.mustHelm(s.upgrade(chartDir, "", "--no-hooks")...) }, awaitsInit},
		"no checks":        {func(s *apiServer) { s.mustHelm(s.upgrade(chartDir, "check: {enabled: false}")...) }, awaitsInit},
		"a failed install": {func(s *apiServer) { s.helmFails("post-install", s.upgrade(chartDir, "")...) }, formsByItself},
	} {
		s := newAPIServer(t)
		s.run = withoutLeader
		c.install(s)
		s.store(nodePods(s.live().set(t), 0)...)
		before := s.mustHelm(s.upgrade(chartDir, "")...)
		s.wantJoinOnly(c.joinOnly, name+", and no ready pod")

		s.store(nodePods(s.live().set(t), 1)...)
		after := s.mustHelm(s.upgrade(chartDir, "")...)
		s.wantJoinOnly(neverForms, name+", and a ready pod")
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
	s.wantJoinOnly(neverForms, "after the upgrade")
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
			s.helmFails("its claims are gone", s.upgrade(chartDir, c.values)...)
			continue
		}
		s.mustHelm(s.upgrade(chartDir, c.values)...)
		s.wantJoinOnly(neverForms, fmt.Sprintf("after a reinstall with %+v", c))
	}
}

// The refusal's command deletes the record, which had overridden the first install's permission.
func TestRefusedReinstallSaysHowToStartOver(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.mustHelm("uninstall", "locks")

	refusal, _ := s.helm(s.upgrade(chartDir, "")...)
	command := regexp.MustCompile(`kubectl [^"]*`).FindString(refusal)
	if out, err := s.script(command); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}

	s.mustHelm(s.upgrade(chartDir, "check: {enabled: false}")...)
	s.wantJoinOnly(awaitsInit, "after an install that creates no record")
}

// The permission of an install whose wait has failed serves that release's late pods, and no later install.
func TestReinstallInheritsNoPermission(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]string{"this chart": chartDir, "the last release's": releasedChart(t, lastRelease(t))} {
		s := newAPIServer(t)
		s.run = withoutLeader
		for _, chart := range []string{first, chartDir, chartDir} {
			s.helmFails("post-install", s.upgrade(chart, "")...)
			s.wantJoinOnly(formsByItself, name+": after the failure")
			s.mustHelm(s.upgrade(chartDir, "")...)
			s.wantJoinOnly(formsByItself, name+": after a repairing upgrade")
			s.mustHelm("uninstall", "locks", "--no-hooks")

			for _, flag := range []string{"--no-hooks", "--set=check.enabled=false"} {
				s.mustHelm(s.upgrade(chartDir, "", flag)...)
				s.wantJoinOnly(awaitsInit, name+": after an install with "+flag)
				s.mustHelm("uninstall", "locks")
			}
		}
	}
}

// The permission under its second name is stored data too. Every later chart must go on importing it without a restart of
// the pods, and must let no later install inherit it.
func TestReleasedSecondPermissionIsKept(t *testing.T) {
	t.Parallel()
	const values = "image: {tag: pinned}"
	released := releasedChart(t, release20)
	s := newAPIServer(t)
	s.run = withoutLeader
	s.helmFails("post-install", s.upgrade(released, values)...)
	s.mustHelm("uninstall", "locks", "--no-hooks")
	s.helmFails("post-install", s.upgrade(released, values)...)

	sources := func() []corev1.EnvFromSource { return s.live().set(t).Spec.Template.Spec.Containers[0].EnvFrom }
	before := sources()
	if name := before[0].ConfigMapRef.Name; name != "locks-holdfast-bootstrap-2" {
		t.Fatalf("the released chart imports %s", name)
	}
	s.mustHelm(s.upgrade(chartDir, values)...)
	s.wantJoinOnly(formsByItself, "after the upgrade")
	if after := sources(); !reflect.DeepEqual(before, after) {
		t.Errorf("the upgrade restarts the pods, because their sources %v become %v", before, after)
	}

	s.mustHelm("uninstall", "locks", "--no-hooks")
	s.mustHelm(s.upgrade(chartDir, values, "--no-hooks")...)
	s.wantJoinOnly(awaitsInit, "after another install")
}

// Helm 4 passes the hooks to a post-renderer too, and Kustomize, which is Flux's, rejects two objects of one name.
func TestHooksHaveDistinctNames(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.run = withoutLeader
	for range 3 {
		s.helmFails("post-install", s.upgrade(chartDir, "")...)
		all := s.mustHelm("get", "hooks", "locks") + s.mustHelm("get", "manifest", "locks")
		factory := resmap.NewFactory(provider.NewDefaultDepProvider().GetResourceFactory())
		if _, err := factory.NewResMapFromBytes([]byte(all)); err != nil {
			t.Error(err)
		}
		s.mustHelm("uninstall", "locks")
	}
}

// After a deleted namespace, the manual installs with join-only, and the cluster has no leader until its recovery.
func TestInstallForRecoveryDoesNotWait(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.run = withoutLeader
	install := documented(t, "kubernetes-recovery.md", deletedNamespaceHeading, "```sh\n *(helm [^`]*)")[0]
	checkout := strings.NewReplacer("deploy/", "", "locks.yaml", s.file(insecureValues))
	if out, err := s.script(helmNames(t) + checkout.Replace(install)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.wantJoinOnly(neverForms, "after the manual's install")

	// If the setting was a mistake, its removal allows "holdfast init". The chart cannot tell that from a forgotten setting.
	s.mustHelm(s.upgrade(chartDir, "replicas: 3")...)
	s.wantJoinOnly(awaitsInit, "before any pod was ready")
}

func TestResetOnPurpose(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "")...)
	s.storeClaims(0, 1, 2)
	if out, err := s.script(example(t, chartDir+"/README.md", startOverHeading, "sh")); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if claims := allOf[*corev1.PersistentVolumeClaim](s.live().objects); len(claims) > 0 {
		t.Errorf("these claims remain: %v", claims)
	}
	s.mustHelm(s.upgrade(chartDir, "", "--no-hooks")...)
	s.wantJoinOnly(awaitsInit, "after the reset")
}

// argoFlags are among those that Argo CD gives to "helm template".
var argoFlags = []string{"--kube-version", "1.32", "--api-versions", "apps/v1", "--api-versions", "apps/v1/StatefulSet", "--include-crds"}

// Only Argo CD, which passes the kinds that Kubernetes serves, gets the permission and the record from "helm template".
func TestHelmTemplateRecordsOnlyForArgoCD(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	for _, c := range []struct {
		flags []string
		want  bool
	}{
		{nil, false},
		{[]string{"--is-upgrade"}, false},
		{[]string{"--api-versions", "monitoring.coreos.com/v1"}, false},
		{argoFlags, true},
		{append(argoFlags, "--no-hooks"), false},
		{append(argoFlags, "--set", "settings.join-only=true"), false},
	} {
		out := s.mustHelm(slices.Concat([]string{"template", "locks", chartDir, "--values", s.file(insecureValues)}, c.flags)...)
		recorded := strings.Contains(out, `ONLY: "true"`)
		permitted := strings.Contains(out, `ONLY: "false"`)
		if recorded != c.want || permitted != c.want || strings.Contains(out, "argocd.argoproj.io/hook: PostSync") != c.want || strings.Contains(out, "await-leader") {
			t.Errorf("%v: want the permission, and the record as a PostSync hook: %v, and no Job that waits:\n%s", c.flags, c.want, out)
		}
	}
}

// applyRendered applies the output of "helm template" all at once, with any hooks, and returns the nodes' container.
func (s *apiServer) applyRendered(chart, values string, flags ...string) corev1.Container {
	s.t.Helper()
	args := []string{"template", "locks", chart, "--values", s.file(insecureValues), "--values", s.file(values)}
	rendered := s.mustHelm(append(args, flags...)...)
	if out, err := s.script("kubectl apply -f " + s.file(rendered)); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	return s.live().set(s.t).Spec.Template.Spec.Containers[0]
}

func TestPlainTemplateAwaitsInit(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	before := s.applyRendered(releasedChart(t, release18), "image: {tag: pinned}")
	after := s.applyRendered(chartDir, "image: {tag: pinned}")
	s.wantJoinOnly(awaitsInit, "after kubectl apply")
	if !reflect.DeepEqual(before, after) {
		t.Error("the upgrade from the chart of 0.18 restarts the pods")
	}
}

func TestToolThatAppliesHooksAtOnce(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.applyRendered(chartDir, "", argoFlags...)
	s.wantJoinOnly(neverForms, "without the README's values")

	s.applyRendered(chartDir, example(t, chartDir+"/README.md", "### Other tools that render the chart", "yaml"), argoFlags...)
	s.wantJoinOnly(awaitsInit, "with the README's values")
}

// "holdfast recover-pods" sets join-only in the StatefulSet, and promises that the sync of that setting restarts no pod.
func TestArgoCDImportsSameSourcesAfterRecovery(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	before := s.applyRendered(chartDir, "", argoFlags...).EnvFrom
	after := s.applyRendered(chartDir, "settings: {join-only: true}", argoFlags...).EnvFrom
	if len(before) != 2 || !reflect.DeepEqual(before, after) {
		t.Errorf("the sources %v become %v, want the permission and the record in both", before, after)
	}
}
