//go:build integration

package clustertest

import (
	"strings"
	"testing"
)

// TestRebuildFromBackup rebuilds on one new disk, under two jobs of which the backup lacks one. The old majority
// returns afterward.
func TestRebuildFromBackup(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	r := &recoveryRun{hosts: startRecoveryHosts(t)}
	startJob := func(key string) {
		StartProcess(t, r.env, "sh", "-c", `cd "$HOSTS"; `+asOps+
			`holdfast lock $0 --lease 90s -- sh -c "touch $0.runs; until [ -e finish ]; do sleep 0.2; done"; echo $? >$0.code`, key)
		r.eventually(0, "", "test -e "+key+".runs")
	}
	startJob("saved")
	command := shellBlocks(t, "rebuild.md", rebuild)[0]
	r.fails(command, 78, "nothing was stopped: n. is the leader")
	r.run("holdfast snapshot save - | gzip >locks.tar")
	startJob("missing")

	r.on("10.0.0.2", 0, "", crash)
	r.on("10.0.0.3", 0, "", crash)
	r.on("10.0.0.1", 0, "", crash+newDisk+"chmod 700 /var/lib/holdfast")
	r.fails(command, 78, "nothing was stopped: .*the backup is not newer")

	r.run("touch 10.0.0.2/off 10.0.0.3/off")
	r.on("10.0.0.1", 0, "", "echo 'memory-budget: 1MiB' >>/etc/holdfast/holdfast.yaml")
	r.on("10.0.0.1", 0, `"memory_budget":1048576,"stores_pause":true`, "holdfast examine-host prod n1 /var/lib/holdfast")
	r.on("10.0.0.1", 0, "", "sed -i /^memory-budget/d /etc/holdfast/holdfast.yaml")
	r.expect(0, `(?s)written to n1.*locks +2\n.*lease +24h0m0s.*voters: n1\n.*"holdfast pause 7h1m0s"`, "yes | "+command)
	r.fails("holdfast acquire missing --lease 15s --wait 0", 73, "")
	r.expect(0, "from n1 already", command)

	// The same line while n1 reboots, and n2 is back with its old data. That data is given up, so only n1's can be in the way.
	r.run("touch 10.0.0.1/off; rm 10.0.0.2/off")
	r.on("10.0.0.1", 0, "", crash)
	r.fails(strings.TrimSpace(command)+" --reverted n2 --yes", 78, `nothing was stopped: .*disks of n1 n3.*--lost-dir /var/lib/holdfast/recovered-from-n1-\w+ only`)
	r.run("rm 10.0.0.1/off; touch 10.0.0.2/off")

	// The same line after n1 has booted without its volume.
	r.on("10.0.0.1", 0, "", newDisk)
	r.fails(strings.TrimSpace(command)+" --yes", 78, `nothing was stopped: .*not mounted.*--lost-dir /var/lib/holdfast/recovered-from-n1-\w+ only`)
	r.on("10.0.0.1", 0, "", "umount /var/lib/holdfast; systemctl start holdfast")

	r.on("10.0.0.2", 0, "", "systemctl start holdfast")
	r.on("10.0.0.3", 0, "", "systemctl start holdfast")
	r.eventually(0, "(?s)n2 +superseded.*n3 +superseded", "holdfast status")
	r.run("rm 10.0.0.2/off 10.0.0.3/off; " + addHosts)
	r.eventually(0, "^74", "cat missing.code")
	r.finish()
	r.expect(0, "\nsaved ", asOps+"holdfast locks; touch finish")
	r.eventually(0, "^0", "cat saved.code")
}
