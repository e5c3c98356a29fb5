//go:build kubernetes

package tests

import (
	"strings"
	"testing"
)

// TestLiveDrill runs the manual's drill on a release with TLS, under a job. "make test-kubernetes" runs it.
func TestLiveDrill(t *testing.T) {
	confined := t.Run("confine", checkConfine)
	if !confined {
		return
	}
	r := newLiveRelease(t, newLiveCluster(t))
	r.step("install with TLS", installForDrill)
	r.step("deploy the application", deployApplication)
	r.whileHeld("run a drill", runDrill)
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
