//go:build integration

package tests

import (
	"bytes"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// tool returns a function that builds a command into ../bin once, unless the variable names one. It does not use
// "go tool", which has compiler flags of its own and would compile the Kubernetes packages a second time.
func tool(variable, pkg string) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		if path := os.Getenv(variable); path != "" {
			return path, nil
		}
		path, _ := filepath.Abs("../bin/" + filepath.Base(pkg))
		if out, err := exec.Command("go", "build", "-ldflags", "-s -w", "-o", path, pkg).CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
		}
		return path, nil
	})
}

var buildHelm, buildKubectl = tool("HELM", "helm.sh/helm/v3/cmd/helm"), tool("KUBECTL", "./tests/internal/kubectl")

func (s *apiServer) path(build func() (string, error)) string {
	s.t.Helper()
	path, err := build()
	if err != nil {
		s.t.Fatal(err)
	}
	return path
}

// command runs a program in an environment that names no cluster but this server.
func (s *apiServer) command(name string, args ...string) (string, error) {
	s.t.Helper()
	config := fmt.Sprintf("{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: %q}}]}", s.url)
	cmd := exec.Command(name, args...)
	cmd.Env = []string{"HOME=" + s.t.TempDir(), "KUBECONFIG=" + s.file(config), "KUBE_FEATURE_WatchListClient=false"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// helm runs the helm command for the namespace "locks".
func (s *apiServer) helm(args ...string) (string, error) {
	s.t.Helper()
	return s.command(s.path(buildHelm), append(args, "--namespace", "locks")...)
}

// script runs a shell script in which helm and kubectl are the commands under test.
func (s *apiServer) script(text string) (string, error) {
	s.t.Helper()
	return s.command("/bin/sh", "-c", fmt.Sprintf("helm() { '%s' \"$@\"; }\nkubectl() { '%s' \"$@\"; }\n%s", s.path(buildHelm), s.path(buildKubectl), text))
}

// file writes a temporary file and returns its path.
func (s *apiServer) file(text string) string {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), "file.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func (s *apiServer) mustHelm(args ...string) string {
	s.t.Helper()
	out, err := s.helm(args...)
	if err != nil {
		s.t.Fatalf("helm %v: %v\n%s", args, err, out)
	}
	return out
}

// helmFails runs a helm command that must fail and print want.
func (s *apiServer) helmFails(want string, args ...string) {
	s.t.Helper()
	out, err := s.helm(args...)
	if err == nil || !strings.Contains(out, want) {
		s.t.Fatalf("helm %v: got %v, want a failure with %q:\n%s", args, err, want, out)
	}
	s.t.Logf("helm %s:\n%s", args[0], out)
}

// upgrade returns the arguments that install or upgrade the release "locks".
func (s *apiServer) upgrade(chart, values string, flags ...string) []string {
	schema, _ := os.ReadFile(filepath.Join(chart, "values.schema.json"))
	hasInsecure := bytes.Contains(schema, []byte(`"insecure"`)) // the charts of early releases reject it
	if hasInsecure && needsInsecure(values) {
		flags = append(flags, "--values", s.file(insecureValues))
	}
	return append([]string{"upgrade", "--install", "locks", chart, "--values", s.file(values)}, flags...)
}

// The commits of the first two releases that have a chart.
const release02, release03 = "a36f0d0", "be9331a"

// The commits of the last release whose chart keeps no record that its cluster has formed, and of the first that does.
const release17, release18 = "84475a6", "67f14c9"

// The commit of the first release whose chart has two names for the permission to form a cluster.
const release20 = "e009750"

// lastRelease returns the commit of the last release.
func lastRelease(t *testing.T) string {
	t.Helper()
	commits := regexp.MustCompile(`(?m)^\w{40}`).FindAllString(read(t, "../.ci/releases"), -1)
	return commits[len(commits)-1]
}

// releasedChart returns the directory of a release's chart.
func releasedChart(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("sh", "-c", `git -C .. archive `+commit+`:deploy/`+chartDir+` | tar -x -C "$0"`, dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// The command has the schema validator that its release has, and so rejects a schema that later ones accept.
func TestHelmHasItsOwnValidator(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.helmFails("items at 0 and 2 are equal", "lint", releasedChart(t, release02))
	path := s.path(buildHelm)
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(info.Deps, func(m *debug.Module) bool {
		if m.Replace != nil {
			m = m.Replace
		}
		return m.Path == "github.com/santhosh-tekuri/jsonschema/v6" && m.Version == "v6.0.2"
	}) {
		t.Errorf("%s does not have version 6.0.2 of the validator", path)
	}
}

func TestChartLints(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	for _, values := range chartVariants {
		s.mustHelm("lint", "--strict", chartDir, "--values", s.file(values), "--values", s.file(insecureValues))
	}
}

// GitOps tools render the chart without a cluster to look at, and may then patch in a volume.
func TestHelmTemplateWarnsOfDataDir(t *testing.T) {
	t.Parallel()
	const warning = "\n# WARNING: the data directory"
	s := newAPIServer(t)
	for _, values := range []string{
		"settings: {data-dir: /data}",
		"settings: {data-dir: data}",
		"settings: {data-dir: /var/lib/holdfast2}",
		"settings: {data-dir: /var/lib/holdfast/../data}",
		"extraEnv: [{name: HOLDFAST_DATA_DIR, value: /data}]",
	} {
		out := s.mustHelm("template", chartDir, "--values", s.file(values), "--values", s.file(insecureValues))
		if !strings.Contains(out, warning) || !strings.Contains(out, "\napiVersion: apps/v1\nkind: StatefulSet") {
			t.Errorf("%s: want a StatefulSet with a warning, got:\n%s", values, out)
		}
	}
	for _, dir := range []string{"/var/lib/holdfast/recovered", "/data,check.enabled=false"} {
		if strings.Contains(s.mustHelm("template", chartDir, "--set", "settings.insecure=true,settings.data-dir="+dir), warning) {
			t.Errorf("settings.data-dir=%s got a warning", dir)
		}
	}
}

// What "helm template" prints can be applied again after any change.
func TestChartWorksWithKubectlApply(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	const base = "{backup: {enabled: true}, tls: {secretName: nodes}, operator: {tlsSecretName: ops}, "
	for _, values := range []string{"replicas: 3}", "replicas: 5}", "image: {tag: v2}, commonLabels: {team: a}}", "access: {clients: {ops: {admin: true}}}}"} {
		if out, err := s.script("helm template locks " + chartDir + " -n locks -f " + s.file(base+values) + " | kubectl apply -f -"); err != nil {
			t.Fatalf("%s: %v\n%s", values, err, out)
		}
	}
	for _, pod := range allOf[*corev1.Pod](s.live().objects) {
		if pod.Labels["job-name"] == "" {
			t.Errorf("the pod %s was created", pod.Name)
		}
	}
}

// The README's recipe applies a release only if its check has passed.
func TestKubectlRecipeStopsAtFailedCheck(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	recipe := regexp.MustCompile("(?s)\nrender\\(\\) .*?\n```").FindString(read(t, chartDir+"/README.md"))
	apply := func(values string, check error, timeout string) (replicas int32) {
		t.Helper()
		s.run = func(corev1.PodSpec) (string, error) { return "", check }
		out, err := s.script(strings.NewReplacer("deploy/"+chartDir, chartDir, "locks.yaml", s.file(values+"\n"+insecureValues), "4m", timeout, "```", "").Replace(recipe))
		if (err == nil) != (check == nil) {
			t.Fatalf("%s: the check returned %v, and the recipe %v:\n%s", values, check, err, out)
		}
		return *s.live().set(t).Spec.Replicas
	}
	if got := apply("replicas: 5", nil, "4m"); got != 5 {
		t.Errorf("the install has %d replicas", got)
	}
	if got := apply("replicas: 3", errors.New("refused"), "1s"); got != 5 {
		t.Errorf("a refused change has left %d replicas", got)
	}
	if got := apply("replicas: 3", nil, "4m"); got != 3 { // the failed Job has the same name
		t.Errorf("the second attempt has left %d replicas", got)
	}
}

// An upgrade from the last release's chart changes no immutable field, also without the values that it lacked.
func TestChartUpgradesFromRelease(t *testing.T) {
	t.Parallel()
	released := releasedChart(t, lastRelease(t))
	for _, name := range []string{"minimal", "own files", "customized"} {
		s := newAPIServer(t)
		s.mustHelm(s.upgrade(released, chartVariants[name])...)
		s.mustHelm(s.upgrade(chartDir, chartVariants[name], "--reuse-values")...)
		s.mustHelm(s.upgrade(chartDir, chartVariants[name], "--set", "commonLabels.team=a,serviceAccount.create=true")...)
	}
}

// A setting of an upgrade that was applied but failed is gone after the next upgrade, and after a rollback.
func TestFailedSettingDoesNotOutliveItsRemoval(t *testing.T) {
	t.Parallel()
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "")...)
	for _, remedy := range [][]string{s.upgrade(chartDir, "replicas: 3"), {"rollback", "locks", "1"}} {
		const bad = "settings: {election-timeout: 100ms, client-addr: '127.0.0.1:7420'}"
		s.failRollout(chartDir, bad)
		env := func() map[string]string {
			return envMap(append(imageEnv(t), podEnv(t, s.live().set(t), "locks-holdfast-0")...))
		}
		if env()["HOLDFAST_ELECTION_TIMEOUT"] != "100ms" {
			t.Fatal("the failed upgrade was not applied")
		}
		s.mustHelm(remedy...)
		if env := env(); env["HOLDFAST_ELECTION_TIMEOUT"] != "" || env["HOLDFAST_CLIENT_ADDR"] != ":7420" {
			t.Errorf("after helm %s, the nodes have %v", remedy[0], env)
		}
	}
}
