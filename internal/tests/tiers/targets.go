package main

import (
	"slices"
	"strings"
)

// A route gives a target the tests of one tier in some directories. As for the go command, "/..." includes the
// subdirectories.
type route struct {
	target string
	tier   tier
	dirs   []string
}

// routes is searched in order. The last route of each tier takes every directory, so each test has a target.
var routes = []route{
	{"test-system", fast, []string{"cluster", "internal/tests/systemtest"}},
	{"test", fast, []string{"..."}},

	{"test-conformance", integration, []string{"client/conformance"}},
	{"test-deploy", integration, []string{"deploy/..."}},
	{"test-modules", integration, []string{
		".ci/...", "client/examples/...", "client/gocronlock", "cmd/holdfast/internal/browser", "cmd/holdfast/internal/redisgateway/libraries",
	}},
	{"test-processes", integration, []string{"..."}},

	{"test-hosts", nightly, []string{"internal/tests/clustertest", "docs/tests", "cmd/holdfast/internal/shapes"}},
	{"test-jobs", nightly, []string{"client/conformance"}},
	{"test-recipes", nightly, []string{"cmd/holdfast/internal/redisgateway/libraries"}},
	{"test-rollouts", nightly, []string{"deploy/tests"}},
	{"test-packaging", nightly, []string{"deploy/..."}},
	{"test-mutants", nightly, []string{"internal/tests/mutants"}},
	{"test-cases", nightly, []string{"..."}},

	{"test-kubernetes", kubernetes, []string{"..."}},
}

// targets returns the targets that run a test. The tiers before the nightly one pass -short, so the nightly tier runs a
// shortened test again, with all its cases.
func (t test) targets() (targets []string) {
	add := func(in tier) {
		takes := func(r route) bool { return r.tier == in && slices.ContainsFunc(r.dirs, t.isIn) }
		if i := slices.IndexFunc(routes, takes); i >= 0 {
			targets = append(targets, routes[i].target)
		}
	}

	add(t.tier)
	if t.shortened && (t.tier == fast || t.tier == integration) {
		add(nightly)
	}
	return targets
}

// isIn reports whether the test is in a file, a directory, or a tree that ends with "...".
func (t test) isIn(pattern string) bool {
	if tree, isTree := strings.CutSuffix(pattern, "..."); isTree {
		return strings.HasPrefix(t.file, tree)
	}
	return pattern == t.file || pattern == t.dir()
}
