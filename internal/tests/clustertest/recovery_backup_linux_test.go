//go:build integration && nightly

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
	r.startJob("saved", "90s")
	command := shellBlocks(t, "recovery.md", rebuild)[0]
	r.fails(command, 78, "nothing was stopped: n. is the leader")
	r.run("holdfast snapshot save - | gzip >locks.tar")
	r.startJob("missing", "90s")

	r.on("10.0.0.2", 0, "", crash)
	r.on("10.0.0.3", 0, "", crash)
	r.on("10.0.0.1", 0, "", crash+newDisk+"chmod 700 /var/lib/holdfast")
	r.fails(command, 78, "nothing was stopped: .*the backup is not newer")

	r.run("touch 10.0.0.2/off 10.0.0.3/off")
	r.on("10.0.0.1", 0, "", "echo 'memory-budget: 1MiB' >>/etc/holdfast/holdfast.yaml")
	r.on("10.0.0.1", 0, `"memory_budget":1048576,`, "holdfast examine-host prod n1 /var/lib/holdfast")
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
	r.expectStopped("missing")
	r.finish()
	r.expectRivals("saved", "missing")
}

// TestRebuildWithoutScript follows "Without a survivor", with slips, while jobs run and their rivals wait.
func TestRebuildWithoutScript(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*recoveryRun){"backup": rebuildOnTwoHosts, "empty": rebuildEmpty} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !inNetworkNamespace(t) {
				return
			}
			r := newRecoveryRun(t)
			r.steps[3] = shellBlocks(t, "manual-recovery.md", noSurvivor)[0]
			test(r)
		})
	}
}

// All disks are lost. The operator first skips step 3, and then runs it on two hosts.
func rebuildOnTwoHosts(r *recoveryRun) {
	r.startJob("saved", "10m")
	r.run("holdfast snapshot save - | gzip >locks.tar")
	r.startJob("missing", "60s")
	for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		r.on(host, 0, "", crash+newDisk+"chmod 700 /var/lib/holdfast")
	}

	r.run(strings.ReplaceAll(r.steps[4], "recovered", "skipped"))
	r.fails(strings.ReplaceAll(r.steps[5], "recovered", "skipped"), 69, "")

	r.follow(1)
	r.expect(0, `(?s)with 2 locks.*until 24h1m0s after.*"holdfast pause 7h1m0s"`, r.steps[3])
	r.fails(r.steps[3], 70, "already exists")
	r.run(strings.ReplaceAll(r.steps[3], "10.0.0.1", "10.0.0.2"))
	r.follow(4, 5)
	r.run("ssh 10.0.0.2 systemctl start holdfast")
	r.eventually(0, "", "ssh 10.0.0.2 test -e /var/lib/holdfast/recovered/SUPERSEDED")

	// Both nodes give way only if they start within moments, which no test can force. So n1 gets a copy of the mark.
	r.run(`mark=/var/lib/holdfast/recovered/SUPERSEDED
ssh 10.0.0.2 cat $mark | ssh 10.0.0.1 "systemctl stop holdfast; cat >$mark; chown holdfast $mark; systemctl start holdfast"`)
	r.eventually(69, `(?s)n1 +superseded.*n2 +superseded`, "holdfast status")

	repair := shellBlocks(r.t, "manual-recovery.md", twoHosts)[0]
	r.run(repair)
	r.follow(6)
	r.fails(repair, 1, "^$") // a repeat stops no member

	r.expectPauseUnderEveryLeader()
	r.expectStopped("missing")
	r.finish()
	r.expectRivals("saved", "missing")
}

// There is no backup, and the old majority returns afterward. The leader rightly lacks the lock "long", so this test cannot use
// recoveryRun.run.
func rebuildEmpty(r *recoveryRun) {
	r.startJob("lost", "60s")
	r.on("10.0.0.1", 0, "", crash+newDisk)
	r.on("10.0.0.2", 0, "", crash)
	r.on("10.0.0.3", 0, "", crash)

	empty := strings.NewReplacer("--from-backup -", "--empty", "<locks.tar", "").Replace(r.steps[3])
	r.expect(0, "(?s)without a backup.*until 24h1m0s after", empty)
	r.expect(70, "already exists", empty)
	for _, step := range []int{4, 4, 5, 5} {
		r.expect(0, "", asOps+r.steps[step])
	}
	r.expectStopped("lost")

	for _, host := range []string{"10.0.0.2", "10.0.0.3"} {
		r.on(host, 0, "", "HOLDFAST_DATA_DIR=/var/lib/holdfast systemctl start holdfast")
	}
	r.eventually(0, "(?s)n1 +leader.*n2 +superseded.*n3 +superseded", "holdfast status")
	r.expect(0, "", asOps+"prod/cluster.sh restart n2 && prod/cluster.sh restart n3\n"+r.steps[6])
	r.expectPauseUnderEveryLeader()
	r.expectStopped("lost")

	r.expect(0, "", asOps+`holdfast pause end; holdfast acquire long --lease 15s -o json >later
test "$(jq -r .token later)" -gt "$(jq -r .token grant)"`)
	r.expectRivals("", "lost")
}
