//go:build integration && nightly

package clustertest

import (
	"strings"
	"testing"
)

// TestNodesPage follows "Replace, move, add and remove nodes" under a job and its rival, and compares each sample with
// the real output.
func TestNodesPage(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const page, replace, remove = "nodes.md", "Replace a lost node", "Remove a node"
	h := startHosts(t, 1, 2, 3, 4, 8)
	h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+shellBlocks(t, "setup.md", "Start the nodes")[0])
	h.eventually(0, "", "holdfast leader transfer n1")
	h.startJob("job", "4m")
	follow := func(heading string) {
		t.Helper()
		h.expect(0, sampleOf(t, page, heading), asOps+"exec 2>&1\n"+shellBlocks(t, page, heading)[0])
	}

	checks := transcriptOf(t, page, replace)
	h.on("10.0.0.3", 0, "", crash)
	h.eventually(0, checks[0].output, checks[0].command)
	follow(replace)
	h.eventually(0, checks[1].output, checks[1].command)
	follow("Update the clients")

	h.on("10.0.0.8", 0, "", "ip addr flush dev eth0; ip addr add 10.0.0.7/24 dev eth0")
	h.expect(0, "", "mv 10.0.0.8 10.0.0.7; sed -i s/10.0.0.8/10.0.0.7/ prod/client-hosts")
	follow("Move a node")
	follow("Add nodes")

	removal := transcriptOf(t, page, remove)[0]
	h.expect(0, removal.output, asOps+removal.command)
	h.expect(77, "unknown member", asOps+removal.command)
	h.on("10.0.0.4", 0, "", "systemctl disable --now holdfast")
	h.expect(0, "", asOps+strings.Join([]string{
		"sed -i /n4=/d prod/cluster.yaml; sed -i '/^  n4:/,/admin:/d' prod/access.yaml",
		inlineCommand(t, page, remove, "holdfast setup"),
		asOps + inlineCommand(t, page, remove, "--expect-voters"),
	}, "\n"))
	h.expectRivals("job")
}
