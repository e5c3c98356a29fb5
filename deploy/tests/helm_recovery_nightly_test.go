//go:build integration && nightly

package tests

import (
	"path/filepath"
	"strings"
	"testing"
)

// startCommands returns the commands with which a recovery starts the nodes of a Helm release.
func startCommands(t *testing.T) string {
	return documented(t, recoveryPage, startHeading, "```sh\n *(apply [^`]*)")[0]
}

// A recovery saves the release's values, and goes on whatever the operator's file holds. A repeat overwrites no saved file.
func TestRecoverySavesValues(t *testing.T) {
	t.Parallel()
	const values = "replicas: 5\nsettings:\n  insecure: true\n"
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, values, "--no-hooks")...)

	dir := t.TempDir()
	blocks := documented(t, recoveryPage, "## Before you begin", "```sh\n([^`]*)")
	script := "set -e; export TMPDIR=" + dir + "\n" + helmNames(t) + blocks[0]
	outputs := map[string]string{
		s.file(values): dir,
		s.file(strings.Replace(values, "5", "3", 1)): "-replicas: 5\n+replicas: 3",
		"missing.yaml": "missing.yaml",
	}
	for file, want := range outputs {
		out, err := s.script(strings.ReplaceAll(script, "locks.yaml", file))
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("got %v, want success and %q in:\n%s", err, want, out)
		}
	}

	saved, err := filepath.Glob(filepath.Join(dir, "tmp.*"))
	if err != nil || len(saved) != len(outputs) {
		t.Fatalf("got files %v and error %v, want one file for each run", saved, err)
	}
	for _, file := range saved {
		if got := read(t, file); got != values {
			t.Errorf("saved %q, want %q", got, values)
		}
	}
}

// A recovery leaves no revision to roll back to, not even a failed one.
func TestRecoveryDeletesEarlierRevisions(t *testing.T) {
	t.Parallel()
	start := startCommands(t)
	s := newAPIServer(t)
	s.mustHelm(s.upgrade(chartDir, "", "--no-hooks")...)
	s.failRollout(chartDir, unschedulable)

	values := s.file(recoveryValues(t, survivorHeading))
	names := strings.NewReplacer("deploy/", "", "locks.yaml", values+" --no-hooks --set settings.insecure=true").Replace(helmNames(t))
	out, err := s.script(names + start)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, revision := range []string{"1", "2"} {
		s.helmFails("release has no", "rollback", "locks", revision)
	}
}
