//go:build integration

package tests

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// hourlyAge is the age in the manual's rules.
const hourlyAge = "110 * 60"

// dailyRules returns the manual's rules with the age of a daily job, for tests in steps of an hour.
func dailyRules(t *testing.T, cluster string) []string {
	t.Helper()
	rules := jobRules(t, cluster)
	for i := range rules {
		rules[i] = strings.ReplaceAll(rules[i], hourlyAge, "26 * 3600")
	}
	return rules
}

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

	const heading = "## With Prometheus"
	shell(t, `"$0" setup "$1" --cluster-name "$2" --peers "$3" --clients billing,prometheus --admins ops
		sed -i "/^  prometheus:/a\\    $4" "$1/access.yaml"
		"$0" setup "$1"`,
		program(t), dir, c.Name, strings.Join(peers, ","), documented(t, "watch-jobs.md", heading, "add `([^`]*)` under")[0])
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

	blocks := documented(t, "watch-jobs.md", heading, "```yaml\n([^`]*)")
	manualRules := jobRules(t, c.Name)
	rule := strings.Replace(manualRules[1], "for: 1m", "for: 0s", 1)
	impatient := strings.NewReplacer("groups:\n", "", "name: single-jobs", "name: impatient", "JobOverdue", "Impatient", hourlyAge, "5").Replace(rule)
	forPrefix := strings.NewReplacer("groups:\n", "", "for: 1m", "for: 0s", "JobOverdue", "PrefixOverdue").Replace(manualRules[0])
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

	must("billing", `holdfast lock billing/report --once 10m -- true && ! holdfast lock 'billing/"by\hand"}' -- false`)
	await(`count(holdfast_job_last_run_result{key="billing/\"by\\hand\"}"})`, "3")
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
	check := documented(t, "watch-jobs.md", "## Get an alert if a job stops succeeding", "&& (line=.*)")[0]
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
	rule := dailyRules(t, "prod")[0]
	const tests = `
rule_files: [%s]
evaluation_interval: 1h
tests:
  - interval: 1h
    input_series:
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/recent"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n2", key="billing/recent"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/old"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n2", key="billing/old"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/never"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/new"}', values: 1x30}
      - {series: 'holdfast_job_first_run_age_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/new"}', values: 0+60x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/hung"}', values: 1x30}
      - {series: 'holdfast_job_first_run_age_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/hung"}', values: 0+3600x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/future"}', values: 1x30}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/forgotten"}', values: 1x28 stale}
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="mail/billing/never"}', values: 1x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/recent"}', values: 18000x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n2", key="billing/recent"}', values: 1x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/old"}', values: 10800x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/future"}', values: 200000x30}
      - {series: 'holdfast_job_last_success_timestamp_seconds{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="billing/plain"}', values: 1x30}
    alert_rule_test:
      - eval_time: 30h
        alertname: JobOverdue
        exp_alerts:
          - exp_labels: {job: scheduled-jobs, holdfast_cluster: prod, key: billing/old, severity: warning}
          - exp_labels: {job: scheduled-jobs, holdfast_cluster: prod, key: billing/never, severity: warning}
          - exp_labels: {job: scheduled-jobs, holdfast_cluster: prod, key: billing/hung, severity: warning}
          - exp_labels: {job: scheduled-jobs, holdfast_cluster: prod, key: billing/future, severity: warning}
  - interval: 1h
    input_series:
      - {series: 'holdfast_job_scheduled{job="scheduled-jobs", holdfast_cluster="prod", instance="n1", key="mail/digest"}', values: 1x30}
    alert_rule_test:
      - eval_time: 30h
        alertname: JobOverdue
        exp_alerts:
          - exp_labels: {job: scheduled-jobs, holdfast_cluster: prod, severity: warning}
`
	promtool(t, "test", "rules", tempFile(t, fmt.Appendf(nil, tests, tempFile(t, []byte(rule)))))
}

// TestJobAlertsOfSeveralClusters gives promtool both rules for each of several clusters with the same key. They share a job
// label, as the chart's releases do, except for one that has a job of its own and the name of another.
func TestJobAlertsOfSeveralClusters(t *testing.T) {
	t.Parallel()
	const (
		always, untilTheOutage = "1x30", "1x28 stale"
		recent, old            = "100000x30", "1x30" // at 30 h
	)
	var series []map[string]string
	add := func(metric, job, cluster, node, values string) {
		series = append(series, map[string]string{
			"series": fmt.Sprintf(`holdfast_job_%s{job=%q, holdfast_cluster=%q, instance=%q, key="billing/report"}`, metric, job, cluster, node),
			"values": values,
		})
	}
	for _, n := range []struct{ job, cluster, node, scheduled, success string }{
		{"scheduled-jobs", "healthy", "n1", always, recent},
		{"scheduled-jobs", "healthy", "n2", untilTheOutage, "100000x28 stale"},
		{"scheduled-jobs", "healthy", "n3", always, old}, // it lags
		{"scheduled-jobs", "failing", "n1", always, old},
		{"scheduled-jobs", "failing", "n2", always, old},
		{"scheduled-jobs", "down", "n1", untilTheOutage, "100000x28 stale"},
		{"scheduled-jobs", "new", "n1", always, "_"},
		{"namesake", "healthy", "n1", always, old},
	} {
		add("scheduled", n.job, n.cluster, n.node, n.scheduled)
		add("last_success_timestamp_seconds", n.job, n.cluster, n.node, n.success)
	}
	add("first_run_age_seconds", "scheduled-jobs", "new", "n1", "0+60x30")

	type labels = map[string]string
	for _, c := range []struct {
		job, cluster string
		prefixAlert  labels // beside the job and the cluster; nil for none
		singleFires  bool
	}{
		{"scheduled-jobs", "healthy", nil, false},
		{"scheduled-jobs", "failing", labels{"key": "billing/report"}, true},
		{"scheduled-jobs", "down", labels{}, true},
		{"scheduled-jobs", "new", nil, true},
		{"scheduled-jobs", "misspelled", labels{}, true},
		{"namesake", "healthy", labels{"key": "billing/report"}, true},
	} {
		// Each cluster's rules run alone. Those for a single job of two namesakes would write the same series of ALERTS.
		var files []string
		var alerts []map[string]labels
		for _, rule := range dailyRules(t, c.cluster) {
			files = append(files, tempFile(t, []byte(strings.ReplaceAll(rule, "scheduled-jobs", c.job))))
		}
		if c.prefixAlert != nil {
			maps.Copy(c.prefixAlert, labels{"job": c.job, "holdfast_cluster": c.cluster, "severity": "warning"})
			alerts = append(alerts, map[string]labels{"exp_labels": c.prefixAlert})
		}
		if c.singleFires {
			alerts = append(alerts, map[string]labels{"exp_labels": {"holdfast_cluster": c.cluster, "key": "billing/report", "severity": "warning"}})
		}

		tests, err := yaml.Marshal(map[string]any{
			"rule_files": files, "evaluation_interval": "1h",
			"tests": []map[string]any{{
				"interval": "1h", "input_series": series,
				"alert_rule_test": []map[string]any{{"eval_time": "30h", "alertname": "JobOverdue", "exp_alerts": alerts}},
			}},
		})
		if err != nil {
			t.Fatal(err)
		}
		promtool(t, "test", "rules", tempFile(t, tests))
	}
}

// TestJobAlertNoticesOneLostRun gives promtool both rules with each advised age, and Prometheus's default of a scrape and an
// evaluation in each minute. The first and the last of three runs succeed at once.
func TestJobAlertNoticesOneLostRun(t *testing.T) {
	t.Parallel()
	for _, job := range []struct {
		row              string
		interval, atMost time.Duration
	}{
		{"daily", 24 * time.Hour, time.Hour},
		{"hourly", time.Hour, 15 * time.Minute},
		{"every 5 minutes", 5 * time.Minute, time.Minute},
	} {
		age, err := time.ParseDuration(documented(t, "watch-jobs.md", "## Get an alert if a job stops succeeding", `\| `+job.row+".*`(\\w+)` \\|")[0])
		if err != nil {
			t.Fatal(err)
		}

		for _, rule := range jobRules(t, "prod") {
			if job.row != "hourly" {
				rule = strings.ReplaceAll(rule, hourlyAge, fmt.Sprint(age.Seconds()))
			}
			lost := []time.Duration{0, 2 * job.interval}
			thirdAttempt := []time.Duration{0, job.interval + 3*job.atMost, 2 * job.interval}
			checkJobAlert(t, job.row+", a lost run", rule, lost, true)
			checkJobAlert(t, job.row+", a success at the third attempt", rule, thirdAttempt, false)
		}
	}
}

// checkJobAlert checks whether a rule fires before the last of a job's successes.
func checkJobAlert(t *testing.T, name, rule string, successes []time.Duration, fires bool) {
	t.Helper()
	// A success shows only at the scrape after it.
	var values []string
	for i, next := range successes[1:] {
		values = append(values, slices.Repeat([]string{fmt.Sprint(successes[i].Seconds())}, int((next-successes[i]).Minutes()))...)
	}
	end := len(values)

	want := 0
	if fires {
		want = 1
	}
	const labels = `{job="scheduled-jobs", holdfast_cluster="prod", key="billing/report"}`
	tests, err := yaml.Marshal(map[string]any{
		"rule_files": []string{tempFile(t, []byte(rule))},
		"tests": []map[string]any{{
			"name": name, "interval": "1m",
			"input_series": []map[string]string{
				{"series": "holdfast_job_scheduled" + labels, "values": fmt.Sprint("1x", end)},
				{"series": "holdfast_job_last_success_timestamp_seconds" + labels, "values": "0 " + strings.Join(values, " ")},
			},
			"promql_expr_test": []map[string]any{{
				"eval_time":   fmt.Sprint(end, "m"),
				"expr":        fmt.Sprintf(`count(count_over_time(ALERTS{alertstate="firing"}[%dm])) or vector(0)`, end),
				"exp_samples": []map[string]any{{"labels": "{}", "value": want}},
			}},
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, "test", "rules", tempFile(t, tests))
}
