//go:build integration

package clustertest

import (
	"strings"
	"testing"
)

// TestClearMountPoints follows "After a boot without the volumes", once the nodes have formed a cluster under their mount points.
func TestClearMountPoints(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const n1, n2, n3 = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	h := startRecoveryHosts(t)
	reboot := func(script string) {
		t.Helper()
		h.expect(0, "", stopAll)
		for _, host := range []string{n1, n2, n3} {
			h.on(host, 0, "", script+"; systemctl start holdfast")
		}
		h.expect(0, "", asOps+"holdfast init && holdfast status --wait 1m --expect-voters 3")
	}
	// The hosts lack join-only, and an operator runs init by mistake. The second mount keeps the volume's files while it is unmounted.
	reboot("sed -i /^join-only/d /etc/holdfast/holdfast.yaml; mkdir /var/lib/disk; mount --bind /var/lib/holdfast /var/lib/disk; umount /var/lib/holdfast")
	h.expect(0, "", asOps+"holdfast acquire long --lease 15s --wait 0")
	reboot("mount --bind /var/lib/disk /var/lib/holdfast")

	clearUp := ". /etc/holdfast/holdfast.env\n" + shellBlocks(t, "damaged-nodes.md", "After a boot without the volumes")[0]
	const stillRuns = "systemctl is-active holdfast; mountpoint /var/lib/holdfast"

	// Nothing could mount the volume again.
	h.on(n1, 1, "", "touch /etc/fstab; "+clearUp)
	h.on(n1, 0, "", stillRuns)
	h.on(n1, 0, "", "echo /var/lib/disk /var/lib/holdfast none bind >/etc/fstab")

	// The quorum needs n1.
	h.on(n2, 0, "", "systemctl stop holdfast")
	h.on(n1, 69, "", strings.Replace(clearUp, "--wait 1m", noWait, 1))
	h.on(n1, 0, "", stillRuns)
	h.on(n2, 0, "", "systemctl start holdfast")

	for range 2 {
		h.on(n1, 0, "", clearUp)
		h.on(n1, 0, "", stillRuns+"; test -e /var/lib/holdfast/node.json; ls /var/lib/holdfast.aside.*/node.json")
		h.expect(0, "", asOps+"holdfast renew long $(jq -r .token grant)")
	}
	h.on(n1, 0, "^$", "systemctl stop holdfast; umount /var/lib/holdfast; ls -A /var/lib/holdfast")
}
