//go:build integration && nightly

package clustertest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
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
