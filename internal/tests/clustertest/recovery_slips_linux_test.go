//go:build integration

package clustertest

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"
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

// newRecoveryRun starts a cluster that has lost nothing yet.
func newRecoveryRun(t *testing.T) *recoveryRun {
	const page = "manual-recovery.md"
	h := startRecoveryHosts(t)
	blocks := shellBlocks(t, page, withoutScript)
	inspect := strings.NewReplacer("DATA-DIR", "/var/lib/holdfast").Replace(inlineCommand(t, page, withoutScript, "holdfast inspect"))
	return &recoveryRun{h, map[int]string{
		1: "for host in 10.0.0.1 10.0.0.2; do ssh $host systemctl disable --now holdfast; done",
		2: "ssh 10.0.0.1 " + inspect + "; holdfast snapshot inspect locks.tar",
		3: blocks[0],
		4: recoverySettings(t, page, withoutScript)[0] + "holdfast setup prod && prod/cluster.sh push",
		5: blocks[1],
		6: blocks[2],
	}}
}

func startRecoveryRun(t *testing.T) *recoveryRun {
	r := newRecoveryRun(t)
	r.on("10.0.0.2", 0, "", crash+newDisk)
	r.on("10.0.0.3", 0, "", crash)
	r.expect(0, "", "date -u -d '+8 hours' +%FT%TZ >until") // for the slips that choose a pause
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

// replaceOldNode does what the status and the page say about an outdated node.
func (r *recoveryRun) replaceOldNode() {
	r.t.Helper()
	r.eventually(0, `(?s)n3 +superseded.*node n3 is outdated.*"Two clusters"`, "holdfast status")
	advice := regexp.MustCompile("`has given way`[^`]*`([^`]+)`").FindStringSubmatch(section(r.t, "damaged-nodes.md", "Two clusters"))
	r.run(advice[1])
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

func bootOldNodeAfter(last int) func(*recoveryRun) {
	return func(r *recoveryRun) {
		for step := 1; step <= 6; step++ {
			if step == 6 && last < 6 { // it runs already, so the step does not restart it
				r.fails(r.steps[6], 69, "instead of 3")
				r.replaceOldNode()
			}
			r.follow(step)
			if step == last {
				r.bootOldNode()
			}
			if step == last && last == 6 {
				r.replaceOldNode()
			}
		}
	}
}

// skipRecovery starts all nodes on an empty directory, after a further slip in the settings.
func skipRecovery(slip string) func(*recoveryRun) {
	return func(r *recoveryRun) {
		r.follow(1, 2, 4)
		r.run(slip + startAll)
		r.eventually(69, `n1 is not ready: .*--join-only`, "holdfast status")
		r.fails("holdfast acquire long --lease 15s --wait 0 --connect-timeout 1s", 69, "")
		r.run(stopAll)
		r.fails(r.steps[3], 70, `(?s)holdfast: cluster ID .* 1 lock.*recovered: .*nothing to recover.*choose another NEW-DIR`)
		r.chooseAnotherName()
		r.follow(3, 4, 5, 6)
	}
}

const startAll = "holdfast setup prod && prod/cluster.sh start\n"
const stopAll = "for host in 10.0.0.1 10.0.0.2 10.0.0.3; do ssh $host systemctl stop holdfast; done"

// recoverySlips lacks only the slips under "What no node can detect".
var recoverySlips = map[string]func(*recoveryRun){
	"repeat-1-2-4-5-6": func(r *recoveryRun) { r.follow(1, 1, 2, 2, 3, 4, 4, 5, 5, 6, 6) },
	"repeat-3": func(r *recoveryRun) {
		r.follow(1, 2, 3)
		r.fails(r.steps[3], 70, `(?s)holdfast: cluster ID \w+, last write .* 1 lock, longest lease 7h.*recovered: no cluster ID .* 1 lock.*choose another NEW-DIR`)
		r.chooseAnotherName()
		r.follow(1, 2, 3, 4, 5, 6)
	},
	"repeat-3-for-a-longer-pause": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4, 5, 1)
		r.steps[3] = strings.Replace(r.steps[3], "holdfast recover", "holdfast recover --pause 24h1m", 1)
		r.fails(r.steps[3], 70, "this run has stored no pause")
		r.chooseAnotherName()
		r.steps[3] = strings.Replace(r.steps[3], "/var/lib/holdfast ", "/var/lib/holdfast/recovered ", 1)
		r.follow(1, 2, 3, 4, 5, 6)
		r.expectPauseUnderEveryLeader()
	},
	"repeat-with-another-name": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4, 5, 6)
		r.run("ssh 10.0.0.1 systemctl stop holdfast; holdfast status --wait 1m")
		r.chooseAnotherName()
		r.expect(0, `(?s)recovered is a data directory too.*n2 at 10.0.0.2:7421 is running in cluster ID \w+, with the leader.*do not start it`, r.steps[3])
		r.follow(4)
		r.fails(r.steps[5], 69, "")
		r.eventually(69, "node n1 was recovered as a second cluster.*the data directory that it last used", "holdfast status")
		r.run("sed -i s/second/recovered/ prod/cluster.yaml; holdfast setup prod && prod/cluster.sh push && prod/cluster.sh restart n1")
	},
	"repeat-on-another-survivor": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4, 5)
		r.expect(0, "n1 at 10.0.0.1:7421 is running .* with the leader n1", r.onN3(3))
		r.fails(r.onN3(5), 69, "")
		r.eventually(69, "node n3 was recovered as a second cluster", "holdfast status")
		r.moveAside("10.0.0.3", "10.0.0.1")
		r.follow(6)
	},

	"skip-1": func(r *recoveryRun) {
		r.run("ssh 10.0.0.2 systemctl start holdfast")
		r.fails(r.steps[2], 70, "in use by another process: stop it")
		r.fails(r.steps[3], 70, "in use by another process: stop it")
		r.follow(1, 3, 4, 5, 6)
	},
	"skip-2":                   func(r *recoveryRun) { r.follow(1, 3, 4, 5, 6) },
	"skip-3":                   skipRecovery(""),
	"skip-3-without-join-only": skipRecovery("sed -i /join-only/d prod/cluster.yaml\n"),
	"skip-4": func(r *recoveryRun) {
		r.follow(1, 2, 3)
		r.fails(r.steps[5], 1, "^$")
		r.run("ssh 10.0.0.1 systemctl start holdfast")
		r.eventually(69, "if /var/lib/holdfast/recovered is from a recovery .* set --data-dir to it", "holdfast status")
		r.follow(1, 4, 5, 6)
	},
	"skip-5": func(r *recoveryRun) {
		r.follow(1, 2, 3, 4)
		r.fails(r.steps[6], 69, "")
		r.eventually(69, `n2 is not ready: .*--join-only.*"Lost quorum"`, "holdfast status")
		r.follow(5, 6)
	},

	"script-is-interrupted":    interruptScript,
	"script-after-second-loss": recoverTwice,
	"script-after-revert":      recoverAfterRevert,
	"script-on-changed-hosts":  recoverOnChangedHosts,
	"script-is-undone":         undoScript,
	"script-from-older-copy":   recoverFromOlderCopy,

	"hosts-join-by-themselves":   addHostsThatHaveJoined,
	"host-boots-after-the-look":  addHostThatBootsLate,
	"host-joins-before-its-stop": addHostThatJoinsLate,
	"host-is-added-by-hand":      addHostWithoutScript,
	"pause-is-ended-early":       endPauseWithAbsentHost,
	"earlier-setting-is-ended":   endEarlierSetting,

	"old-majority-is-kept":     keepOldMajority,
	"other-cluster-has-served": keepOldClusterWithPause,
	"kept-without-settings":    keepRecoveryWithoutSettings,
	"empty-majority":           keepRecoveryBesideEmptyCluster,
	"two-serving-survivors":    keepOneOfTwoServing,
	"old-node-is-not-listed":   stopUnlistedOldNode,

	"old-node-after-1": bootOldNodeAfter(1),
	"old-node-after-2": bootOldNodeAfter(2),
	"old-node-after-3": bootOldNodeAfter(3),
	"old-node-after-4": bootOldNodeAfter(4),
	"old-node-after-5": bootOldNodeAfter(5),
	"old-node-after-6": bootOldNodeAfter(6),
}

var allSlipsFlag = flag.Bool("all-slips", false, "run every slip of TestRecoverySlips, not only the worst")

// worstSlips run for each change: they can make a second cluster, or cost the quorum. Every slip needs a cluster of its own, so
// the rest are left to the nightly run.
var worstSlips = []string{
	"old-node-after-5", "repeat-with-another-name", "repeat-on-another-survivor", "skip-3-without-join-only", "hosts-join-by-themselves",
}

// TestRecoverySlips repeats and skips each step of a recovery, and boots an old node after each. No leader may lack the
// held lock after any command, and the messages and the page must lead back to a serving cluster.
func TestRecoverySlips(t *testing.T) {
	t.Parallel()
	for name, slip := range recoverySlips {
		if !*allSlipsFlag && !slices.Contains(worstSlips, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !inNetworkNamespace(t, "-all-slips") {
				return
			}
			r := startRecoveryRun(t)
			slip(r)
			r.finish()
			r.expect(0, "^free at n", secondHolders)
		})
	}
}
