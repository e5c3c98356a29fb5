package tests

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
)

// startCommands returns the commands with which a recovery starts the nodes of a Helm release.
func startCommands(t *testing.T) string {
	return documented(t, recoveryPage, rebuildHeading, "```sh\n *(apply [^`]*)")[0]
}

// helmNames returns the commands that set the names of a Helm release.
func helmNames(t *testing.T) string {
	return documented(t, "kubernetes.md", "## Set the names", "```sh\n([^`]*)")[1]
}

func pauseValues(until string) string {
	return fmt.Sprintf("settings: {no-grants-until: %q}", until)
}

// upgradeThrough renders a release with each of the values in turn, and returns the last one's error or notes.
func upgradeThrough(t *testing.T, values ...string) string {
	t.Helper()
	var live []runtime.Object
	last := len(values) - 1
	for _, earlier := range values[:last] {
		live = helmRelease{values: earlier, live: live}.render(t).objects
	}
	files, err := helmRelease{values: values[last], live: live}.template(t)
	if err != nil {
		return err.Error()
	}
	return files["holdfast/templates/NOTES.txt"]
}

// What the chart says about an upgrade that shortens a pause, or does not.
const (
	pauseRefusal = "lack the current pause"
	pauseWarning = "ends the pause early"
	noWarning    = "from before a recovery.\n\nWARNING: holdfast-0 was not ready"
)

func TestChartGuardsPause(t *testing.T) {
	t.Parallel()
	const (
		dir      = "settings: {data-dir: /var/lib/holdfast/recovered}"
		allThree = "set settings.data-dir=/var/lib/holdfast/recovered,settings.join-only=true," +
			"settings.no-grants-until=2200-01-01T00:00:00Z,"
	)
	end := time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
	recovered := recoveryValues(t, survivorHeading, end)
	rebuilt := recoveryValues(t, rebuildHeading, end)
	rebuiltLongAgo := recoveryValues(t, rebuildHeading, end.AddDate(-190, 0, 0))
	same := pauseValues("2200-01-01T00:00:00Z")
	past := pauseValues("2000-01-01T00:00:00Z")

	for name, c := range map[string]struct {
		values []string
		want   string
	}{
		"old values":                     {[]string{recovered, ""}, allThree},
		"old values with the directory":  {[]string{recovered, dir}, allThree},
		"old values after a rebuild":     {[]string{rebuilt, ""}, pauseRefusal},
		"values of an earlier recovery":  {[]string{rebuiltLongAgo, rebuilt, rebuilt, rebuiltLongAgo}, pauseRefusal},
		"values of an unguarded pause":   {[]string{past, rebuilt, past}, pauseRefusal},
		"guardPause is dropped first":    {[]string{rebuilt, same, ""}, pauseRefusal},
		"a new time in the past":         {[]string{rebuilt, past}, pauseWarning},
		"the start of Unix time":         {[]string{rebuilt, pauseValues("1970-01-01T00:00:00Z")}, pauseWarning},
		"no guard":                       {[]string{same, ""}, pauseWarning},
		"no guard for the next pause":    {[]string{rebuiltLongAgo, same, ""}, pauseWarning},
		"a longer pause":                 {[]string{rebuilt, pauseValues("2201-01-01T00:00:00Z")}, noWarning},
		"removal after an early end":     {[]string{rebuilt, past, ""}, noWarning},
		"the same time without seconds":  {[]string{rebuilt, pauseValues("2200-01-01 00:00 utc")}, noWarning},
		"the same time in another zone":  {[]string{rebuilt, pauseValues("2199-12-31t23:00:00,0-0100")}, noWarning},
		"the same time with a bare zone": {[]string{rebuilt, pauseValues("2199-12-31 22:00:00 -02")}, noWarning},
	} {
		got := upgradeThrough(t, c.values...)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q in:\n%s", name, c.want, got)
		}
	}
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

	values := s.file(recoveryValues(t, survivorHeading, time.Now().Add(time.Hour)))
	names := strings.NewReplacer("deploy/", "", "locks.yaml", values+" --no-hooks --set settings.insecure=true").Replace(helmNames(t))
	out, err := s.script(names + start)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, revision := range []string{"1", "2"} {
		s.helmFails("release has no", "rollback", "locks", revision)
	}
}
