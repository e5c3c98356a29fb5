//go:build integration

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// TestJobAlert gives the manual's scrape configuration and rules to a real Prometheus, with the credentials from
// "holdfast setup". It leaves out the rules' "for", so that even a short false alarm shows.
func TestJobAlert(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "prod")
	c := clustertest.New(t, 3, "--snapshot-threshold", "16", "--snapshot-interval", "200ms", "--trailing-logs", "64")
	var peers, admins []string
	for i, n := range c.Nodes {
		own := dir + "/nodes/" + n.ID + "/"
		n.Flags = []string{"--access-file", own + "access.yaml"}
		for _, port := range []string{"client", "peer"} {
			n.Flags = append(n.Flags, "--"+port+"-tls-cert", own+"cert.pem", "--"+port+"-tls-key", own+"key.pem", "--"+port+"-tls-ca", own+"ca.pem")
		}
		peers = append(peers, fmt.Sprintf("%s=127.0.0.1:%d", n.ID, 7421+10*i)) // only the certificates of these are used
		admins = append(admins, n.Admin)
	}

	const heading = "### With Prometheus"
	shell(t, `"$0" setup "$1" --cluster-name "$2" --peers "$3" --clients billing,prometheus --admins ops
		sed -i "/^  prometheus:/a\\    $4" "$1/access.yaml"
		"$0" setup "$1"`,
		program(t), dir, c.Name, strings.Join(peers, ","), documented(t, "scheduled-jobs.md", heading, "add `([^`]*)` under")[0])
	c.Start()
	as := func(identity, script string) error {
		cmd := exec.Command("sh", "-ec", `. "$0"; export HOLDFAST_ENDPOINTS="$1" HOLDFAST_ADMIN_ENDPOINTS="$2"; `+script,
			dir+"/clients/"+identity+"/holdfast.env", c.Endpoints(), strings.Join(admins, ","))
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program(t))+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, out)
		}
		return nil
	}
	must := func(identity, script string) {
		t.Helper()
		if err := as(identity, script); err != nil {
			t.Fatal(err)
		}
	}
	const ready = "holdfast status --wait 1m --expect-voters 3"
	must("ops", ready)

	blocks := documented(t, "scheduled-jobs.md", heading, "```yaml\n([^`]*)")
	rule := strings.Replace(blocks[2], "for: 5m", "for: 0s", 1)
	impatient := strings.NewReplacer("groups:\n", "", "name: single-jobs", "name: impatient", "JobOverdue", "Impatient", "26 * 3600", "5").Replace(rule)
	forPrefix := strings.NewReplacer("groups:\n", "", "for: 5m", "for: 0s", "JobOverdue", "PrefixOverdue").Replace(blocks[1])
	rules := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(rules, []byte(rule+impatient+forPrefix), 0o600); err != nil {
		t.Fatal(err)
	}
	scrape := strings.NewReplacer("/etc/holdfast", dir, "10.0.0.1:7422, 10.0.0.2:7422, 10.0.0.3:7422", strings.Join(admins, ", ")).Replace(blocks[0])
	_, addr := runPrometheus(t, fmt.Sprintf("global: {scrape_interval: 500ms, evaluation_interval: 200ms}\nrule_files: [%s]\nscrape_configs:\n%s", rules, scrape))
	await := func(query, want string) {
		t.Helper()
		awaitValue(t, addr, query, want)
	}
	const firing = `count(ALERTS{alertname="%s", alertstate="firing", key="billing/report"}) or vector(0)`

	await(`count(ALERTS{alertname="PrefixOverdue", key=""})`, "1")
	must("billing", "! holdfast lock billing/report --once 10m -- false")
	await(fmt.Sprintf(firing, "PrefixOverdue"), "1")
	await(`count(holdfast_job_last_run_result{result="failed"})`, "3")
	await(fmt.Sprintf(firing, "JobOverdue"), "1")

	must("billing", "holdfast lock billing/report --once 10m -- true && ! holdfast lock billing/by-hand -- false")
	await(`count(ALERTS{alertname="PrefixOverdue"}) or vector(0)`, "0")
	await(fmt.Sprintf(firing, "JobOverdue"), "0")
	quietSince := time.Now()
	await(fmt.Sprintf(firing, "Impatient"), "1")

	for _, n := range c.Nodes {
		n.Kill()
		n.WipeDisk()
		must("ops", "holdfast bench --duration 1s && sleep 0.5") // the node must then catch up from a snapshot
		n.Start()
		must("ops", ready)
		await(fmt.Sprintf(`count(timestamp(holdfast_job_last_success_timestamp_seconds) > %d)`, time.Now().Unix()+1), "3")
	}
	await(fmt.Sprintf(`count_over_time(ALERTS{alertname=~".*Overdue"}[%dms]) or vector(0)`, time.Since(quietSince).Milliseconds()-2000), "0")
	if !slices.ContainsFunc(c.Nodes, func(n *clustertest.Node) bool { return strings.Contains(n.Log(), "installed the leader's snapshot") }) {
		t.Error("no node has caught up from a snapshot")
	}

	// The manual's check runs with a job's own credentials, and is silent after a success.
	check := documented(t, "scheduled-jobs.md", "## Get an alert if a job stops succeeding", "```sh\n(line=[^`]*)")[0]
	must("billing", `test -z "$(exec 2>&1; `+check+`)"`)
	for _, n := range c.Nodes {
		n.Kill()
	}
	must("billing", `test -n "$(exec 2>&1; `+check+`)"`)
	await(fmt.Sprintf(firing, "JobOverdue"), "1")
	await(`count(ALERTS{alertname="PrefixOverdue", key=""})`, "1")
}

// TestJobAlertForAPrefix gives promtool the cases of the manual's first rule that depend on time. Each is judged at 30 h, which
// is 108,000 s.
func TestJobAlertForAPrefix(t *testing.T) {
	t.Parallel()
	rule := documented(t, "scheduled-jobs.md", "### With Prometheus", "```yaml\n(groups:[^`]*)")[0]
	const tests = `
rule_files: [%s]
evaluation_interval: 1h
tests:
  - interval: 1h
    input_series:
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/recent"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n2", key="billing/recent"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/old"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n2", key="billing/old"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/never"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/new"}', values: 1x30}
      - {series: 'holdfast_job_first_run_age_seconds{job="scheduled-jobs", instance="n1", key="billing/new"}', values: 0+60x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/hung"}', values: 1x30}
      - {series: 'holdfast_job_first_run_age_seconds{job="scheduled-jobs", instance="n1", key="billing/hung"}', values: 0+3600x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/future"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="billing/forgotten"}', values: 1x28 stale}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="mail/billing/never"}', values: 1x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", instance="n1", key="billing/recent"}', values: 18000x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", instance="n2", key="billing/recent"}', values: 1x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", instance="n1", key="billing/old"}', values: 10800x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", instance="n1", key="billing/future"}', values: 200000x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", instance="n1", key="billing/plain"}', values: 1x30}
    alert_rule_test:
      - eval_time: 30h
        alertname: JobOverdue
        exp_alerts:
          - exp_labels: {key: billing/old, severity: warning}
          - exp_labels: {key: billing/never, severity: warning}
          - exp_labels: {key: billing/hung, severity: warning}
          - exp_labels: {key: billing/future, severity: warning}
  - interval: 1h
    input_series:
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", instance="n1", key="mail/digest"}', values: 1x30}
    alert_rule_test:
      - eval_time: 30h
        alertname: JobOverdue
        exp_alerts:
          - exp_labels: {job: scheduled-jobs, severity: warning}
`
	promtool(t, "test", "rules", tempFile(t, fmt.Appendf(nil, tests, tempFile(t, []byte(rule)))))
}
