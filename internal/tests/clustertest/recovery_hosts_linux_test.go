//go:build integration && nightly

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

// startJobs ends the pause, which the final checks expect to be on again.
func (r *recoveryRun) startJobs() (stop func()) {
	r.run("holdfast pause end")
	stopJobs := startContestedJobs(r.t, filepath.Join(r.dir, "prod/clients/billing"), 10)
	return func() {
		stopJobs()
		r.run("holdfast pause 1h")
	}
}

func addHostsThatHaveJoined(r *recoveryRun) {
	r.run(recoverAlone)
	r.bootEmpty("10.0.0.2", "2")
	r.run("holdfast leader transfer n2")
	r.fails("holdfast acquire free --lease 15s --wait 0", 73, "") // although n2 has its old settings
	defer r.startJobs()()
	r.expect(0, "(?s)added .*n2.*voters: n1 n2\n", addHosts)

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
	r.run("rm 10.0.0.3/off; prod/cluster.sh start n2 n3")
	r.eventually(0, "member add n2", "holdfast status")
	r.run(inlineCommand(r.t, "manual-recovery.md", "Add a host without the script", "member add") + "; holdfast status --wait 1m --expect-voters 3")
}

func endPauseWithAbsentHost(r *recoveryRun) {
	r.run(recoverAlone + "; rm 10.0.0.2/off")
	r.expect(0, "(?s)ended the pause.*voters: n1 n2\n", addHosts+" --no-pause")
	r.run("holdfast lock free -- true")

	// The final checks expect a pause.
	r.expect(0, "(?s)paused grants for [78]h.*voters: n1 n2 n3\n", "rm 10.0.0.3/off; "+addHosts+" --no-grants-until $(cat until)")
}

// endEarlierSetting has the no-grants-until that a recovery of release 0.17 leaves in cluster.yaml and on the hosts.
func endEarlierSetting(r *recoveryRun) {
	const setting = "no-grants-until: $(cat until)"
	r.run(`cp prod/cluster.yaml before; sed -i '/^settings:/,$d' prod/cluster.yaml; echo "settings: {` + setting + `}" >>prod/cluster.yaml`)
	r.run(`touch 10.0.0.3/off; echo "` + setting + `" >>10.0.0.1/etc/holdfast/holdfast.yaml`)
	r.fails(recoverLost, 78, "cluster.yaml.*no longer pauses grants")
	r.fails("cp before prod/cluster.yaml; "+recoverLost, 78, "nothing was stopped: n1: .*no longer pauses grants")

	r.on("10.0.0.1", 0, "", "sed -i /^no-grants-until/d /etc/holdfast/holdfast.yaml")
	r.expect(0, "pause +7h5.*as you have chosen", recoverLost+" --no-grants-until $(cat until)")
	r.run("rm 10.0.0.3/off; " + addHosts)
}
