//go:build integration

package clustertest

import (
	"regexp"
	"strings"
)

// recoveryRun is an operator who follows "Recover without the script". n1 has survived, n2 has lost its disk, and n3 is a
// machine that is off and still has its old data.
type recoveryRun struct {
	*hosts
	steps map[int]string
}

// secondHolders prints a line if two clusters have a leader, or a leader lacks the only lock. It asks each node alone,
// whether or not clients are kept out, so that no check in a client can hide either.
const secondHolders = asOps + `for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
	curl -s --cacert "$HOLDFAST_TLS_CA" --cert "$HOLDFAST_TLS_CERT" --key "$HOLDFAST_TLS_KEY" https://$host:7422/v1/status || true
done | jq -rs 'map(select(.role == "leader")) | (select(map(.cluster_id) | unique | length > 1) | "two leaders"),
	(.[] | select(.grants == 0) | "free at " + .node)'
`

// follow runs steps of the page, which must succeed.
func (r *recoveryRun) follow(steps ...int) {
	r.t.Helper()
	for _, step := range steps {
		r.run(r.steps[step])
	}
}

func (r *recoveryRun) run(script string) {
	r.t.Helper()
	r.expect(0, "", asOps+script)
	r.expect(0, "^$", secondHolders)
}

var statusWait = regexp.MustCompile(`--wait \d+m`)

// fails runs a script that must fail, without waiting minutes for that.
func (r *recoveryRun) fails(script string, code int, message string) {
	r.t.Helper()
	r.expect(code, message, asOps+statusWait.ReplaceAllString(script, "--wait 1s"))
	r.expect(0, "^$", secondHolders)
}

// onN3 returns a step for the other survivor.
func (r *recoveryRun) onN3(step int) string {
	return strings.ReplaceAll(r.steps[step], "10.0.0.1", "10.0.0.3")
}

// recoverOnN2 changes the steps so that n2 is the survivor, and stores the pause that a page asks for.
func (r *recoveryRun) recoverOnN2(page, heading string) {
	r.t.Helper()
	pause := regexp.MustCompile(`--pause \w+`).FindString(section(r.t, page, heading))
	r.steps[3] = strings.Replace(r.steps[3], "holdfast recover", "holdfast recover "+pause, 1)
	swap := strings.NewReplacer("10.0.0.1", "10.0.0.2", "10.0.0.2", "10.0.0.1")
	for step, script := range r.steps {
		r.steps[step] = swap.Replace(script)
	}
}

// expectPauseUnderEveryLeader checks that no node grants a free key, and that the pause is of about a day.
func (r *recoveryRun) expectPauseUnderEveryLeader() {
	r.t.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		r.eventually(0, "", "holdfast leader transfer "+id)
		r.expect(73, "for another 2[34]h", asOps+"holdfast acquire free --lease 15s --wait 0")
	}
}

// bootOldNode starts n3 with its old data, whatever its settings have become.
func (r *recoveryRun) bootOldNode() {
	r.t.Helper()
	r.run("ssh 10.0.0.3 'systemctl stop holdfast; HOLDFAST_DATA_DIR=/var/lib/holdfast systemctl start holdfast'")
}

// moveAside runs the page's commands on a node, with the address of the leader.
func (r *recoveryRun) moveAside(host, leader string) {
	r.t.Helper()
	script := strings.Replace(shellBlocks(r.t, "damaged-nodes.md", "Move a node's data aside")[0], "10.0.0.1,10.0.0.2", leader, 1)
	script, _, _ = strings.Cut(script, " && holdfast status --wait 5m") // other nodes are still missing
	r.on(host, 0, "", ". /etc/holdfast/holdfast.env\n"+script)
}

// chooseAnotherName changes the new directory in the steps.
func (r *recoveryRun) chooseAnotherName() {
	for step := 3; step <= 5; step++ {
		r.steps[step] = strings.ReplaceAll(r.steps[step], "recovered", "second")
	}
}

const startAll = "holdfast setup prod && prod/cluster.sh start\n"
const stopAll = "for host in 10.0.0.1 10.0.0.2 10.0.0.3; do ssh $host systemctl stop holdfast; done"
