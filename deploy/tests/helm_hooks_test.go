//go:build integration

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// taskEnv is podEnv for a pod other than a node.
func taskEnv(t testing.TB, namespace string, pod corev1.PodSpec) []string {
	t.Helper()
	set := &appsv1.StatefulSet{}
	set.Namespace = namespace
	set.Spec.Template.Spec = pod
	return podEnv(t, set, "")
}

// checkSettings runs the hook's command with the Secrets that the hooks create, and without its check of the cluster.
func checkSettings(t *testing.T, out chartOutput) (string, error) {
	t.Helper()
	dir := t.TempDir()
	for _, secret := range allOf[*corev1.Secret](out.hooks) {
		if err := os.WriteFile(filepath.Join(dir, "access.yaml"), secret.Data["access.yaml"], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pod := out.pods()["check"].Spec
	cmd := exec.Command(program(t), pod.Containers[0].Args...)
	for _, pair := range append(imageEnv(t), taskEnv(t, "holdfast", pod)...) {
		if !strings.HasPrefix(pair, "HOLDFAST_ROLLOUT_NODES=") {
			cmd.Env = append(cmd.Env, strings.Replace(pair, "/etc/holdfast/access", dir, 1))
		}
	}
	text, err := cmd.CombinedOutput()
	return string(text), err
}

// The hook accepts a first install, when the release's Secrets do not exist yet, and rejects what a node would.
func TestHookChecksSettings(t *testing.T) {
	t.Parallel()
	for name, values := range chartVariants {
		if out := (helmRelease{values: values}).render(t); name != "no checks" {
			if text, err := checkSettings(t, out); err != nil || strings.Contains(text, "is ignored") {
				t.Errorf("%s: %v: %s", name, err, text)
			}
		}
	}
	live := helmRelease{}.render(t).objects
	for values, want := range map[string]string{
		"settings: {election-timeout: 100ms}":                                     "--election-timeout",
		"extraEnv: [{name: HOLDFAST_MAX_SESIONS, value: '5'}]":                    "did you mean HOLDFAST_MAX_SESSIONS",
		"tls: {secretName: missing}":                                              "/etc/holdfast/tls/",
		strings.Replace(secureValues, "acquire: billing/", "secrets: [plain]", 1): "--access-file",

		strings.Replace(secureValues, "access: {", "access: {revokedCertificates: {billing: soon}, ", 1): "revoked-certificates",
	} {
		if text, err := checkSettings(t, helmRelease{values: values, live: live}.render(t)); err == nil || !strings.Contains(text, want) {
			t.Errorf("%s\ngot %v, want an error with %q: %s", values, err, want, text)
		}
	}
}

// A node that is down blocks a change only on request, if it restarts pods and follows a finished rollout.
func TestHookKnowsOfRestarts(t *testing.T) {
	t.Parallel()
	live := helmRelease{}.render(t)
	for _, c := range []struct{ values, revision, want string }{
		{"image: {tag: next}", "a", "false"},
		{"{check: {quorum: true}, replicas: 5}", "a", "false"},
		{"{check: {quorum: true}, image: {tag: next}}", "a", "true"},
		{"{check: {quorum: true}, image: {tag: next}}", "b", "false"},
	} {
		live.set(t).Status = appsv1.StatefulSetStatus{CurrentRevision: "a", UpdateRevision: c.revision}
		job := oneOf[*batchv1.Job](t, helmRelease{values: c.values, live: live.objects}.render(t).hooks)
		if got := envMap(taskEnv(t, "holdfast", job.Spec.Template.Spec))["HOLDFAST_ROLLOUT_RESTARTS"]; got != c.want {
			t.Errorf("%+v: the check expects restarts: %s", c, got)
		}
	}
}

// The hook's own policy admits it, and cuts off no pod that the release's policy admits.
func TestHookNetworkPolicy(t *testing.T) {
	t.Parallel()
	out := helmRelease{values: "backup: {enabled: true}"}.render(t)
	hook, release := oneOf[*networkingv1.NetworkPolicy](t, out.hooks), out.policy(t)
	for kind, pod := range out.pods() {
		if got, want := admittedPorts(t, hook, pod.Labels), admittedPorts(t, release, pod.Labels); got != want {
			t.Errorf("during the check, the %s may reach %q, want %q", kind, got, want)
		}
		if got := selectorMatches(t, &hook.Spec.PodSelector, pod.Labels); got != slices.Contains([]string{"StatefulSet", "check", "leader", "voters"}, kind) {
			t.Errorf("the hook's policy selects the %s: %v", kind, got)
		}
	}
	if !slices.Contains(hook.Spec.PolicyTypes, networkingv1.PolicyTypeEgress) || !reflect.DeepEqual(hook.Spec.Egress, release.Spec.Egress) {
		t.Errorf("where egress is denied by default, the check cannot reach DNS and the nodes: %v", hook.Spec)
	}
	if hooks := (helmRelease{values: "networkPolicy: {enabled: false}"}).render(t).hooks; len(allOf[*networkingv1.NetworkPolicy](hooks)) > 0 {
		t.Error("the hook isolates nodes that are to have no policy")
	}
}

// The backup that starts with a rollout runs out of time before it runs out of retries.
func TestUpgradeBackupOutlastsRollout(t *testing.T) {
	t.Parallel()
	job := oneOf[*batchv1.Job](t, helmRelease{values: secureValues}.render(t).objects).Spec
	var seconds int64
	for retry := range *job.BackoffLimit - 1 {
		seconds += min(int64(10)<<retry, 300) // the kubelet's delay
	}
	if seconds < *job.ActiveDeadlineSeconds || !slices.Contains(job.Template.Spec.Containers[0].Args, "--timeout") {
		t.Errorf("the retries last %d s: %v", seconds, job)
	}
}

func TestChartPlacementAndLabels(t *testing.T) {
	t.Parallel()
	out := helmRelease{values: chartVariants["placed"]}.render(t)
	for _, obj := range slices.Concat(out.objects, out.hooks, out.after) {
		if m := obj.(metav1.Object); m.GetLabels()["team"] != "locks" || !strings.HasPrefix(m.GetLabels()["app.kubernetes.io/name"], "holdfast") {
			t.Errorf("%s %s has the labels %v", kindOf(obj), m.GetName(), m.GetLabels())
		}
	}
	account := oneOf[*corev1.ServiceAccount](t, out.objects)
	for kind, pod := range out.pods() {
		if pod.Labels["team"] != "locks" || pod.Spec.Affinity.NodeAffinity == nil {
			t.Errorf("the %s has the labels %v and the affinity %v", kind, pod.Labels, pod.Spec.Affinity)
		}
		if got := pod.Spec.ServiceAccountName; (got == account.Name) == (kind == "check") { // which runs before it exists
			t.Errorf("the %s has the service account %q", kind, got)
		}
	}
	if terms := out.set(t).Spec.Template.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution; len(terms) != 2 {
		t.Errorf("want the chart's term and the values': %v", terms)
	}
}

// Kubernetes keeps the previous account of a pod template that names none, and Helm deletes that account.
func TestChartNamesDefaultServiceAccount(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"backup: {enabled: true}", "{backup: {enabled: true}, serviceAccount: null}"} {
		pods := helmRelease{values: values}.render(t).pods()
		for _, kind := range []string{"StatefulSet", "CronJob"} {
			if got := pods[kind].Spec.ServiceAccountName; got != "default" {
				t.Errorf("%s: the %s has the service account %q", values, kind, got)
			}
		}
	}
}

func TestChartImageTag(t *testing.T) {
	t.Parallel()
	for tag, want := range map[string]string{`"0123456"`: "0123456", "0123456": "42798"} {
		out := helmRelease{values: "image: {tag: " + tag + "}"}.render(t)
		image := out.set(t).Spec.Template.Spec.Containers[0].Image
		if warned := strings.Contains(out.notes, "Quote the tag"); image != "holdfast:"+want || warned != (want == "42798") {
			t.Errorf("tag: %s gives %s, and a warning: %v", tag, image, warned)
		}
	}
}
