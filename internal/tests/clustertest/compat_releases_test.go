//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// release is a line of .ci/releases.
type release struct {
	commit   string
	protocol uint8 // the highest version that it speaks
}

func (r release) String() string { return r.commit[:7] }

// releases returns all releases, oldest first.
func releases(t testing.TB) (all []release) {
	t.Helper()
	text, err := os.ReadFile("../../../.ci/releases")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var r release
		if _, err := fmt.Sscan(line, &r.commit, &r.protocol); err != nil || len(r.commit) != 40 {
			t.Fatalf(".ci/releases: want a full commit hash and a protocol version, got %q", line)
		}
		all = append(all, r)
	}
	if len(all) == 0 {
		t.Fatal(".ci/releases lists no release")
	}
	return all
}

// lastRelease returns the release whose programs and interfaces this version must work with.
func lastRelease(t testing.TB) release {
	t.Helper()
	all := releases(t)
	return all[len(all)-1]
}

// binary returns the path of the release's program, built from the git history. It reports the commit as
// its version. Without the history the test is skipped, or fails in CI.
func (r release) binary(t testing.TB) string {
	t.Helper()
	if _, err := runIn(".", "git", "cat-file", "-e", r.commit+"^{commit}"); err != nil {
		stop := t.Skipf
		if os.Getenv("CI") == "true" {
			stop = t.Fatalf
		}
		stop("NOT TESTED: release %s is not in the git history; use a full clone or run git fetch --unshallow: %v", r, err)
	}
	dir, err := cached("release-"+r.commit, func(dir string) error {
		archive := filepath.Join(dir, "source.tar")
		if _, err := runIn("../../..", "git", "archive", "-o", archive, "--prefix", "source/", r.commit); err != nil {
			return err
		}
		if _, err := runIn(dir, "tar", "-xf", archive); err != nil {
			return err
		}
		_, err := runIn(filepath.Join(dir, "source"), "env", "CGO_ENABLED=0", "go", "build", "-tags", "hashicorpmetrics",
			"-buildvcs=false", "-ldflags", "-w -X "+mainPackage+"/internal/command.version="+r.commit, "-o", "../holdfast", mainPackage)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "holdfast")
}

// source returns the directory that the release was built in.
func (r release) source(t testing.TB) string {
	return filepath.Join(filepath.Dir(r.binary(t)), "source")
}

// TestProgramsBuild fills the cache of programs. "make build-tests" runs it before the tests that depend on real time.
func TestProgramsBuild(t *testing.T) {
	for _, program := range []string{Binary(t), releases(t)[0].binary(t), lastRelease(t).binary(t)} {
		if _, err := runIn(".", program, "version"); err != nil {
			t.Error(err)
		}
	}
}
