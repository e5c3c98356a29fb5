//go:build integration

package clustertest

import (
	"fmt"
	"regexp"
	"strings"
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

// recoverySettings returns a command for each YAML example in a section of the manual, which makes that the
// settings in cluster.yaml.
func recoverySettings(t *testing.T, page, heading string) (commands []string) {
	t.Helper()
	example := regexp.MustCompile("(?s)```yaml\n(?: *settings:\n)?(.*?)\n *```")
	for _, m := range example.FindAllStringSubmatch(section(t, page, heading), -1) {
		commands = append(commands, "sed -i '/^settings:/,$d' prod/cluster.yaml; echo settings: >>prod/cluster.yaml\n"+
			"sed 's/^ */  /' >>prod/cluster.yaml <<EOF\n"+m[1]+"\nEOF\n")
	}
	return commands
}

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

// TestRecoveryPage follows the recovery page on a bad day: the data directories are mount points, the survivor has
// restarted, and the operator has forgotten to stop the scheduled backups.
func TestRecoveryPage(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const n1, n2, n3 = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	h := startRecoveryHosts(t)
	moveAside := ". /etc/holdfast/holdfast.env\n" + shellBlocks(t, "damaged-nodes.md", "Move a node's data aside")[0]
	h.on(n3, 0, "", crash+"echo damaged >/var/lib/holdfast/raft.db\n"+moveAside)
	h.on(n3, 0, "damaged", "cat /var/lib/holdfast/aside.*/raft.db")
	h.expect(75, "", asOps+"holdfast acquire long --lease 15s --wait 2s")

	h.expect(78, "nothing was stopped: n. is the leader", "cp locks.tar last.tar; "+recoverLost)

	// Each run checks that no backup has lost the lock.
	cron := StartProcess(t, h.env, "sh", "-c", `cd "$HOSTS"; `+asOps+`until [ -e cron.stop ]; do
	holdfast snapshot save locks.tar --timeout 0s; holdfast snapshot save backups/ --keep 1 --timeout 0s
	for file in locks.tar* backups/*; do holdfast snapshot inspect $file | grep '^locks  *0'; done
	sleep 1
done`)
	awaitCron := func(log *Log, text string) {
		t.Helper()
		Eventually(t, func() error {
			if !regexp.MustCompile(text).MatchString(log.String()) {
				return fmt.Errorf("the backup job has not printed %s:\n%s", text, log)
			}
			return nil
		})
	}
	awaitCron(cron.Out, "saved backups/")

	// n2 loses its disk, and n3 is out of service for now.
	h.on(n2, 0, "", crash+newDisk)
	h.on(n3, 0, "", crash)
	h.on(n1, 0, "", crash+"systemctl start holdfast")
	awaitCron(cron.Err, `n1 has not replayed its log`)
	h.on(n3, 69, "", strings.Replace(moveAside, "--wait 1m", noWait, 1))
	h.on(n3, 0, "", "test -e /var/lib/holdfast/node.json")

	h.expect(78, `nothing was stopped: a quorum still has its data \(n1 n3\)`, recoverLost)

	h.expect(0, "", "touch 10.0.0.3/off; cp -r prod colleague")
	h.expect(78, "nothing was stopped: .* --lost n2,n3\n", "prod/cluster.sh recover")
	command := strings.Replace(shellBlocks(t, "recovery.md", withScript)[0], "locks.tar", "last.tar", 1)
	h.expect(78, "nothing was stopped: not confirmed", command)
	h.expect(0, `(?s)survivor +n1.*locks +1\n.*lease +7h0m0s.*voters: n1 n2\n.*missing: n3`, "yes | "+command)
	h.expect(78, "would undo a recovery", "colleague/cluster.sh push")

	h.on(n3, 0, "", "systemctl start holdfast")
	h.expect(0, `(?s)from n1 already.*voters: n1 n2 n3\n`, "rm 10.0.0.3/off; colleague/cluster.sh recover >added; cat added")
	h.expect(1, "", "grep 'holdfast recover' added") // the old node's advice
	h.expect(0, "", "cmp prod/cluster.yaml colleague/cluster.yaml")
	awaitCron(cron.Err, `kept locks\.tar\.\w+,`)
	awaitCron(cron.Err, `kept backups/prod-\w+\.tar,`)
	h.expect(0, "", "touch cron.stop")
	cron.Wait(Patience)
	if strings.Contains(cron.Out.String(), "\nlocks ") {
		t.Errorf("a backup was empty:\n%s", cron.Out)
	}
	h.finish()

	// A second recovery must not silently use the data from before the first.
	h.on(n1, 0, `recovered-from-n1-\w+ is a data directory too`, "holdfast recover /var/lib/holdfast again")
	h.on(n1, 0, `(?s)until 24h1m0s after.*has diverged`, "touch again/DIVERGED; holdfast recover again third")
}
