//go:build integration

package clustertest

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// layers are the boxes in the picture of docs/internals/architecture.md, by their row from the bottom.
var layers = [][][]string{
	{{"fsm/...", "wire/..."}},
	{{"internal/..."}},
	{{"cluster/..."}, {"client/..."}},
	{{"cmd/...", "docs/...", "holdfasttest"}}, // deploy is a module of its own, which this one cannot import
}

// harnesses may import from any layer.
var harnesses = []string{"internal/tests/...", "internal/testutil/...", "internal/bench/..."}

// TestImportRules checks the layering of the module, including indirect imports. Test files are exempt.
func TestImportRules(t *testing.T) {
	t.Parallel()
	deps := dependencies(t)
	for pkg := range deps {
		row, box := layerOf(t, pkg)
		for _, dep := range deps[pkg] {
			depRow, depBox := layerOf(t, dep)
			isBelow := depRow < row || (depRow == row && depBox == box)
			isException := matchesAny(harnesses, pkg) || (pkg == "wire/tcp" && dep == "internal/redact")
			if !isBelow && !isException {
				t.Errorf("%s imports %s, which is not below it in docs/internals/architecture.md", pkg, dep)
			}
		}
	}

	const storage, transport = "cluster/internal/storage/...", "cluster/internal/transport/..."
	const suite, command = "client/conformance/internal/", "cmd/holdfast/internal/"
	for _, rule := range []struct {
		why             string
		from, forbidden []string
	}{
		{"storage depends on neither the transport nor the node", []string{storage}, []string{transport, "cluster"}},
		{"the transport depends on neither storage nor the node", []string{transport}, []string{storage, "cluster"}},
		{"the binary and the libraries contain no test harness", []string{"cmd/...", "client", "client/fence", "client/shards", "wire/..."}, []string{
			"internal/testutil/...", "internal/tests/...", "holdfasttest", "client/conformance/...", "client/internal/script",
		}},
		{"what the commands share depends on no command", []string{command + "cli", command + "connect", command + "table", command + "logging"}, []string{command + "*cmd"}},
		{"the suite judges the Go client without its help", []string{suite + "adapter", "client/internal/script", suite + "faulty"}, []string{"client"}},
	} {
		unused := slices.Concat(rule.from, rule.forbidden)
		for pkg := range deps {
			unused = slices.DeleteFunc(unused, func(pattern string) bool { return matchesPackage(pattern, pkg) })
			for _, dep := range deps[pkg] {
				if matchesAny(rule.from, pkg) && matchesAny(rule.forbidden, dep) {
					t.Errorf("%s imports %s, but %s", pkg, dep, rule.why)
				}
			}
		}
		if len(unused) > 0 {
			t.Errorf("%s match no package: update the rule", unused)
		}
	}
}

// dependencies returns each package of the module with those that it depends on, by their paths inside the module.
func dependencies(t *testing.T) map[string][]string {
	out, err := runIn("../../..", "go", "list", "-tags", "hashicorpmetrics", "-f", `{{.ImportPath}} {{join .Deps " "}}`, "./...")
	if err != nil {
		t.Fatal(err)
	}

	deps := map[string][]string{}
	for line := range strings.Lines(out) {
		var own []string
		for _, path := range strings.Fields(line) {
			if pkg, ok := strings.CutPrefix(path, modulePath+"/"); ok {
				own = append(own, pkg)
			}
		}
		if len(own) > 0 {
			deps[own[0]] = own[1:]
		}
	}
	return deps
}

func layerOf(t *testing.T, pkg string) (row, box int) {
	for row, boxes := range layers {
		if box := slices.IndexFunc(boxes, func(patterns []string) bool { return matchesAny(patterns, pkg) }); box >= 0 {
			return row, box
		}
	}
	t.Fatalf("%s belongs to no layer of docs/internals/architecture.md", pkg)
	return 0, 0
}

// matchesPackage reports whether pkg is the package pattern, or below it if pattern ends in "/...".
func matchesPackage(pattern, pkg string) bool {
	root, isTree := strings.CutSuffix(pattern, "/...")
	same, _ := filepath.Match(root, pkg)
	return same || (isTree && strings.HasPrefix(pkg, root+"/"))
}

func matchesAny(patterns []string, pkg string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matchesPackage(pattern, pkg) })
}
