// Package mutants holds mutation tests: each injects a bug and requires a named test to fail.
package mutants

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// mutant is a plausible bug and the test that must catch it.
type mutant struct {
	name     string
	file     string // relative to the module root
	old, new string // old occurs exactly once in the file
	pkg      string
	test     string
}

var mutants = slices.Concat(leaseMutants, fsmMutants, frontendMutants, transportMutants, storageMutants, nodeMutants, replicaMutants,
	identityMutants, secureMutants, historyMutants, clientMutants, redisMutants, superviseMutants, drillMutants,
	gocronMutants, recoveryMutants, scheduledMutants)

// TestEveryMutantApplies checks, without compiling anything, that each mutant still matches the source.
func TestEveryMutantApplies(t *testing.T) {
	for _, m := range mutants {
		m.changed(t)
	}
}

const root = "../../.."

// changed returns the file's source with the mutation applied.
func (m mutant) changed(t *testing.T) string {
	t.Helper()
	src, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(src), m.old); n != 1 {
		t.Fatalf("%s: %s has %q %d times, not once: update the mutant to match the code", m.name, m.file, m.old, n)
	}
	return strings.Replace(string(src), m.old, m.new, 1)
}
