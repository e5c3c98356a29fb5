//go:build integration && nightly

package mutants

import (
	"encoding/json"
	"go/build"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const tags = "hashicorpmetrics,integration,nightly"

// TestMutants compiles each mutant with a build overlay, leaving the sources untouched, and runs its
// test.
func TestMutants(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, m.noticed)
	}
}

// noticed requires the named test itself to fail. A mutant that does not compile proves nothing.
func (m mutant) noticed(t *testing.T) {
	t.Parallel()
	// Nearly all the time goes into compiling the package under test, so do not optimize it.
	cmd := exec.Command("go", "test", "-tags", tags, "-gcflags=-N -l -dwarf=false", "-count=1", "-vet=off",
		"-timeout", "2m", "-failfast", "-overlay", m.overlay(t), "-run", "^"+m.test+"$")
	cmd.Dir = filepath.Join(root, m.pkg) // the package may be in a module of its own
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("%s passes with the mutant", m.test)
	}
	if !strings.Contains(string(out), "--- FAIL: "+m.test) {
		t.Fatalf("%s did not run to a failure: %v\n%s", m.test, err, out)
	}
	t.Logf("%s: %s", m.test, firstFailure(string(out)))
}

// overlay writes the mutated file and an overlay for it, and returns the overlay's path.
func (m mutant) overlay(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	changed, list := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	files := map[string]string{path: changed}
	for _, file := range m.unusedTestFiles(t) {
		files[file] = "" // deleted
	}
	replace, err := json.Marshal(map[string]map[string]string{"Replace": files})
	if err != nil {
		t.Fatal(err)
	}
	for file, content := range map[string]string{changed: m.changed(t), list: string(replace)} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return list
}

// unusedTestFiles returns the files of the external test package, unless the mutant's test is among them.
// They may import the whole server, which would be compiled and linked for each mutant.
func (m mutant) unusedTestFiles(t *testing.T) (files []string) {
	t.Helper()
	dir, err := filepath.Abs(filepath.Join(root, m.pkg))
	if err != nil {
		t.Fatal(err)
	}
	context := build.Default
	context.BuildTags = strings.Split(tags, ",")
	pkg, err := context.ImportDir(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range pkg.XTestGoFiles {
		file := filepath.Join(dir, name)
		src, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(src), "func "+m.test+"(") {
			return nil
		}
		files = append(files, file)
	}
	return files
}

// firstFailure returns the test's first failure message.
func firstFailure(out string) string {
	for line := range strings.Lines(out) {
		if _, found, ok := strings.Cut(line, "_test.go:"); ok {
			return strings.TrimSpace(found)
		}
	}
	return ""
}
