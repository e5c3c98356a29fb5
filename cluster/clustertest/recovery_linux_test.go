//go:build integration

package clustertest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// recoverySettings returns a command that appends the settings in a section of the recovery page to cluster.yaml.
func recoverySettings(t *testing.T, heading string) string {
	t.Helper()
	example := regexp.MustCompile("(?s)```yaml\n *settings:\n(.*?)\n *```")
	block := example.FindStringSubmatch(section(t, "recovery.md", heading))
	if block == nil {
		t.Fatalf("%q has no settings", heading)
	}
	return "sed 's/^ */  /' >>prod/cluster.yaml <<EOF\n" + block[1] + "\nEOF\n"
}

// Scripts for the hosts of startRecoveryHosts.
const (
	asOps   = ". prod/clients/ops/holdfast.env\n"
	crash   = "kill -9 $(cat service.pid); flock service.log true\n"
	newDisk = "mkdir -p /var/lib/holdfast; mount -t tmpfs disk /var/lib/holdfast\n"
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
	return h
}

// TestRecoveryPage follows the recovery page on a bad day: the data directories are mount points, the survivor has
// restarted, and the operator has forgotten to stop the scheduled backups.
func TestRecoveryPage(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const page = "recovery.md"
	const n1, n2, n3 = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	h := startRecoveryHosts(t)
	noSecondHolder := func() {
		t.Helper()
		h.expect(75, "", asOps+"holdfast acquire long --wait 2s")
	}
	moveAside := ". /etc/holdfast/holdfast.env\n" + shellBlocks(t, page, "Move a node's data aside")[0]
	h.on(n3, 0, "", crash+"echo damaged >/var/lib/holdfast/raft.db\n"+moveAside)
	h.on(n3, 0, "damaged", "cat /var/lib/holdfast/aside.*/raft.db")
	noSecondHolder()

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

	const survivor = "Recover from one survivor"
	steps := shellBlocks(t, page, survivor)
	h.expect(0, "", "echo settings: >>prod/cluster.yaml")
	h.expect(0, "", recoverySettings(t, "Keep clients out")+recoverySettings(t, survivor))
	h.expect(0, `(?s)with 1 lock.*until 7h0m0s.*n1 +leader`, asOps+steps[0])
	h.expect(69, "1 instead of 3", asOps+inlineCommand(t, page, "Lost quorum", "--expect-voters")+noWait)
	h.expect(0, `\nlong `, asOps+steps[1])
	for _, host := range []string{n1, n2, n3} {
		h.on("10.0.0.9", 7, "", "curl "+host+":7420")
		h.on("10.0.0.9", 7, "", "curl "+host+":7423")
	}

	h.expect(0, "", asOps+"sed -i '/-addr: 127/d' prod/cluster.yaml\n"+shellBlocks(t, page, "Let clients in")[0])
	for _, host := range []string{n1, n2, n3} {
		h.expect(0, "", asOps+"holdfast ping --endpoints "+host)
	}
	noSecondHolder()
	awaitCron(cron.Err, `kept locks\.tar\.\w+,`)
	awaitCron(cron.Err, `kept backups/prod-\w+\.tar,`)
	h.expect(0, "", "touch cron.stop")
	cron.Wait(Patience)
	if strings.Contains(cron.Out.String(), "\nlocks ") {
		t.Errorf("a backup was empty:\n%s", cron.Out)
	}
	h.expect(0, "served", asOps+"holdfast release long $(jq -r .token grant); holdfast lock long -- echo served")

	// A second recovery must not silently use the data from before the first.
	h.on(n1, 0, "recovered is a data directory too", "holdfast recover /var/lib/holdfast again")
	h.on(n1, 0, "has diverged", "touch again/DIVERGED; holdfast recover again third")
}
