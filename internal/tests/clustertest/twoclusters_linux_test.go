//go:build integration

package clustertest

import (
	"regexp"
	"strings"
)

// These slips of TestRecoverySlips lead to the rows of "Two clusters" that its other slips do not reach.

const (
	keepOneCluster     = "Keep one cluster"
	restartKeptCluster = "Restart the cluster that you keep"
)

// keepSurvivor follows "Keep one cluster" for the recovered n1, up to the other nodes' data.
func (r *recoveryRun) keepSurvivor() {
	r.t.Helper()
	script := shellBlocks(r.t, "damaged-nodes.md", restartKeptCluster)[0]
	script = regexp.MustCompile(`(?m)(10.0.0.3 '.*) && sudo holdfast reinstate [^']*`).ReplaceAllString(script, "$1")
	r.run(strings.NewReplacer("10.0.0.1", "10.0.0.2", "10.0.0.2", "10.0.0.1", "push n1", "push n2 n3", "start n2 n3", "start n1",
		"/var/lib/holdfast", "/var/lib/holdfast/recovered").Replace(script))
}

// The recovery was needless: n2 and n3 return with their data, and give way. Neither is a quorum alone.
func keepOldMajority(r *recoveryRun) {
	r.follow(1, 2, 3, 4, 5)
	r.on("10.0.0.2", 0, "", "umount /var/lib/holdfast; HOLDFAST_DATA_DIR=/var/lib/holdfast systemctl start holdfast")
	r.bootOldNode()
	r.eventually(0, `(?s)n2 +superseded.*n3 +superseded`, "holdfast status")

	r.run(inlineCommand(r.t, "damaged-nodes.md", keepOneCluster, "holdfast snapshot save"))
	r.run("sed -i /data-dir:/d prod/cluster.yaml")
	for range 2 {
		r.expect(0, `\nlong `, asOps+shellBlocks(r.t, "damaged-nodes.md", restartKeptCluster)[0])
	}
	r.moveAside("10.0.0.1", "10.0.0.2,10.0.0.3")
	r.eventually(0, "", "holdfast pause 1h") // the final checks expect a pause, and only the other cluster has stored one
}

// The recovery was needless, but a job runs under one of its grants, which the old cluster lacks.
func keepOldClusterWithPause(r *recoveryRun) {
	r.follow(1, 2, 3, 4, 5)
	r.run("holdfast pause end")
	r.startJob("theirs", "60s")
	r.bootOldNode()
	r.eventually(0, `n3 +superseded`, "holdfast status")

	r.run(stopAll)
	r.on("10.0.0.2", 0, "", "umount /var/lib/holdfast")
	r.recoverOnN2("damaged-nodes.md", "Recover the cluster that you keep")
	r.chooseAnotherName()
	r.follow(1, 2, 3, 4, 5, 6)
	r.expectPauseUnderEveryLeader()
	r.expectStopped("theirs")

	r.run("holdfast pause end")
	r.expectRivals("", "theirs")
	r.run("holdfast pause 1h") // the final checks expect a pause
}

// The old majority has served a job beside the recovered n1, whose cluster is kept. From its present directory, n1 would lead
// alone and grant that job's key at once. The operator first reuses that directory's name, and then skips step 4.
func keepRecoveryWithoutSettings(r *recoveryRun) {
	r.follow(1, 2, 3, 4, 5)
	r.run("holdfast pause end; ssh 10.0.0.1 systemctl stop holdfast")
	r.on("10.0.0.2", 0, "", "umount /var/lib/holdfast; HOLDFAST_DATA_DIR=/var/lib/holdfast systemctl start holdfast")
	r.bootOldNode()
	r.run("holdfast status --wait 1m")
	r.startJob("theirs", "60s")
	r.run(stopAll)

	r.fails(r.steps[3], 70, "has stored no pause")
	r.chooseAnotherName()
	r.steps[3] = strings.Replace(r.steps[3], "recover /var/lib/holdfast ", "recover --pause 24h1m /var/lib/holdfast/recovered ", 1)
	r.follow(3)
	r.fails(r.steps[5], 1, "^$")
	r.on("10.0.0.1", 3, "", "systemctl is-active holdfast")

	r.follow(4, 5, 6)
	r.expectPauseUnderEveryLeader()
	r.expectStopped("theirs")
	r.run("holdfast pause end")
	r.expectRivals("", "theirs")
	r.run("holdfast pause 1h") // the final checks expect a pause
}

// All nodes have formed an empty cluster, and two still run it when the recovered node starts.
func keepRecoveryBesideEmptyCluster(r *recoveryRun) {
	r.follow(1, 2, 4)
	r.expect(0, "", asOps+"sed -i 's/join-only: true/join-only: false/' prod/cluster.yaml\n"+startAll+"holdfast status --wait 1m --expect-voters 3")
	r.on("10.0.0.1", 0, "", "systemctl stop holdfast; mv /var/lib/holdfast/recovered /var/lib/holdfast/aside.empty")
	r.expect(69, "", asOps+"holdfast status --wait 1m\n"+r.steps[3]+"\n"+statusWait.ReplaceAllString(r.steps[5], "--wait 1s"))
	r.eventually(69, `n1 +superseded`, "holdfast status")

	r.expect(0, "", "sed -i /join-only/d prod/cluster.yaml")
	r.keepSurvivor()
	r.moveAside("10.0.0.2", "10.0.0.1")
	r.moveAside("10.0.0.3", "10.0.0.1")
}

// A second survivor is recovered while it cannot reach the first.
func keepOneOfTwoServing(r *recoveryRun) {
	r.follow(1, 2, 3, 4, 5)
	r.on("10.0.0.3", 0, "", "ip route add unreachable 10.0.0.1")
	r.expect(0, "", asOps+r.onN3(3)+"\n"+r.onN3(5))
	r.on("10.0.0.3", 0, "", "ip route del unreachable 10.0.0.1")
	r.eventually(69, "can grant the same keys", "holdfast status --admin-endpoints 10.0.0.1")

	r.run("ssh 10.0.0.3 systemctl stop holdfast") // no client has used it, so n1 keeps running
	r.moveAside("10.0.0.3", "10.0.0.1")
	r.follow(6)
}

// The recovered cluster expects n3 at another address.
func stopUnlistedOldNode(r *recoveryRun) {
	r.follow(1, 2, 3, 4, 5)
	r.on("10.0.0.1", 0, "", "HOLDFAST_PEERS=n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.9 systemctl restart holdfast")
	r.bootOldNode()
	r.eventually(69, "does not list n3", "holdfast status --admin-endpoints 10.0.0.3")

	r.run("ssh 10.0.0.3 systemctl stop holdfast; holdfast status --wait 1m; ssh 10.0.0.1 systemctl restart holdfast")
	r.follow(6)
}
