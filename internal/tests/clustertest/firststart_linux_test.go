//go:build integration && nightly

package clustertest

import "testing"

// TestFirstStartByHand forms a cluster on hosts that cluster.sh has not started, and that therefore lack join-only.
func TestFirstStartByHand(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	h := startHosts(t, 1, 2, 3)
	h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+"prod/cluster.sh push")
	bootEmpty := func() {
		t.Helper()
		for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
			h.on(host, 0, "", newDisk+"\nsystemctl enable --now holdfast")
		}
		h.eventually(69, `(?s)n1 is not ready: [^\n]*holdfast init.*n2 is not ready: [^\n]*holdfast init.*n3 is not ready: [^\n]*holdfast init`,
			"holdfast status")
	}

	version := samplePattern(blocksOf(t, "install.md", "Get the program", "text")[1])
	h.on("10.0.0.1", 0, version, inlineCommand(t, "install.md", "Get the program", "version"))
	for _, step := range transcriptOf(t, "install.md", "systemd") {
		h.on("10.0.0.1", 0, step.output, step.command)
	}
	h.on("10.0.0.1", 0, "", "systemctl stop holdfast")

	bootEmpty()
	h.expect(77, "may not make this change", ". prod/clients/billing/holdfast.env; holdfast init")
	firstStart := ". /etc/holdfast/holdfast.env\n" + shellBlocks(t, "install.md", "The first start")[0]
	h.on("10.0.0.2", 0, sampleOf(t, "install.md", "The first start"), firstStart)
	h.on("10.0.0.3", 0, "formed already", firstStart)
	h.expect(0, "", asOps+"holdfast acquire held --lease 1h")

	h.expect(0, "", stopAll)
	bootEmpty()
	h.expect(69, "", asOps+"holdfast acquire held --lease 1h --wait 0 --connect-timeout 10s")
}
