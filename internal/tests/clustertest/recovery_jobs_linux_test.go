//go:build integration

package clustertest

import (
	"testing"
)

// Headings of the manual's recovery procedures.
const (
	withScript     = "Recover from one survivor"
	withoutScript  = "Recover from a survivor"
	rebuild        = "Rebuild from a backup"
	noSurvivor     = "Without a survivor"
	twoHosts       = "If two hosts have recovered"
	finishRecovery = "Finish the recovery"
	endPause       = "End the pause early"
)

// finish follows "Finish the recovery", ends the pause early, and checks the state in which every procedure must end:
// join-only is on, backups have the lock, its token is valid, and clients are served.
func (h *hosts) finish() {
	h.t.Helper()
	h.expect(0, `\nlong `, asOps+shellBlocks(h.t, "recovery.md", finishRecovery)[0])
	h.expect(0, "", `for i in 1 2 3; do grep 'join-only: "true"' 10.0.0.$i/etc/holdfast/holdfast.yaml; done`)
	h.expect(0, `\nlocks +[1-9]`, asOps+"holdfast snapshot save after.tar; holdfast snapshot inspect after.tar")
	h.expect(73, "", asOps+"holdfast acquire free --lease 15s --wait 0")

	h.expect(0, "", asOps+"holdfast pause end")
	h.expect(75, "", asOps+"holdfast acquire long --lease 15s --wait 0")
	h.expect(0, "served", asOps+"holdfast release long $(jq -r .token grant); holdfast lock long -- echo served")
}

func (h *hosts) eventually(code int, pattern, script string) {
	h.t.Helper()
	Eventually(h.t, func() error { return h.try(code, pattern, asOps+script) })
}

// startJob runs a job under a key until the file "finish" exists, while a rival keeps trying to get that key.
// KEY.code gets the job's exit code. KEY.rival appears once the rival has run, and KEY.overlap if it ran beside the job.
func (h *hosts) startJob(key, lease string) {
	h.t.Helper()
	h.startJobWith(asOps, key, lease)
}

// startJobWith is startJob with a script that prepares the job's shell.
func (h *hosts) startJobWith(prepare, key, lease string) {
	h.t.Helper()
	start := func(script string) { StartProcess(h.t, h.env, "sh", "-c", `cd "$HOSTS"; `+script, key, lease) }
	start(prepare + `holdfast lock $0 --lease $1 -- flock $0.busy sh -c "touch $0.runs; until [ -e finish ]; do sleep 0.2; done"; echo $? >$0.code`)
	h.eventually(0, "", "test -e "+key+".runs")
	start(asOps + `until holdfast lock $0 --wait 2s -- sh -c "flock -n $0.busy true || touch $0.overlap; touch $0.rival"; do sleep 0.5; done`)
}

// expectStopped waits until a job has been told that its lock is lost. Its rival must still be waiting.
func (h *hosts) expectStopped(key string) {
	h.t.Helper()
	h.eventually(0, "^74", "cat "+key+".code")
	h.expect(1, "", "test -e "+key+".rival")
}

// expectRivals ends the jobs, of which the one named kept must still run. Each rival must then get its key, and run alone.
func (h *hosts) expectRivals(kept string, stopped ...string) {
	h.t.Helper()
	if kept != "" {
		h.expect(0, "", "test ! -e "+kept+".code; test ! -e "+kept+".rival; touch finish")
		h.eventually(0, "^0", "cat "+kept+".code; test -e "+kept+".rival")
	}
	for _, key := range stopped {
		h.eventually(0, "", "test -e "+key+".rival")
	}
	h.expect(0, "^$", "find . -maxdepth 2 -name '*.overlap'")
}

// Scripts for the hosts of startRecoveryHosts.
const (
	asOps   = ". prod/clients/ops/holdfast.env\n"
	crash   = "kill -9 $(cat service.pid); flock service.log true\n"
	newDisk = "mkdir -p /var/lib/holdfast; mount -t tmpfs disk /var/lib/holdfast\n"

	recoverLost = "prod/cluster.sh recover --lost n2,n3 --yes"
)

// startRecoveryHosts sets up a cluster as the manual does, acquires the key "long" and saves the backup locks.tar.
func startRecoveryHosts(t *testing.T) *hosts {
	h := startHosts(t, 1, 2, 3, 9)
	for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		h.on(host, 0, "", newDisk)
	}
	start := shellBlocks(t, "setup.md", "Start the nodes")[0]
	h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+start)
	h.expect(0, "", asOps+"holdfast acquire long --lease 7h -o json >grant; holdfast snapshot save locks.tar")
	// No survivor may lag behind the backup.
	h.eventually(0, "", `holdfast status -o json | jq -e "all(.applied_index >= $(holdfast snapshot inspect locks.tar -o json | jq .index))"`)
	return h
}
