//go:build integration

package tests

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// TestEmergencySamples loses a quorum, recovers it and boots an old node, and compares each sample with the real output.
// Package clustertest runs the procedures on hosts, and package recovery compares the samples of "cluster.sh recover".
func TestEmergencySamples(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, 3)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	work, dataDir := t.TempDir(), n1.Dir
	admins := n1.Admin + "," + n2.Admin + "," + n3.Admin
	ids := regexp.MustCompile(`\b[0-9a-f]{16,}`)

	prints := func(command, sample string) error {
		command = strings.NewReplacer("10.0.0.1,10.0.0.2,10.0.0.3", admins, "/var/lib/holdfast", dataDir).Replace(command)
		cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
		cmd.Dir = work
		cmd.Env = append(shellEnv(t, n1), "HOLDFAST_ADMIN_ENDPOINTS="+admins)
		out, _ := cmd.CombinedOutput() // without a leader, the status fails
		got := strings.NewReplacer(dataDir, "/var/lib/holdfast", "cluster "+c.Name, "cluster prod").Replace(string(out))
		return hasSampleLines(ids.ReplaceAllString(got, "ID"), ids.ReplaceAllString(shownOutput(sample), "ID"))
	}
	check := func(command, sample string) {
		t.Helper()
		if err := prints(command, sample); err != nil {
			t.Fatalf("%s: %v", command, err)
		}
	}
	await := func(page, heading string) {
		t.Helper()
		step := transcript(t, page, heading)[0]
		clustertest.Eventually(t, func() error { return prints(step.command, step.output) })
	}

	c.Obtain("billing/import", 240)
	c.Obtain("billing/report", 240)
	c.WaitApplied(n1)
	await("docs/damaged-nodes.md", "Missing files")

	n2.Kill()
	n3.Kill()
	await("docs/emergency.md", "Look at the cluster")

	n1.Kill()
	page := read(t, "docs/manual-recovery.md")
	samples := codeBlocks(sectionOf(page, "Recover from a survivor"), "text")
	withoutEntry := regexp.MustCompile(`.*\n$`).ReplaceAllString(samples[0].code, "") // the last operation varies
	check("holdfast inspect /var/lib/holdfast --entries 1", withoutEntry)

	settings := "HOLDFAST_DATA_DIR=/var/lib/holdfast HOLDFAST_NODE_ID=n1 HOLDFAST_CLUSTER_NAME=" + c.Name +
		" HOLDFAST_PEER_ADDR=" + n1.Peer + " HOLDFAST_PEERS=n1=" + n1.Peer
	check(settings+" holdfast recover --from-backup - /var/lib/holdfast/recovered <locks.rescue.tar && rm -r /var/lib/holdfast/recovered",
		codeBlocks(sectionOf(page, "Without a survivor"), "text")[0].code)
	check("holdfast recover /var/lib/holdfast /var/lib/holdfast/recovered", samples[1].code)

	for _, n := range []*clustertest.Node{n1, n2} {
		n.Dir += "/recovered"
		n.Flags = append(n.Flags, "--join-only")
		n.Start()
	}
	n3.Start()
	await("docs/damaged-nodes.md", "Two clusters")
}
