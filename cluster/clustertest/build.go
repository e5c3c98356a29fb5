package clustertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// program is a holdfast binary that is built at most once per test process.
type program struct {
	once sync.Once
	dir  string
	err  error
}

// The working tree without and with the race detector, and the last release.
var plain, withRace, released program

// releasedCommit is the last release, from which a rolling upgrade must work.
const releasedCommit = "374427d8381be95de2f14269a743dc56e54b86ba"

// Main runs a package's tests and then removes the binaries built for them. Call it from TestMain.
func Main(m *testing.M) int {
	code := m.Run()
	for _, p := range []*program{&plain, &withRace, &released} {
		if p.dir != "" {
			_ = os.RemoveAll(p.dir)
		}
	}
	return code
}

// Binary returns the path of the holdfast program, built from the working tree
// once per test process.
func Binary(t testing.TB) string {
	t.Helper()
	return binary(t, false)
}

// binary is Binary, built with the race detector if raced is set and the test itself uses it.
func binary(t testing.TB, raced bool) string {
	t.Helper()
	p, flags := &plain, []string{"-tags", "hashicorpmetrics,faults"}
	if raced && raceDetector {
		Binary(t) // for commands; building it on first use would count against that test's timeouts
		p, flags = &withRace, append(flags, "-race")
	}
	return p.path(t, func(out string) error {
		// Build in the root module, also for a test in a nested one that lacks its dependencies.
		root, err := runIn(".", "go", "list", "-m", "-f", "{{.Dir}}", modulePath)
		if err != nil {
			return err
		}
		return goBuild(root, out, flags...)
	})
}

// releasedBinary returns the path of the last release's program, built from the git history. It
// reports releasedCommit as its version. Without the history the test is skipped, or fails in CI.
func releasedBinary(t testing.TB) string {
	t.Helper()
	root, err := runIn(".", "git", "rev-parse", "--show-toplevel")
	if err == nil {
		_, err = runIn(root, "git", "cat-file", "-e", releasedCommit+"^{commit}")
	}
	if err != nil {
		stop := t.Skipf
		if os.Getenv("CI") == "true" {
			stop = t.Fatalf
		}
		stop("NOT TESTED: release %.7s is not in the git history; use a full clone or run git fetch --unshallow: %v", releasedCommit, err)
	}
	return released.path(t, func(out string) error {
		dir := filepath.Dir(out)
		if _, err := runIn(root, "git", "archive", "-o", filepath.Join(dir, "source.tar"), "--prefix", "source/", releasedCommit); err != nil {
			return err
		}
		if _, err := runIn(dir, "tar", "-xf", "source.tar"); err != nil {
			return err
		}
		return goBuild(filepath.Join(dir, "source"), out, "-tags", "hashicorpmetrics", "-buildvcs=false",
			"-ldflags", "-X "+mainPackage+"/command.version="+releasedCommit)
	})
}

// path returns the program's path. The first call runs build to create it.
func (p *program) path(t testing.TB, build func(out string) error) string {
	t.Helper()
	p.once.Do(func() {
		if p.dir, p.err = os.MkdirTemp("", "holdfast-binary-"); p.err == nil {
			p.err = build(filepath.Join(p.dir, "holdfast"))
		}
	})
	if p.err != nil {
		t.Fatal(p.err)
	}
	return filepath.Join(p.dir, "holdfast")
}

const (
	modulePath  = "github.com/holdfast-lock/holdfast"
	mainPackage = modulePath + "/cmd/holdfast"
)

func goBuild(dir, out string, flags ...string) error {
	_, err := runIn(dir, "go", slices.Concat([]string{"build", "-o", out}, flags, []string{mainPackage})...)
	return err
}

// runIn runs a command in dir and returns its output.
func runIn(dir, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, args[0], err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
