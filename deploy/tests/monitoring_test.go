//go:build integration

package tests

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// promtool runs Prometheus' own checker.
func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		untested(t, "promtool is not installed (Debian package prometheus)")
	}
	if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil || bytes.Contains(out, []byte("FAILED")) {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// alertTests returns the text of the alerts' unit tests.
func alertTests(t *testing.T) string {
	t.Helper()
	return read(t, "monitoring/alerts_test.yaml") + read(t, "monitoring/alerts_long_test.yaml")
}

func read(t testing.TB, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// Each alert has a unit test that fires it, and links to its section of the runbook.
func TestEveryAlertHasTestAndRunbook(t *testing.T) {
	t.Parallel()
	rules, tests, runbook := read(t, "monitoring/alerts.yaml"), alertTests(t), read(t, "../docs/alerts.md")
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	if len(alerts) == 0 {
		t.Fatal("no alerts")
	}
	if !strings.Contains(rules, "\n    interval: 5s ") {
		t.Error("the rule group does not set the 5s evaluation interval that the alert tests assume")
	}
	for _, m := range alerts {
		name := m[1]
		if !strings.Contains(rules, "/docs/alerts.md#"+strings.ToLower(name)+"\n") {
			t.Errorf("%s has no runbook_url of its own", name)
		}
		if !strings.Contains(runbook, "\n### "+name+"\n") {
			t.Errorf("docs/alerts.md does not explain %s", name)
		}
		if !regexp.MustCompile("alertname: " + name + "\n +exp_alerts").MatchString(tests) {
			t.Errorf("no test fires %s", name)
		}
	}
}

// checkDashboard decodes the dashboard strictly: an unknown or misplaced field is an error.
func checkDashboard(t *testing.T) {
	t.Helper()
	plugins.RegisterDefaultPlugins()
	//lint:ignore SA1019 Grafana before version 12 cannot import the newer schema
	var d dashboard.Dashboard
	err := d.UnmarshalJSONStrict([]byte(read(t, "monitoring/dashboard.json")))
	if list := (cog.BuildErrors)(nil); err != nil && !(errors.As(err, &list) && len(list) == 0) { // success is reported as an empty list
		t.Fatal(err)
	}
	if err := d.Validate(); err != nil {
		t.Fatal(err)
	}
}

// queries returns the PromQL expressions of the dashboard's panels, with Grafana's variables expanded.
func queries(t *testing.T) (all []string) {
	t.Helper()
	checkDashboard(t)
	var find func(any)
	find = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			if e, ok := v["expr"].(string); ok {
				all = append(all, strings.NewReplacer("$__rate_interval", "1m", "$__interval", "1m", "$__range", "1h", "$job", "holdfast").Replace(e))
			}
			for _, child := range v {
				find(child)
			}
		case []any:
			for _, child := range v {
				find(child)
			}
		}
	}
	var doc struct{ Panels []any }
	if err := json.Unmarshal([]byte(read(t, "monitoring/dashboard.json")), &doc); err != nil {
		t.Fatal(err)
	}
	find(doc.Panels)
	if len(all) < 10 {
		t.Fatalf("only %d queries found", len(all))
	}
	return all
}

// startPrometheus scrapes the targets as the job holdfast. ruleFile is an absolute path, or empty.
func startPrometheus(t *testing.T, ruleFile string, targets ...string) (process *clustertest.Process, addr string) {
	t.Helper()
	return runPrometheus(t, fmt.Sprintf(`rule_files: [%s]
scrape_configs: [{job_name: holdfast, scrape_interval: 500ms, static_configs: [{targets: [%s]}]}]
`, ruleFile, strings.Join(targets, ", ")))
}

func runPrometheus(t *testing.T, config string) (process *clustertest.Process, addr string) {
	t.Helper()
	path, err := exec.LookPath("prometheus")
	if err != nil {
		untested(t, "prometheus is not installed")
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "prometheus.yaml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	addr = testport.Addr(testport.Reserve(t, 1))
	return clustertest.StartProcess(t, nil, path, "--config.file", filepath.Join(dir, "prometheus.yaml"),
		"--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", addr), addr
}

// awaitValue waits until a query to the Prometheus at addr returns a sample with the wanted value.
func awaitValue(t *testing.T, addr, query, want string) {
	t.Helper()
	eventually(t, func() error {
		out, err := exec.Command("promtool", "query", "instant", "http://"+addr, query).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "=> "+want+" @") {
			return fmt.Errorf("%s is %q with error %v, want %s", query, out, err, want)
		}
		return nil
	})
}

// The manual's check passes only while Prometheus has the rules and scrapes every node.
func TestMonitoringCheck(t *testing.T) {
	t.Parallel()
	check := documented(t, "monitoring.md", "## Set up Prometheus", "```sh\nprometheus=.*\n([^`]*)")[0]
	expect := func(addr string, wantPass bool, pattern string) {
		t.Helper()
		eventually(t, func() error {
			out, err := exec.Command("sh", "-c", "prometheus=http://"+addr+"\n"+check).CombinedOutput()
			passed := err == nil
			if passed != wantPass || !regexp.MustCompile(pattern).Match(out) {
				return fmt.Errorf("the check printed %q with error %v; want %s and success %t", out, err, pattern, wantPass)
			}
			return nil
		})
	}
	rules, err := filepath.Abs("monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	nodes := clustertest.Start(t, 3).Nodes
	targets := []string{nodes[0].Admin, nodes[1].Admin, nodes[2].Admin}
	_, complete := startPrometheus(t, rules, targets...)
	_, withoutRules := startPrometheus(t, "", targets...)
	sample := documented(t, "monitoring.md", "## Set up Prometheus", "```text\n([^`]*)")[0]
	expect(complete, true, regexp.MustCompile(`\d{10}\\.\d+`).ReplaceAllString(regexp.QuoteMeta(sample), `[0-9.]+`))
	expect(withoutRules, false, "=> 3")
	nodes[2].Kill()
	expect(complete, false, "^$")
}

// Every dashboard query returns data from a Prometheus that scrapes a real node.
func TestDashboardQueriesReturnData(t *testing.T) {
	t.Parallel()
	node, _ := scrape(t)
	prometheus, addr := startPrometheus(t, "", node)
	for _, q := range queries(t) {
		eventually(t, func() error {
			if prometheus.Ended() {
				t.Fatalf("prometheus exited:\n%s", prometheus.Err)
			}
			body, err := fetch("http://" + addr + "/api/v1/query?query=" + url.QueryEscape(q))
			if err == nil && !strings.Contains(body, `"value":`) {
				err = fmt.Errorf("%s returned no data: %s", q, body)
			}
			return err
		})
	}
}

// A running node exports every metric and label value that an alert or a panel refers to.
func TestMetricsExist(t *testing.T) {
	t.Parallel()
	_, page := scrape(t)
	series := strings.ReplaceAll(read(t, "monitoring/dashboard.json"), `\"`, `"`) + read(t, "monitoring/alerts.yaml") + alertTests(t) + read(t, "../docs/alerts.md")
	names := regexp.MustCompile(`\b(holdfast|process|go)_[a-z_]+\b`).FindAllString(series, -1)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if !regexp.MustCompile("\n" + name + "[ {]|\n# TYPE " + name + " histogram").MatchString(page) {
			t.Errorf("the node does not export the metric %s", name)
		}
	}
	for _, m := range regexp.MustCompile(`\b(answer|suffrage|write)=~?"([^"]+)"`).FindAllStringSubmatch(series, -1) {
		for value := range strings.SplitSeq(m[2], "|") {
			if !strings.Contains(page, fmt.Sprintf(`%s="%s"`, m[1], value)) {
				t.Errorf(`no metric has %s="%s"`, m[1], value)
			}
		}
	}
}

// scrape starts a single node and returns its admin address and its /metrics page.
func scrape(t *testing.T) (addr, page string) {
	t.Helper()
	certs := t.TempDir() // some metrics exist only with TLS
	if out, err := exec.Command(program(t), "certs", certs, "--peers", "n1=127.0.0.1:7421").CombinedOutput(); err != nil {
		t.Fatalf("certs: %v\n%s", err, out)
	}
	addr = clustertest.Start(t, 1, "--client-tls-cert", certs+"/n1.pem", "--client-tls-key", certs+"/n1-key.pem",
		"--metrics-prefixes", "cron/=1h").Nodes[0].Admin
	eventually(t, func() (err error) {
		page, err = fetch("http://" + addr + "/metrics")
		if err == nil && !strings.Contains(page, "holdfast_prefix_") {
			return errors.New("the node exports no metrics by prefix")
		}
		return err
	})
	return addr, page
}

func fetch(url string) (body string, err error) {
	cl := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := cl.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	return string(raw), err
}
