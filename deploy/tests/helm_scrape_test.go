//go:build integration

package tests

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// jobRules returns the manual's two rule files for a cluster: that for a prefix, and that for a single job.
func jobRules(t *testing.T, cluster string) []string {
	t.Helper()
	rules := documented(t, "watch-jobs.md", "## With Prometheus", "```yaml\n(groups:[^`]*)")
	for i := range rules {
		rules[i] = strings.ReplaceAll(rules[i], "prod", cluster)
	}
	return rules
}

// With each kind of credentials, a real Prometheus can scrape both endpoints of the ServiceMonitor, and the manual's
// JobOverdue follows a job. The nodes run in containers, because they would trust a Prometheus on their own machine.
func TestChartScrapes(t *testing.T) {
	t.Parallel()
	const (
		withTLS    = "tls: {certManager: {enabled: true, createCA: true}}\n"
		withAccess = "access: {clients: {ops: {acquire: [billing/], admin: true, secrets: [%q]}}}\n"
	)
	secret, hash := newSecret(t)
	access := fmt.Sprintf(withAccess, hash)
	for name, values := range map[string]string{
		"tls-access":   withTLS + access + fastValues,
		"plain":        fastValues,
		"plain-access": access + "operator: {secretName: ops}" + strings.Replace(fastValues, "{", "{plain-secrets: true, ", 1),
	} {
		t.Run(name, func(t *testing.T) {
			c := newHelmCluster(t, helmRelease{name: "locks", namespace: "prod", values: values + "serviceMonitor: {enabled: true}"})
			c.secrets["ops"] = map[string][]byte{"secret": secret}
			c.issueCertificates()
			c.start(0, 1, 2)
			c.awaitReady(3)

			rule := jobRules(t, "locks.prod")[0]
			config, err := yaml.Marshal(map[string]any{
				"global":         map[string]string{"scrape_interval": "1s", "evaluation_interval": "200ms"},
				"rule_files":     []string{tempFile(t, []byte(strings.Replace(rule, "for: 1m", "for: 0s", 1)))},
				"scrape_configs": c.scrapeConfigs(3),
			})
			if err != nil {
				t.Fatal(err)
			}
			_, addr := runPrometheus(t, string(config))

			const overdue = `count(ALERTS{alertname="JobOverdue", alertstate="firing"}) or vector(0)`
			awaitValue(t, addr, `sum(up{job="scheduled-jobs"})`, "3")
			awaitValue(t, addr, `sum(holdfast_ready{job="holdfast-locks.prod"})`, "3")
			awaitValue(t, addr, `count(up{job=~"holdfast.*"})`, "3")
			awaitValue(t, addr, overdue, "1")

			c.exec("lock", "billing/report", "--once", "10m", "--", "/holdfast", "version")
			awaitValue(t, addr, `count(holdfast_job_last_success_timestamp_seconds)`, "3")
			awaitValue(t, addr, overdue, "0")
		})
	}
}

// Nodes without a history refuse the route of the jobs, so its targets would be down for good.
func TestChartScrapesJobsOnlyWithAHistory(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]int{"": 2, "history-bytes: 64MiB": 2, "history-bytes: 0": 1, `history-bytes: "0"`: 1} {
		out := helmRelease{values: "serviceMonitor: {enabled: true}\nsettings: {" + settings + "}"}.render(t)
		if got := len(oneOf[*monitoringv1.ServiceMonitor](t, out.objects).Spec.Endpoints); got != want {
			t.Errorf("settings {%s}: %d endpoints, want %d", settings, got, want)
		}
	}
}

// With TLS alone, only the nodes' key would open the route of the jobs.
func TestChartKeepsTheNodesKeyFromPrometheus(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"tls: {certManager: {enabled: true, createCA: true}}", "tls: {secretName: nodes}"} {
		out := helmRelease{values: "serviceMonitor: {enabled: true}\n" + values}.render(t)
		if got := oneOf[*monitoringv1.ServiceMonitor](t, out.objects).Spec.Endpoints; len(got) != 1 || got[0].TLSConfig != nil {
			t.Errorf("%s: the endpoints are %+v", values, got)
		}
	}
}

// The Prometheus Operator passes a Secret's value on as it is, and Prometheus cannot send white space at its end.
func TestSecretNeedsNoTrimming(t *testing.T) {
	t.Parallel()
	if secret, _ := newSecret(t); !regexp.MustCompile(`\A\S+\z`).Match(secret) {
		t.Errorf("holdfast secret wrote %q", secret)
	}
}

// newSecret returns the output of "holdfast secret", and the hash for the access file.
func newSecret(t *testing.T) (secret []byte, hash string) {
	t.Helper()
	var entry strings.Builder
	cmd := exec.Command(program(t), "secret")
	cmd.Stderr = &entry
	secret, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, &entry)
	}
	return secret, regexp.MustCompile(`sha256:\w+`).FindString(entry.String())
}

// tempFile writes data to a new file, and returns its path.
func tempFile(t *testing.T, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// scrapeConfigs stands in for the Prometheus Operator. It translates the ServiceMonitor for the first n pods.
func (c *helmCluster) scrapeConfigs(n int) (configs []map[string]any) {
	c.t.Helper()
	value := func(s *corev1.SecretKeySelector) []byte { return c.secrets[s.Name][s.Key] }
	var targets []map[string]any
	for i := range n {
		targets = append(targets, map[string]any{
			"targets": []string{c.fleet.ips[c.pod(i)] + ":7422"},
			"labels":  map[string]string{"__meta_kubernetes_pod_name": c.pod(i)},
		})
	}

	for i, e := range oneOf[*monitoringv1.ServiceMonitor](c.t, c.out.objects).Spec.Endpoints {
		var relabelings []map[string]any
		for _, r := range e.RelabelConfigs {
			relabelings = append(relabelings, map[string]any{
				"action": r.Action, "source_labels": r.SourceLabels, "target_label": r.TargetLabel, "replacement": cmp.Or(r.Replacement, new("$1")),
			})
		}

		config := map[string]any{
			"job_name":        fmt.Sprint("serviceMonitor/", i),
			"metrics_path":    cmp.Or(e.Path, "/metrics"),
			"static_configs":  targets,
			"relabel_configs": relabelings,
		}
		if e.Scheme != nil {
			config["scheme"] = strings.ToLower(string(*e.Scheme))
		}
		if tls := e.TLSConfig; tls != nil {
			config["tls_config"] = map[string]string{
				"server_name": *tls.ServerName,
				"ca_file":     tempFile(c.t, value(tls.CA.Secret)),
				"cert_file":   tempFile(c.t, value(tls.Cert.Secret)),
				"key_file":    tempFile(c.t, value(tls.KeySecret)),
			}
		}
		if e.Authorization != nil {
			// The operator copies the value into the configuration, with any white space.
			config["authorization"] = map[string]string{"credentials": string(value(e.Authorization.Credentials))}
		}
		configs = append(configs, config)
	}
	return configs
}
