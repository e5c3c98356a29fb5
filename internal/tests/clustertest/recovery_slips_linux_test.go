//go:build integration && nightly

package clustertest

import (
	"regexp"
	"strings"
	"testing"
)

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

// replaceOldNode does what the status and the page say about an outdated node.
func (r *recoveryRun) replaceOldNode() {
	r.t.Helper()
	r.eventually(0, `(?s)n3 +superseded.*node n3 is outdated.*"Two clusters"`, "holdfast status")
	advice := regexp.MustCompile("`has given way`[^`]*`([^`]+)`").FindStringSubmatch(section(r.t, "damaged-nodes.md", "Two clusters"))
	r.run(advice[1])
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

// TestRecoverySlips repeats and skips each step of a recovery, and boots an old node after each. No leader may lack the
// held lock after any command, and the messages and the page must lead back to a serving cluster.
func TestRecoverySlips(t *testing.T) {
	t.Parallel()
	for name, slip := range recoverySlips {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !inNetworkNamespace(t) {
				return
			}
			r := startRecoveryRun(t)
			slip(r)
			r.finish()
			r.expect(0, "^free at n", secondHolders)
		})
	}
}
