//go:build kubernetes

package tests

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestLiveDrill runs the manual's drill on a release with TLS, under a job. "make test-kubernetes" runs it.
func TestLiveDrill(t *testing.T) {
	confined := t.Run("confine", checkConfine)
	if !confined {
		return
	}
	r := newLiveRelease(t, newLiveCluster(t))
	r.step("install the last release with TLS", installLastRelease)
	r.step("deploy the application", deployApplication)
	r.whileHeld("run a drill", runDrill)
}

func runDrill(r *liveRelease) {
	const credentials = "export HOLDFAST_TLS_CA=certs/ca.pem HOLDFAST_TLS_CERT=certs/ops.pem HOLDFAST_TLS_KEY=certs/ops-key.pem\n"
	base := testport.Reserve(r.t, 24)
	script := r.commands(drillsPage, "### On Kubernetes", "--allow 2s", "--allow 20s")
	script = regexp.MustCompile(`\b174\d\d\b`).ReplaceAllStringFunc(script, func(text string) string {
		port, _ := strconv.Atoi(text)
		return strconv.Itoa(base + port - 17420)
	})
	const pods = "kubectl -n locks get pods locks-holdfast-0 locks-holdfast-1 locks-holdfast-2 -o jsonpath='{.items[*].metadata.uid}'"
	before := r.run(pods)
	out := r.run(credentials + script)
	if !strings.Contains(out, "; 0 expired during it") {
		r.t.Fatal("the drill does not report that the application's grants have survived")
	}
	for uid := range strings.FieldsSeq(r.run(pods)) {
		if strings.Contains(before, uid) {
			r.t.Fatalf("the drill has passed without replacing pod %s", uid)
		}
	}
	r.checkCluster()
}
