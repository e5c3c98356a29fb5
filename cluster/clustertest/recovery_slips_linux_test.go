//go:build integration

package clustertest

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// recoveryRun is an operator who follows "Recover from one survivor". n1 has survived, n2 has lost its disk, and n3 is a
// machine that is off and still has its old data.
type recoveryRun struct {
	*hosts
	steps map[int]string // 6 is "Let clients in"
}

// secondHolders prints a line if two clusters have a leader, or a leader lacks the only lock. It asks each node alone,
// whether or not clients are kept out, so that no check in a client can hide either.
const secondHolders = asOps + `for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
	curl -s --cacert "$HOLDFAST_TLS_CA" --cert "$HOLDFAST_TLS_CERT" --key "$HOLDFAST_TLS_KEY" https://$host:7422/v1/status || true
done | jq -rs 'map(select(.role == "leader")) | (select(map(.cluster_id) | unique | length > 1) | "two leaders"),
	(.[] | select(.grants == 0) | "free at " + .node)'
`

func startRecoveryRun(t *testing.T) *recoveryRun {
	const page, survivor = "recovery.md", "Recover from one survivor"
	h := startRecoveryHosts(t)
	blocks := shellBlocks(t, page, survivor)
	inspect := strings.NewReplacer("DATA-DIR", "/var/lib/holdfast").Replace(inlineCommand(t, page, survivor, "holdfast inspect"))
	r := &recoveryRun{h, map[int]string{
		1: "for host in 10.0.0.1 10.0.0.2; do ssh $host systemctl disable --now holdfast; done",
		2: "ssh 10.0.0.1 " + inspect + "; holdfast snapshot inspect locks.tar",
		3: recoverySettings(t, "Keep clients out") + recoverySettings(t, survivor),
		4: blocks[0],
		5: blocks[1],
		6: "sed -i '/-addr: 127/d' prod/cluster.yaml\n" + shellBlocks(t, page, "Let clients in")[0],
	}}

	for _, host := range []string{"10.0.0.1", "10.0.0.3"} {
		r.eventually(0, `"grants": 1`, "holdfast status -o json --admin-endpoints "+host)
	}
	h.on("10.0.0.2", 0, "", crash+newDisk)
	h.on("10.0.0.3", 0, "", crash)
	h.expect(0, "", "echo settings: >>prod/cluster.yaml")
	return r
}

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

func (r *recoveryRun) eventually(code int, pattern, script string) {
	r.t.Helper()
	Eventually(r.t, func() error { return r.try(code, pattern, asOps+script) })
}

// bootOldNode starts n3 with its old data, whatever its settings have become.
func (r *recoveryRun) bootOldNode() {
	r.t.Helper()
	r.run("ssh 10.0.0.3 'systemctl stop holdfast; HOLDFAST_DATA_DIR=/var/lib/holdfast systemctl start holdfast'")
}

// replaceOldNode does what the status and the page say about an outdated node.
func (r *recoveryRun) replaceOldNode() {
	r.t.Helper()
	r.eventually(0, `(?s)n3 +superseded.*node n3 is outdated.*"Two clusters"`, "holdfast status")
	advice := regexp.MustCompile("`has given way`[^`]*`([^`]+)`").FindStringSubmatch(section(r.t, "recovery.md", "Two clusters"))
	r.run(advice[1])
}

// moveAside runs the page's commands on a node, with the address of the leader.
func (r *recoveryRun) moveAside(host, leader string) {
	r.t.Helper()
	script := strings.Replace(shellBlocks(r.t, "recovery.md", "Move a node's data aside")[0], "10.0.0.1,10.0.0.2", leader, 1)
	script, _, _ = strings.Cut(script, " && holdfast status --wait 5m") // other nodes are still missing
	r.on(host, 0, "", ". /etc/holdfast/holdfast.env\n"+script)
}

// chooseAnotherName changes the new directory in the settings and in step 4.
func (r *recoveryRun) chooseAnotherName() {
	r.expect(0, "", "sed -i s/recovered/second/ prod/cluster.yaml")
	r.steps[4] = strings.ReplaceAll(r.steps[4], "recovered", "second")
}

func bootOldNodeAfter(last int) func(*recoveryRun) {
	return func(r *recoveryRun) {
		for step := 1; step <= 6; step++ {
			if step == 5 && last < 5 { // it runs already, so the step does not restart it
				r.fails(r.steps[5], 69, "instead of 3")
				r.replaceOldNode()
			}
			r.follow(step)
			if step == last {
				r.bootOldNode()
			}
			if step == last && last >= 5 {
				r.replaceOldNode()
			}
		}
	}
}

const startAll = "holdfast setup prod && prod/cluster.sh start\n"
const stopAll = "for host in 10.0.0.1 10.0.0.2 10.0.0.3; do ssh $host systemctl stop holdfast; done"

// recoverySlips lacks only the slips under "What no node can detect".
var recoverySlips = map[string]func(*recoveryRun){
	"repeat-1-2-5-6": func(r *recoveryRun) { r.follow(1, 1, 2, 2, 3, 4, 5, 5, 6, 6) },
	"repeat-3": func(r *recoveryRun) {
		r.follow(1, 2, 3, 3)
		r.fails(r.steps[4], 78, `cluster.yaml.*client-addr`)
		r.run("awk '!/^  [a-z-]*:/ || !seen[$0]++' prod/cluster.yaml >once && mv once prod/cluster.yaml")
		r.follow(4, 5, 6)
	},
	"repeat-4": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4)
		r.fails(r.steps[4], 70, `(?s)holdfast: cluster ID \w+, last write .* 1 lock, longest lease 7h.*recovered: cluster ID .* 1 lock.*start the node with it`)
		r.run("prod/cluster.sh start n1")
		r.follow(5, 6)
	},
	"repeat-4-with-another-name": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4, 5)
		r.run("ssh 10.0.0.1 systemctl stop holdfast; holdfast status --wait 1m")
		r.chooseAnotherName()
		r.fails(r.steps[4], 69, `(?s)recovered is a data directory too.*n2 at 10.0.0.2:7421 is running in cluster ID \w+, with the leader.*do not start it`)
		r.eventually(69, "node n1 was recovered as a second cluster.*the data directory that it last used", "holdfast status")
		r.run("sed -i s/second/recovered/ prod/cluster.yaml; holdfast setup prod && prod/cluster.sh push n1 && prod/cluster.sh restart n1")
		r.follow(6)
	},
	"repeat-4-on-another-survivor": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4)
		r.fails(strings.NewReplacer("10.0.0.1", "10.0.0.3", "n1", "n3").Replace(r.steps[4]), 69, "n1 at 10.0.0.1:7421 is running .* with the leader n1")
		r.eventually(69, "node n3 was recovered as a second cluster", "holdfast status")
		r.moveAside("10.0.0.3", "10.0.0.1")
		r.follow(5, 6)
	},

	"skip-1": func(r *recoveryRun) {
		r.run("ssh 10.0.0.2 systemctl start holdfast")
		r.fails(r.steps[2], 70, "in use by another process: stop it")
		r.follow(3, 4, 5, 6)
	},
	"skip-2": func(r *recoveryRun) { r.follow(1, 3, 4, 5, 6) },
	"skip-3": func(r *recoveryRun) {
		r.follow(1, 2)
		r.fails(r.steps[4], 69, "")
		r.eventually(69, "if /var/lib/holdfast/recovered is from a recovery .* set --data-dir to it", "holdfast status")
		r.follow(3)
		r.run("holdfast setup prod && prod/cluster.sh push n1 && prod/cluster.sh restart n1")
		r.follow(5, 6)
	},
	"skip-4": func(r *recoveryRun) {
		r.follow(1, 2, 3)
		r.fails("holdfast setup prod\n"+r.steps[5], 69, "")
		r.eventually(69, `n2 is not ready: .*--join-only.*"Lost quorum"`, "holdfast status")
		r.follow(4, 5, 6)
	},
	"skip-5": func(r *recoveryRun) { r.follow(1, 2, 3, 4, 6) },

	"start-before-4": func(r *recoveryRun) {
		r.follow(1, 2, 3)
		r.run(startAll)
		r.eventually(69, `n1 is not ready: .*--join-only`, "holdfast status")
		r.fails(r.steps[4], 70, `(?s)holdfast: cluster ID .* 1 lock.*recovered: .*nothing to recover.*choose another NEW-DIR`)
		r.run(stopAll)
		r.chooseAnotherName()
		r.follow(4, 5, 6)
	},
	"start-before-4-without-join-only": func(r *recoveryRun) {
		r.follow(1, 2, 3)
		// The empty cluster would grant the key, but its clients are kept out.
		r.expect(0, "", asOps+"sed -i /join-only/d prod/cluster.yaml\n"+startAll+"holdfast status --wait 1m --expect-voters 3")
		r.expect(0, "^free at n", secondHolders)
		r.on("10.0.0.9", 7, "", "curl 10.0.0.1:7420 10.0.0.2:7420 10.0.0.3:7420")
		r.expect(70, `(?s)holdfast: cluster ID .* 1 lock, longest lease 7h.*recovered: cluster ID .* 0 locks.*stop all nodes`, asOps+r.steps[4])
		r.run(stopAll)
		r.chooseAnotherName()
		r.follow(4, 5, 6)
	},

	"old-majority-is-kept":   keepOldMajority,
	"empty-majority":         keepRecoveryBesideEmptyCluster,
	"two-serving-survivors":  keepOneOfTwoServing,
	"old-node-is-not-listed": stopUnlistedOldNode,

	"old-node-after-1": bootOldNodeAfter(1),
	"old-node-after-2": bootOldNodeAfter(2),
	"old-node-after-3": bootOldNodeAfter(3),
	"old-node-after-4": bootOldNodeAfter(4),
	"old-node-after-5": bootOldNodeAfter(5),
	"old-node-after-6": bootOldNodeAfter(6),
}

var allSlipsFlag = flag.Bool("all-slips", false, "run every slip of TestRecoverySlips, not only those that make a second cluster")

// secondClusterSlips run for each change. Every slip needs a cluster of its own, so the rest are left to the nightly run.
var secondClusterSlips = []string{"old-node-after-4", "repeat-4-with-another-name", "repeat-4-on-another-survivor", "start-before-4-without-join-only"}

// TestRecoverySlips repeats and skips each step of a recovery, and boots an old node after each. No leader may lack the
// held lock after any command, and the messages and the page must lead back to a serving cluster.
func TestRecoverySlips(t *testing.T) {
	t.Parallel()
	for name, slip := range recoverySlips {
		if !*allSlipsFlag && !slices.Contains(secondClusterSlips, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !inNetworkNamespace(t, "-all-slips") {
				return
			}
			r := startRecoveryRun(t)
			slip(r)
			r.run("holdfast status --wait 1m --expect-voters 3")
			r.expect(75, "", asOps+"holdfast acquire long --wait 0")
			r.expect(0, "served", asOps+"holdfast release long $(jq -r .token grant); holdfast lock long -- echo served")
			r.expect(0, "^free at n", secondHolders)
		})
	}
}
