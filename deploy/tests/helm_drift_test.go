//go:build integration

package tests

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	certsv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	"github.com/google/go-cmp/cmp"
	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

// The chart and the Kustomize manifests create the same objects. Only what normalize removes may differ.
func TestChartMatchesKustomize(t *testing.T) {
	t.Parallel()
	const certManager = "tls: {certManager: {enabled: true, createCA: true}}"
	for _, c := range []struct {
		dir, values string
		only        string // if set, the objects to compare
	}{
		{"plain", "", ""},
		{"single", "replicas: 1", ""},
		{"tls", "tls: {secretName: holdfast-tls}", ""},
		{"cert-manager", certManager, ""},
		{"external", "{tls: {secretName: holdfast-tls}, external: {enabled: true, domain: holdfast.example.com}}", "^(StatefulSet|Service) "},
		{"backup", "{replicas: 5, backup: {enabled: true}}", "^(CronJob|PersistentVolumeClaim) "},
	} {
		chart := helmRelease{values: c.values}.render(t).objects
		only := regexp.MustCompile(c.only)
		if diff := cmp.Diff(normalize(t, objects(t, "kubernetes/"+c.dir), only), normalize(t, chart, only)); diff != "" {
			t.Errorf("kubernetes/%s (-) differs from the chart (+):\n%s", c.dir, diff)
		}
	}
}

// sameMeaning rewrites the names that the two choose differently.
var sameMeaning = strings.NewReplacer(
	`"holdfast-holdfast.holdfast"`, `"holdfast"`, // the priority class
	"holdfast-operator", "holdfast-client-ops",
	"/tls/node", "/tls/holdfast-0", // the chart's nodes share a certificate
	`,"scheme":"HTTP"`, "", // the default
	`"app.kubernetes.io/instance":"holdfast",`, "",
	`"serviceAccountName":"default",`, "",
)

// normalize returns the objects as YAML, by kind and name, without the intended differences.
func normalize(t *testing.T, list []runtime.Object, only *regexp.Regexp) string {
	t.Helper()
	specs := map[string]any{}
	for _, obj := range list {
		switch obj := obj.(type) {
		case *corev1.Namespace, *corev1.Pod: // Helm creates the one, and the other is "helm test"
			continue
		case *corev1.ConfigMap: // tells the manifests' backup job whether the nodes have TLS, which the chart knows
			continue
		case *appsv1.StatefulSet:
			pod := &obj.Spec.Template.Spec
			pod.Containers[0].Env = sortedEnv(podEnv(t, obj, "holdfast-0"))
			pod.Containers[0].EnvFrom = nil // the manifests have no hook to create those ConfigMaps
			pod.Volumes = nil               // the Secrets have other keys
		case *batchv1.CronJob:
			pod := &obj.Spec.JobTemplate.Spec.Template.Spec
			pod.SecurityContext.FSGroupChangePolicy = nil
			pod.Containers[0].EnvFrom = nil
			pod.Containers[0].VolumeMounts = slices.DeleteFunc(pod.Containers[0].VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == "tls" })
			pod.Volumes = slices.DeleteFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "tls" })
			var env []string
			for _, v := range pod.Containers[0].Env {
				env = append(env, v.Name+"="+strings.ReplaceAll(v.Value, ".$(OWN_NAMESPACE).svc", ""))
			}
			pod.Containers[0].Env = sortedEnv(env)
		case *networkingv1.NetworkPolicy: // the chart always admits its own pods as clients
			if len(obj.Spec.Ingress) == 0 { // for the pods other than nodes
				continue
			}
			last := &obj.Spec.Ingress[len(obj.Spec.Ingress)-1] // and its checks to the admin port
			last.From = slices.DeleteFunc(last.From, func(p networkingv1.NetworkPolicyPeer) bool {
				return p.PodSelector != nil && p.PodSelector.MatchLabels["app.kubernetes.io/name"] == "holdfast-check"
			})
			rule := &obj.Spec.Ingress[0]
			rule.From = slices.DeleteFunc(rule.From, func(p networkingv1.NetworkPolicyPeer) bool { return p.PodSelector != nil })
		case *certsv1.Certificate:
			slices.Sort(obj.Spec.DNSNames)
			obj.Spec.IssuerRef.Kind, obj.Spec.IssuerRef.Group = "", ""
		}
		text, err := json.Marshal(obj)
		if err != nil {
			t.Fatal(err)
		}
		var fields map[string]any
		if err := json.Unmarshal([]byte(sameMeaning.Replace(string(text))), &fields); err != nil {
			t.Fatal(err)
		}
		name := strings.Trim(sameMeaning.Replace(`"`+obj.(metav1.Object).GetName()+`"`), `"`)
		delete(fields, "metadata")
		if key := kindOf(obj) + " " + name; only.MatchString(key) {
			specs[key] = fields
		}
	}
	text, err := yaml.Marshal(specs)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// sortedEnv omits the cluster name, which differs by design, and a variable that only others refer to.
func sortedEnv(pairs []string) (env []corev1.EnvVar) {
	for _, pair := range slices.Sorted(slices.Values(pairs)) {
		if name, value, _ := strings.Cut(pair, "="); name != "HOLDFAST_CLUSTER_NAME" && name != "NAMESPACE" && name != "OWN_NAMESPACE" {
			env = append(env, corev1.EnvVar{Name: name, Value: value})
		}
	}
	return env
}

// A chart must work when it is copied alone, so it has the files, and deploy/monitoring links to them.
func TestMonitoringFilesHaveOneSource(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"alerts.yaml", "dashboard.json"} {
		if target, err := os.Readlink("monitoring/" + name); target != "../"+chartDir+"/files/"+name {
			t.Errorf("monitoring/%s is not a link to the chart's file: %q, %v", name, target, err)
		}
	}
}

// Every series in the alerts is restricted to the release, with the job label that its ServiceMonitor sets.
func TestChartAlertsCoverOneRelease(t *testing.T) {
	t.Parallel()
	out := helmRelease{name: "a", namespace: "prod", values: secureValues}.render(t)
	job := *oneOf[*monitoringv1.ServiceMonitor](t, out.objects).Spec.Endpoints[0].RelabelConfigs[0].Replacement
	spec := oneOf[*monitoringv1.PrometheusRule](t, out.objects).Spec
	rules := spec.Groups[0].Rules
	if want := strings.Count(read(t, "monitoring/alerts.yaml"), "- alert: "); len(rules) != want {
		t.Errorf("%d alerts, want %d", len(rules), want)
	}
	own := []string{`{job="` + job + `"`, `{namespace="prod", persistentvolumeclaim=~"data-a-holdfast-[0-9]"`, `{namespace="prod", cronjob="a-holdfast-backup"`}
	series := regexp.MustCompile(`\b(up|[a-z]+_\w+)\b(\{[^}]*\})?`)
	keywords := strings.NewReplacer("histogram_quantile", "", "group_right", "", "group_left", "", "max_over_time", "")
	for _, rule := range rules {
		for _, m := range series.FindAllStringSubmatch(keywords.Replace(rule.Expr.StrVal), -1) {
			joined := m[1] == "kubelet_volume_stats_capacity_bytes" // divides a series that is restricted
			if !joined && !slices.ContainsFunc(own, func(prefix string) bool { return strings.HasPrefix(m[2], prefix) }) {
				t.Errorf("%s: %s is not restricted to the release", rule.Alert, m[0])
			}
		}
	}
	promtool(t, "check", "rules", writeRules(t, spec))
}

// writeRules writes the chart's rules to a file for promtool, and returns its path.
func writeRules(t *testing.T, spec monitoringv1.PrometheusRuleSpec) string {
	t.Helper()
	text, err := yaml.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// The plain rules know a job only for an hour after its last target. The chart knows its job, so its alert lasts, and
// fires too if there never was a target.
func TestHowLongNotWatchedLasts(t *testing.T) {
	t.Parallel()
	const test = `
rule_files: [%q]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast-a.prod", namespace="prod", instance="n1"}', values: '_x3 1 1 stale'}
      - {series: 'up{job="holdfast-b.prod", namespace="prod", instance="n1"}', values: '1x65'}
    promql_expr_test:
      - eval_time: 63m
        expr: &alerts count by (job, alertstate) (ALERTS{alertname="HoldfastNotWatched"})
        exp_samples: &firing [{labels: '{job="holdfast-a.prod", alertstate="firing"}', value: 1}]
      - {eval_time: 4m, expr: *alerts, exp_samples: []}
      - {eval_time: 6m, expr: *alerts, exp_samples: *firing}
      - {eval_time: 2m, expr: *alerts, exp_samples: %[2]s}
      - {eval_time: 65m, expr: *alerts, exp_samples: %[2]s}
`
	check := func(rules, outsideTheHour string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "test.yaml")
		if err := os.WriteFile(file, fmt.Appendf(nil, test, rules, outsideTheHour), 0o600); err != nil {
			t.Fatal(err)
		}
		promtool(t, "test", "rules", file)
	}

	plain, err := filepath.Abs("monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	check(plain, "[]")

	out := helmRelease{name: "a", namespace: "prod", values: secureValues}.render(t)
	spec := oneOf[*monitoringv1.PrometheusRule](t, out.objects).Spec
	check(writeRules(t, spec), "*firing")

	// A Prometheus Operator that enforces a namespace label, as in OpenShift, adds it to every selector. absent() then
	// returns that label too, and Prometheus fails a rule whose results differ only in a label that the rule sets.
	for i := range spec.Groups[0].Rules {
		expr := &spec.Groups[0].Rules[i].Expr
		expr.StrVal = strings.ReplaceAll(expr.StrVal, `{job=`, `{namespace="prod", job=`)
	}
	check(writeRules(t, spec), "*firing")
}

// A release with a longer backup interval does not alert after the manifests' three hours.
func TestChartBackupAlertFollowsMaxAge(t *testing.T) {
	t.Parallel()
	for age, want := range map[string]string{"3h": "> 10800", "72h30m": "> 261000", "0s": "> 3 * 3600"} {
		out := helmRelease{values: "{prometheusRule: {enabled: true}, backup: {enabled: true, maxAge: " + age + "}}"}.render(t)
		rules := oneOf[*monitoringv1.PrometheusRule](t, out.objects).Spec.Groups[0].Rules
		i := slices.IndexFunc(rules, func(r monitoringv1.Rule) bool { return r.Alert == "HoldfastBackupOld" })
		if i < 0 {
			t.Fatal("there is no alert HoldfastBackupOld")
		}
		if expr := strings.TrimSpace(rules[i].Expr.StrVal); !strings.HasSuffix(expr, want) {
			t.Errorf("maxAge %s: the alert is %s, want %s", age, expr, want)
		}
	}
}

// Each release's dashboard has its own file name, UID and title, and offers only the release's job.
func TestChartDashboard(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, name := range []string{"a", "b"} {
		for file, text := range oneOf[*corev1.ConfigMap](t, helmRelease{name: name, values: secureValues}.render(t).objects).Data {
			var d struct{ UID, Title string }
			if err := json.Unmarshal([]byte(text), &d); err != nil {
				t.Fatal(err)
			}
			seen[file], seen[d.UID], seen[d.Title] = true, true, true
			if want := `holdfast_build_info{job=\"holdfast-` + name + `.holdfast\"}`; !strings.Contains(text, want) {
				t.Errorf("the dashboard of %s does not list %s", name, want)
			}
		}
	}
	if len(seen) != 6 {
		t.Errorf("the dashboards share a name: %v", seen)
	}
}
