// Package mutants breaks the code on purpose and demands that a test notices.
package mutants

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// mutant is one mistake that somebody could make, and the test that must fail with it.
type mutant struct {
	name     string
	file     string // from the module's root
	old, new string // old occurs exactly once in the file
	pkg      string
	test     string
}

var mutants = slices.Concat(leaseMutants, fsmMutants, frontendMutants, transportMutants, storageMutants, nodeMutants, secureMutants)

// TestEveryMutantApplies checks, without compiling anything, that each mutant still matches the source.
func TestEveryMutantApplies(t *testing.T) {
	for _, m := range slices.Concat(mutants, clientMutants) {
		m.changed(t)
	}
}

// TestMutants compiles each mutant over the sources, which stay as they are, and
// runs the named test.
func TestMutants(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles the packages a dozen times")
	}
	for _, m := range mutants {
		t.Run(m.name, m.noticed)
	}
}

// noticed demands that the named test fails, and by its own judgement: a mutant that
// does not compile proves nothing.
func (m mutant) noticed(t *testing.T) {
	cmd := exec.Command("go", "test", "-tags", "hashicorpmetrics", "-count=1", "-vet=off", "-timeout", "2m",
		"-overlay", m.overlay(t), "-run", "^"+m.test+"$", m.pkg)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("%s does not notice", m.test)
	}
	if !strings.Contains(string(out), "--- FAIL: "+m.test) {
		t.Fatalf("%s did not get to judge: %v\n%s", m.test, err, out)
	}
	t.Logf("%s: %s", m.test, firstComplaint(string(out)))
}

const root = "../../.."

// changed is the file with the mistake in it.
func (m mutant) changed(t *testing.T) string {
	t.Helper()
	src, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(src), m.old); n != 1 {
		t.Fatalf("%s: %s has %q %d times, not once: fit the mutant to the code", m.name, m.file, m.old, n)
	}
	return strings.Replace(string(src), m.old, m.new, 1)
}

// overlay writes the changed file and the list that tells the go command to take it.
func (m mutant) overlay(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	changed, list := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {path: changed}})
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

// firstComplaint is the line that says what the test found.
func firstComplaint(out string) string {
	for line := range strings.Lines(out) {
		if _, found, ok := strings.Cut(line, "_test.go:"); ok {
			return strings.TrimSpace(found)
		}
	}
	return ""
}
