//go:build integration && nightly && kubernetes

package tests

import (
	"strings"
	"testing"
)

// TestLiveDrill runs the manual's drill under a job, with TLS and without. "make test-kubernetes" runs it.
func TestLiveDrill(t *testing.T) {
	confined := t.Run("confine", checkConfine)
	if !confined {
		return
	}
	c := newLiveCluster(t)
	t.Run("TLS", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.step("install with TLS", installForDrill)
		r.step("deploy the application", deployApplication)
		r.whileHeld("test each voter", testEachVoter)
		r.whileHeld("run a drill", runDrill)
	})
	t.Run("defaults", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		withoutAccess, _, _ := strings.Cut(example(t, drillsPage, "### On Kubernetes", "yaml"), "access:")
		r.set(withoutAccess)
		r.step("install", installRelease)
		r.step("deploy the application", deployWithoutCredentials)
		r.whileHeld("test each voter", testEachVoter)
		r.whileHeld("run a drill", runDrill)
	})
}

func testEachVoter(r *liveRelease) {
	out := r.run(documented(r.t, "drills.md", "## Test each voter", "```sh\n([^`]*)")[1])
	if strings.Count(out, " passed; ") != 3 || strings.Contains(out, "warning") {
		r.t.Fatal("not every voter has passed under the job, without a warning")
	}
}

// installForDrill installs the release of the application's example, with the drill's values.
func installForDrill(r *liveRelease) {
	prepareTLS(r)
	r.set(example(r.t, drillsPage, "### On Kubernetes", "yaml"))
	installRelease(r)
}

func runDrill(r *liveRelease) {
	const pods = "kubectl -n locks get pods locks-holdfast-0 locks-holdfast-1 locks-holdfast-2 -o jsonpath='{.items[*].metadata.uid}'"
	before := r.run(pods)
	out := r.run(r.commands(drillsPage, "### On Kubernetes", "--allow 500ms", "--allow 20s"))
	if !strings.Contains(out, "; 0 expired during it") {
		r.t.Fatal("the drill does not report that the application's grants have survived")
	}
	for uid := range strings.FieldsSeq(r.run(pods)) {
		if strings.Contains(before, uid) {
			r.t.Fatalf("the drill has passed without replacing pod %s", uid)
		}
	}
	r.run(r.commands(drillsPage, "#### Fetch the report"))
	r.run("grep '<title>Failover drill: passed' holdfast-drill.html")
}
