//go:build integration

package clustertest

import (
	"os"
	"path/filepath"
)

// These slips of TestRecoverySlips happen after a recovery during which n2 and n3 were off.

const (
	recoverAlone = "touch 10.0.0.2/off 10.0.0.3/off; " + recoverLost
	addHosts     = "prod/cluster.sh recover"
)

// bootEmpty boots a host with a new disk and its old settings, and waits until it is one of that many voters.
func (r *recoveryRun) bootEmpty(host, voters string) {
	r.t.Helper()
	r.on(host, 0, "", newDisk+"systemctl start holdfast")
	r.run("rm " + host + "/off; holdfast status --wait 1m --admin-endpoints 10.0.0.1 --expect-voters " + voters)
}

// startJobs needs a leader without the pause.
func (r *recoveryRun) startJobs() (stop func()) {
	return startContestedJobs(r.t, filepath.Join(r.dir, "prod/clients/billing"), 10)
}

func addHostsThatHaveJoined(r *recoveryRun) {
	r.run(recoverAlone)
	r.bootEmpty("10.0.0.2", "2")
	r.run("holdfast leader transfer n2")
	defer r.startJobs()()
	r.expect(0, "(?s)n2 runs without the pause.*voters: n1 n2\n", addHosts)

	r.bootEmpty("10.0.0.3", "3")
	r.run("holdfast leader transfer n1; ssh 10.0.0.2 systemctl stop holdfast")
	r.fails(addHosts, 78, "left n3 with its old settings.*would lose the quorum")
	r.expect(0, "voters: n1 n2 n3\n", "prod/cluster.sh start n2; "+asOps+"holdfast status --wait 1m --expect-voters 3; "+addHosts)
}

// racingSSH runs $EVENT on n2 right before the first call that matches $CALL, and waits until n2 votes. If the call then stops
// n2, it returns when n1 has lost its quorum.
const racingSSH = `#!/bin/sh -e
case $* in $CALL) ;; *) exec "$HOSTS/ssh" "$@" ;; esac
mkdir racer/done 2>/dev/null || exec "$HOSTS/ssh" "$@"
` + asOps + `console 10.0.0.2 "$EVENT"
holdfast status --wait 1m --admin-endpoints 10.0.0.1 --expect-voters 2
"$HOSTS/ssh" "$@"
while console 10.0.0.1 holdfast healthcheck --ready; do sleep 0.1; done
`

func (r *recoveryRun) addRacingHost(call, event, want string) {
	r.t.Helper()
	r.run("mkdir racer; rm 10.0.0.2/off")
	if err := os.WriteFile(filepath.Join(r.dir, "racer/ssh"), []byte(racingSSH), 0o755); err != nil {
		r.t.Fatal(err)
	}
	r.expect(0, want, `CALL="$1" EVENT="$2" PATH=$PWD/racer:$PATH `+addHosts+"; test -d racer/done", call, event)
}

func addHostThatBootsLate(r *recoveryRun) {
	r.run(recoverAlone)
	r.addRacingHost("*is-active*", "systemctl start holdfast", "no vote\nstopping n2\npushing n2")
	r.run("rm 10.0.0.3/off; " + addHosts)
}

func addHostThatJoinsLate(r *recoveryRun) {
	r.run(recoverAlone)
	r.on("10.0.0.2", 0, "", "ip route add prohibit 10.0.0.1; systemctl start holdfast")
	r.addRacingHost("*/bin; systemctl disable*", "ip route del prohibit 10.0.0.1", "stopping n2\nstarting n2\nstopping n2\npushing n2")

	// The same state as if the command had been killed after such a stop.
	r.run("holdfast member remove n2")
	r.bootEmpty("10.0.0.3", "2")
	r.run("ssh 10.0.0.3 systemctl stop holdfast")
	r.eventually(69, "n1 +candidate", "holdfast status")
	const advice = "prod/cluster.sh on n3 systemctl restart holdfast"
	r.fails(recoverLost, 78, "nothing was stopped: a quorum still has its data .*"+advice)
	r.run(advice + "; holdfast status --wait 1m; holdfast member add n2 10.0.0.2; " + addHosts)
}

func addHostWithoutScript(r *recoveryRun) {
	remove := inlineCommand(r.t, "manual-recovery.md", "Add a host without the script", "member remove")
	r.run(recoverAlone)
	r.bootEmpty("10.0.0.2", "2")
	r.run("holdfast leader transfer n2")
	defer r.startJobs()()

	r.expect(0, "removed member", asOps+remove)
	r.on("10.0.0.2", 0, "", "systemctl disable --now holdfast")
	r.fails(remove, 77, "unknown member")
	r.run("rm 10.0.0.3/off; prod/cluster.sh start n2 n3; holdfast status --wait 1m --expect-voters 3")
	r.run(remove + "; holdfast member add n2 10.0.0.2")
}

func endPauseWithAbsentHost(r *recoveryRun) {
	r.run(recoverAlone + "; rm 10.0.0.2/off")
	const advice = "prod/cluster.sh push n1 n2 && prod/cluster.sh restart n1 n2\n"
	r.fails(addHosts+" --no-pause", 78, "(?s)voters: n1 n2\n.*still pause grants .*run: "+advice)
	r.fails("holdfast acquire free --lease 15s --wait 0", 73, "")
	r.run(advice + addHosts + " --no-pause; holdfast lock free -- true")

	// The final checks expect a pause.
	r.fails("rm 10.0.0.3/off; "+addHosts+" --no-grants-until $(cat until)", 78, "grant before .*run: "+advice)
	r.run(advice)
}
