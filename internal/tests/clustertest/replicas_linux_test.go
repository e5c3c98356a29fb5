//go:build integration && nightly

package clustertest

import (
	"strings"
	"testing"
)

// TestReplicasPage runs the commands of "Replicas differ" for hosts. Package systemtest tests the remedies with damaged
// tables and running jobs.
func TestReplicasPage(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const page, onHosts = "replicas.md", "On hosts"
	h := startRecoveryHosts(t)
	h.expect(0, "", asOps+"holdfast leader transfer n1")
	search := "for i in 1 2 3; do cp 10.0.0.$i/home/service.log n$i.log; done\n" + shellBlocks(t, page, "Find the damaged node")[0]
	h.expect(0, "n1.log:.*leading", search)

	pauseAndStop := shellBlocks(t, page, onHosts)[0]
	for range 2 {
		h.expect(0, "paused grants for 24h1m", pauseAndStop)
		h.on("10.0.0.1", 3, "", "systemctl is-active holdfast")
		h.expect(0, "grants no new locks", asOps+"holdfast status --wait 1m")
	}
	moveAside := shellBlocks(t, "damaged-nodes.md", "Move a node's data aside")[0]
	h.on("10.0.0.1", 0, "grants no new locks", ". /etc/holdfast/holdfast.env\n"+strings.Replace(moveAside, "10.0.0.1", "10.0.0.3", 1))
	h.expect(0, "", asOps+"holdfast renew long $(jq -r .token grant) --lease 7h")

	// Now only n3 is intact, and the others have outvoted it.
	h.expect(0, "", stopAll)
	h.on("10.0.0.3", 0, "", "echo 'lock table diverged: at index 9' >/var/lib/holdfast/DIVERGED")
	h.expect(0, `(?s)survivor +n3.*voters: n1 n2 n3\n`, "prod/cluster.sh recover --reverted n1,n2 --backup locks.tar --yes")
	h.finish()
}

// The damaged leader n1 has refused the pause, so an intact node is recovered with one.
func TestReplicasPageWithoutPause(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	r := newRecoveryRun(t)
	r.run("holdfast leader transfer n1")
	r.startJob("job", "10m")
	r.eventually(0, "", `holdfast status -o json | jq -e 'all(.grants == 2)'`)

	r.run("for host in 10.0.0.3 10.0.0.2 10.0.0.1; do ssh $host systemctl stop holdfast; done")
	r.recoverOnN2("replicas.md", "On hosts")
	r.follow(1, 2, 3, 4, 5, 6)
	r.expectPauseUnderEveryLeader()
	r.finish()
	r.expectRivals("job")
}
