package client

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
)

// The client depends only on wire, a few small internal packages and golang.org/x/sys, so that it can be
// vendored anywhere.
func TestDependencies(t *testing.T) {
	all, err := exec.Command("go", "list", "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	// Only the conformance suite's tests can import its internal packages.
	shipped := slices.DeleteFunc(strings.Fields(string(all)), func(p string) bool { return strings.Contains(p, "/conformance/internal/") })
	list := append([]string{"list", "-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}"}, shipped...)
	out, err := exec.Command("go", list...).CombinedOutput()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, out)
	}
	const module = "github.com/holdfast-lock/holdfast/"
	internal := []string{"clienthook", "relay", "clientconf", "duration", "textfile", "redact", "jobs"}
	for _, dep := range strings.Fields(string(out)) {
		if dep != module+"client" && !strings.HasPrefix(dep, module+"client/") && dep != module+"wire" && dep != module+"wire/tcp" &&
			!slices.Contains(internal, strings.TrimPrefix(dep, module+"internal/")) && !strings.HasPrefix(dep, "golang.org/x/sys/") {
			t.Errorf("the client depends on %s", dep)
		}
	}
}

func TestClockIsMonotonic(t *testing.T) {
	a := clock.Now()
	if b := clock.Now(); b < a || a <= 0 {
		t.Errorf("%v, then %v", a, b)
	}
}
