//go:build integration

package clustertest

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestImportRules checks the layering of the module, including indirect imports. Test files are exempt.
func TestImportRules(t *testing.T) {
	t.Parallel()
	out, err := runIn("../../..", "go", "list", "-tags", "hashicorpmetrics", "-f", `{{.ImportPath}} {{join .Deps " "}}`, "./...")
	if err != nil {
		t.Fatal(err)
	}
	// match reports whether pkg is the package pattern, or below it if pattern ends in "/...".
	match := func(pattern, pkg string) bool {
		root, tree := strings.CutSuffix(modulePath+"/"+pattern, "/...")
		same, _ := filepath.Match(root, pkg)
		return same || tree && strings.HasPrefix(pkg, root+"/")
	}
	const storage, transport = "cluster/internal/storage/...", "cluster/internal/transport/..."
	const suite, command = "client/conformance/internal/", "cmd/holdfast/internal/"
	for _, rule := range []struct {
		why             string
		from, forbidden []string
	}{
		{"storage depends on neither the transport nor the node", []string{storage}, []string{transport, "cluster"}},
		{"the transport depends on neither storage nor the node", []string{transport}, []string{storage, "cluster"}},
		{"servers do not depend on the client", []string{"cluster/...", "fsm/...", "wire/..."}, []string{"client/..."}},
		{"nodes run no Lua", []string{"cluster/...", "cluster/node"}, []string{"cmd/holdfast/internal/redisgateway"}},
		{"the binary and the libraries contain no test harness", []string{"cmd/...", "client", "client/fence", "wire/..."}, []string{
			"internal/testutil/...", "holdfasttest", "internal/tests/clustertest/...", "internal/testutil/certtest", "internal/testutil/logtest",
			"client/conformance/...", "client/internal/script",
		}},
		{"what the commands share depends on no command", []string{command + "cli", command + "connect", command + "table", command + "logging"}, []string{command + "*cmd"}},
		{"the suite judges the Go client without its help", []string{suite + "adapter", "client/internal/script", suite + "faulty"}, []string{"client"}},
	} {
		for _, pattern := range slices.Concat(rule.from, rule.forbidden) {
			if !slices.ContainsFunc(strings.Fields(out), func(pkg string) bool { return match(pattern, pkg) }) {
				t.Errorf("%s matches no package: update the rule", pattern)
			}
		}
		for line := range strings.Lines(out) {
			pkgs := strings.Fields(line) // a package, then its dependencies
			if !slices.ContainsFunc(rule.from, func(p string) bool { return match(p, pkgs[0]) }) {
				continue
			}
			for _, dep := range pkgs[1:] {
				if slices.ContainsFunc(rule.forbidden, func(p string) bool { return match(p, dep) }) {
					t.Errorf("%s imports %s, but %s", pkgs[0], dep, rule.why)
				}
			}
		}
	}
}
