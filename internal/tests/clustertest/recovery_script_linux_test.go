//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// These tests, mostly slips of TestRecoverySlips, use "cluster.sh recover". Package recovery tests many more on simulated hosts.

// killingSSH kills the whole command just before, and in a later run just after, each distinct call that changes a host.
const killingSSH = `#!/bin/sh
case $* in -G* | *examine-host*) exec "$HOSTS/ssh" "$@" ;; esac
call=$HOSTS/killer/$(echo "$*" | cksum | tr -d ' ')
mkdir "$call.before" 2>/dev/null && kill -9 0
setsid -w "$HOSTS/ssh" "$@" || exit # a node that it starts must survive the kill
mkdir "$call.after" 2>/dev/null && kill -9 0
exit 0
`

// interruptScript repeats the command after each interruption, from two copies of the directory in turn.
func interruptScript(r *recoveryRun) {
	const checksums = `ssh 10.0.0.1 'cd /var/lib/holdfast; find . -type f ! -path "./recovered*" | sort | xargs cksum'`
	r.on("10.0.0.3", 0, "", newDisk)
	r.run("mkdir killer; cp -r prod colleague; ssh 10.0.0.1 systemctl stop holdfast; " + checksums + " >checksums")
	if err := os.WriteFile(filepath.Join(r.dir, "killer/ssh"), []byte(killingSSH), 0o755); err != nil {
		r.t.Fatal(err)
	}

	const changes = 10 // a stop, a push and a start for each node, and the recovery
	for i := range 2 * changes {
		dir := []string{"prod", "colleague"}[i%2]
		r.fails(fmt.Sprintf("PATH=$PWD/killer:$PATH setsid -w %s/cluster.sh recover --lost n2,n3 --yes || exit $?", dir), 137, "")
	}
	r.run("PATH=$PWD/killer:$PATH setsid -w " + recoverLost)
	r.run(checksums + " | cmp - checksums")
	r.on("10.0.0.1", 0, "^1\n$", "find /var/lib/holdfast -name 'recovered*' | wc -l")
}

// recoverTwice loses the first survivor later. The operator then has a copy of the directory from before both losses.
func recoverTwice(r *recoveryRun) {
	r.on("10.0.0.3", 0, "", newDisk)
	r.eventually(69, "n1 +candidate", "holdfast status")
	r.run("cp -r prod outdated; " + recoverLost + " --no-pause; holdfast acquire between --lease 9h; holdfast snapshot save later.tar")
	r.eventually(0, `"grants": 2`, "holdfast status -o json --admin-endpoints 10.0.0.2")
	r.on("10.0.0.2", 0, "", crash)
	r.run("holdfast lock missed -- true; holdfast snapshot save newer.tar")
	r.on("10.0.0.1", 0, "", crash+newDisk)
	r.on("10.0.0.3", 0, "", crash+newDisk)

	const again = "prod/cluster.sh recover --lost n1,n3 --yes --backup "
	r.fails("rm -r prod; mv outdated prod; "+recoverLost, 78, "no usable data for n1")
	r.fails(again+"newer.tar", 78, "newer.tar is newer.*"+rebuild)
	r.expect(0, `(?s)locks +2\n.*from-n1-\w+/recovered-from-n2-.*lease +9h`, again+"locks.tar")
	r.run("holdfast break --now between")
}

func recoverAfterRevert(r *recoveryRun) {
	r.follow(1)
	r.expect(0, `lease +24h`, "prod/cluster.sh recover --lost n2 --reverted n3 --yes")
	r.on("10.0.0.3", 0, "", "cd /var/lib/holdfast; ls REVERTED raft.db")
}

// recoverOnChangedHosts has a new machine for n2, an edit on n1, and later a new address for n3.
func recoverOnChangedHosts(r *recoveryRun) {
	r.follow(1)
	r.on("10.0.0.2", 0, "", "rm -r /etc/holdfast; cp -r /usr/share/holdfast /etc; chmod -R a+rX /etc/holdfast")
	r.on("10.0.0.1", 0, "", "sed -i 's/^join-only.*/join-only: false/' /etc/holdfast/holdfast.yaml")
	r.fails("touch 10.0.0.3/off; "+recoverLost, 70, "have changed join-only")
	r.on("10.0.0.1", 0, "", "sed -i /join-only/d /etc/holdfast/holdfast.yaml")
	r.run(recoverLost)

	r.run("holdfast setup prod --peers n3=10.0.0.9 --reissue n3")
	r.expect(0, "voters: n1 n2 n3\n", "prod/cluster.sh recover")

	// The final checks expect the usual addresses.
	r.on("10.0.0.9", 0, "", crash)
	r.run(`rm 10.0.0.3/off; holdfast setup prod --peers n3=10.0.0.3 --reissue n3; prod/cluster.sh start n3
holdfast member replace n3 10.0.0.3`)
}

// undoScript follows "Keep one cluster" for an old majority that has come back.
func undoScript(r *recoveryRun) {
	r.follow(1)
	r.run("touch 10.0.0.2/off 10.0.0.3/off; " + recoverLost + "; rm */off; sed -i /data-dir:/d prod/cluster.yaml")
	r.on("10.0.0.2", 0, "", "umount /var/lib/holdfast")
	keep := shellBlocks(r.t, "damaged-nodes.md", restartKeptCluster)[0]
	r.fails(keep, 78, "would undo a recovery")
	r.on("10.0.0.1", 0, "", "sed -i 's|^data-dir.*|data-dir: /var/lib/holdfast|' /etc/holdfast/holdfast.yaml")
	r.run(keep)
	r.fails("prod/cluster.sh recover", 78, "is the leader")
	r.moveAside("10.0.0.1", "10.0.0.2,10.0.0.3")
	r.eventually(0, "", "holdfast pause 1h") // the final checks expect a pause, and only the other cluster has stored one
}

// recoverFromOlderCopy has lost the copy that added one client and revoked the credentials of another.
func recoverFromOlderCopy(r *recoveryRun) {
	r.on("10.0.0.3", 0, "", newDisk)
	r.run("cp -r prod current; holdfast setup current --clients reports; current/cluster.sh push")
	r.eventually(78, `nothing was stopped: compared with n1, .* access from "reports"`, recoverLost)
	r.run("holdfast setup current --revoke billing; current/cluster.sh push")
	r.fails(recoverLost, 78, "nothing was stopped: .* lacks a revocation that n1 has")
	r.on("10.0.0.1", 0, "", "systemctl is-active holdfast")

	remedy := shellBlocks(r.t, "recovery.md", "Recover with an older copy")[0]
	r.fails("cp prod/access.yaml before; touch 10.0.0.1/off\n"+remedy, 255, "")
	r.run("rm 10.0.0.1/off; cmp before prod/access.yaml\n" + remedy + remedy)
	r.run(recoverLost)
	r.run(`holdfast status --expect-access current/access.yaml
for client in billing reports; do . current/clients/$client/holdfast.env; holdfast ping; done`)
}

// TestScriptRebuildsWithoutBackup loses every lock under a job and its rival. n1 and n2 are new machines, and n3 returns later
// with its old data.
func TestScriptRebuildsWithoutBackup(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	h := startRecoveryHosts(t)
	command := strings.TrimSpace(shellBlocks(t, "recovery.md", "Without a backup")[0]) + " --yes"
	start := func(script string) { StartProcess(t, h.env, "sh", "-c", `cd "$HOSTS"; `+asOps+script) }
	start(`holdfast lock key --lease 30s -- sh -c 'echo $HOLDFAST_TOKEN >job.token; exec sleep 600'; echo $? >job.code`)
	h.eventually(0, "", "test -s job.token")
	start(`until [ -e rival.code ]; do
	holdfast lock key --wait 24h -- sh -c 'test -e job.code && test $HOLDFAST_TOKEN -gt $(cat job.token); echo $? >rival.code'; sleep 1
done`)
	h.expect(78, "nothing was stopped: n. is the leader, so the quorum is not lost", command)

	for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
		h.on(host, 0, "", crash+newDisk+"rm -r /etc/holdfast; cp -r /usr/share/holdfast /etc; chmod -R a+rX /etc/holdfast")
	}
	h.on("10.0.0.3", 0, "", crash)
	h.expect(78, "nothing was stopped: these nodes have usable data.*: n3", command)
	h.expect(78, "nothing was stopped: .*backup with 2 locks.*--from-backup", "touch 10.0.0.3/off; "+command)

	h.expect(0, `(?s)every lock is lost.*voters: n1 n2\n.*resume by themselves in 24h`, "mv prod/rescue unused; "+command)
	h.eventually(0, "^74", "cat job.code")

	h.on("10.0.0.3", 0, "", "systemctl start holdfast")
	h.eventually(0, "n3 +superseded", "holdfast status")
	h.expect(0, `(?s)already.*voters: n1 n2 n3\n`, "rm 10.0.0.3/off; "+command)
	h.on("10.0.0.1", 0, "^1\n$", "find /var/lib/holdfast -name 'recovered*' | wc -l")

	h.expect(0, "", asOps+"test ! -e rival.code; holdfast pause end")
	h.eventually(0, "^0", "cat rival.code")
}
