//go:build integration && nightly && linux

package conformance

import (
	"slices"
	"strings"
	"testing"
)

func (f fault) testCase(t *testing.T) testCase {
	cases := allCases()
	i := slices.IndexFunc(cases, func(tc testCase) bool { return tc.name == f.caughtBy })
	if i < 0 {
		t.Fatalf("fault %s names no case", f.name)
	}
	return cases[i]
}

// TestFaultsAreCaught runs each fault against the case that must catch it.
func TestFaultsAreCaught(t *testing.T) {
	ownTest(t)
	t.Parallel()
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	concurrently(t, caseSlots(), names, func(t *testing.T, i int) {
		f := faults[i]
		got := try(t, self(t, "faulty")+" "+f.name, f.testCase(t))
		if got == nil {
			t.Fatalf("the client passes %s", f.caughtBy)
		}
		if !strings.Contains(got.message, f.message) {
			t.Fatalf("%s fails with %q, want %q\n%s", f.caughtBy, got.message, f.message, got.transcript)
		}
	})
}

// TestWithoutFaults is the control: with no fault switched on, the same client passes the same cases.
func TestWithoutFaults(t *testing.T) {
	ownTest(t)
	t.Parallel()
	runCases(t, self(t, "faulty")+" none", slices.DeleteFunc(allCases(), func(tc testCase) bool {
		return !slices.ContainsFunc(faults, func(f fault) bool { return f.caughtBy == tc.name })
	}))
}
