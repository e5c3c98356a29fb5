//go:build integration && nightly && kubernetes

package tests

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// recoverPods returns a command of docs/kubernetes-recovery.md for the release, with edits.
func recoverPods(r *liveRelease, heading string, edits ...string) string {
	edits = append([]string{"locks-holdfast", "$name", "prod", `"$(kubectl config current-context)"`}, edits...)
	return strings.TrimSpace(r.commands(recoverPodsPage, heading, edits...))
}

// recoverWith returns the command for a survivor, with other flags in place of --lost.
func recoverWith(r *liveRelease, flags string) string {
	return recoverPods(r, "## Recover from one survivor", "--lost $name-1,$name-2", flags)
}

// losePods leaves the pods Pending, as after the loss of their machines.
func losePods(r *liveRelease, pods string) {
	for pod := range strings.FieldsSeq(pods) {
		loseVolume(r, "data-"+pod)
	}
	// If a new pod came before its claim was bound, the scheduler would ask for another volume.
	r.run("kubectl -n $ns create quota no-pods --hard=pods=0")
	r.run("kubectl -n $ns delete pod --grace-period=1 --wait=false " + pods)
	for pod := range strings.FieldsSeq(pods) {
		// The controller stops at the first pod that it cannot create, and so creates only that pod's claim.
		r.await(`echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-'`+pod+`'"},
			"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}' |
			kubectl -n $ns create -f - || kubectl -n $ns get pvc data-`+pod, "Bound +"+r.prefix)
	}
	r.run("kubectl -n $ns delete quota no-pods")
}

// timeRecovery answers the questions, notes the time to a leader, and returns the output.
func timeRecovery(r *liveRelease, command string) string {
	out := r.run("start=$(date +%s); yes | " + command + ` 2>&1 | while IFS= read -r line; do
		printf '%s\n' "$line"
		case $line in 'the cluster has a leader'*) echo "a leader after $(($(date +%s) - start)) s" ;; esac
	done`)
	if !strings.Contains(out, "\nrecovered: ") {
		r.t.Fatal("the recovery has failed")
	}
	note("%s: %s", r.t.Name(), regexp.MustCompile("a leader after.*").FindString(out))
	r.await("kubectl -n $ns get pods -l app.kubernetes.io/name=holdfast-recovery -o name", "^$")
	return out
}

// printedChains returns the commands that a recovery has printed for a program.
func printedChains(out, program string) []string {
	return regexp.MustCompile(`(?m)^`+program+` .*(\n  kubectl .*)+`).FindAllString(out, -1)
}

// paste prepares printed commands, which name the real namespace, for liveRelease.run.
func paste(r *liveRelease, commands string) string {
	return strings.ReplaceAll(commands, "-n "+r.prefix, "-n ")
}

var printedValues = regexp.MustCompile(`(?m)^settings:\n(.+\n)+`)

// applyPrinted takes the first of a recovery's final steps, which must restart no pod.
func applyPrinted(r *liveRelease, out string) {
	const generation = "kubectl -n $ns get statefulset/$name -o jsonpath='{.metadata.generation}'"
	before := r.run(generation)
	if r.manifests {
		for _, m := range regexp.MustCompile(`name: (\w+), value: "(.*)"} # after (\w+)`).FindAllStringSubmatch(out, -1) {
			r.placeEnv(corev1.EnvVar{Name: m[1], Value: m[2]}, m[3])
		}
	} else {
		r.set(printedValues.FindString(out))
		r.run(paste(r, printedChains(out, "helm")[0]))
		r.await("helm -n $ns history $release", `^REVISION.*\n.*deployed.*$`)
	}
	r.run("apply")
	if r.run(generation) != before {
		r.t.Fatal("the printed settings have changed the StatefulSet")
	}
}

// setAsidePrinted takes the second step, and then repeats it, which must change nothing.
func setAsidePrinted(r *liveRelease, out, claims, voters string) {
	setAside(r, claims, func() {
		for _, chain := range printedChains(out, "kubectl") {
			r.run(paste(r, chain))
		}
	})
	r.run(r.commands(kubernetesPage, "## Check the cluster", "voters 3", "voters "+voters))
	for _, chain := range printedChains(out, "kubectl") {
		r.fails(paste(r, chain), "")
	}
}

// giveUpRecovery names two healthy nodes as lost, and then as reverted.
func giveUpRecovery(r *liveRelease) {
	r.fails(recoverWith(r, "--lost $name-1,$name-2 --yes"), "the quorum is not lost")
	r.run("kubectl -n $ns scale statefulset/$name --replicas=0")
	r.fails(recoverWith(r, ""), "add --replicas")
	r.fails(recoverWith(r, "--lost $name-1,$name-2 --replicas 3 --yes"), "a quorum still has its data")
	r.fails("echo yes | "+recoverWith(r, "--reverted $name-1,$name-2 --replicas 3"), "The nodes are stopped")

	out, err := r.try(recoverWith(r, "--give-up"))
	if err == nil {
		r.t.Fatal("reverted nodes have started")
	}
	r.run(paste(r, regexp.MustCompile(`kubectl[^"]* annotate [^"]*`).FindString(out)))
	r.run(recoverWith(r, "--give-up"))
	r.checkCluster()
}

func recoverFromSurvivor(r *liveRelease) {
	losePods(r, "$name-1 $name-2")
	r.fails(recoverWith(r, ""), "repeat the command with --lost")
	out := timeRecovery(r, recoverWith(r, "--lost $name-1,$name-2"))
	if !r.manifests {
		r.fails("apply", "settings.data-dir=")
	}
	applyPrinted(r, out)

	// The pause must change while two pods are Pending.
	until := time.Now().Add(livePause).Truncate(time.Second)
	if changed := r.run(recoverWith(r, "--no-grants-until "+until.Format(time.RFC3339))); !strings.Contains(changed, "in place of a pause") {
		r.t.Fatal("the repeat has replaced no pause")
	}
	setAsidePrinted(r, out, "data-$name-1 data-$name-2", "3")
	checkGrantsResume(r, until)
}

// recoverAgain loses the first survivor, and kills the command once it has stopped the nodes.
func recoverAgain(r *liveRelease) {
	losePods(r, "$name-0 $name-1")
	command := recoverWith(r, "--lost $name-0,$name-1 --no-pause")
	r.run("(echo yes; sleep 600) | " + command + ` &
		kubectl -n $ns wait --timeout=5m --for=jsonpath='{.spec.replicas}'=0 statefulset/$name
		kill -KILL $!`)

	out := timeRecovery(r, command)
	applyPrinted(r, out)
	setAsidePrinted(r, out, "data-$name-0 data-$name-1", "3")
}

// recoverFiveNodes begins with the last release, so the printed settings are applied along with the upgrade of the chart.
func recoverFiveNodes(r *liveRelease) {
	losePods(r, "$name-0 $name-2 $name-4")
	command := recoverWith(r, "--lost $name-0,$name-2,$name-4")
	out := timeRecovery(r, command)
	r.run("for file in rescue-*/*-$name-3.tar; do holdfast snapshot inspect $file; done")
	setAsidePrinted(r, out, "data-$name-0 data-$name-2 data-$name-4", "5")

	r.set(printedValues.FindString(out))
	r.overwrite("apply")
	r.run(r.commands(kubernetesPage, "## Check the cluster", "voters 3", "voters 5"))
}

// fetchNewBackup returns the command that rebuilds from a new backup, and the name of its file.
func fetchNewBackup(r *liveRelease) (command, file string) {
	file = takeBackup(r)
	r.run(r.commands(recoverPodsPage, fetchHeading))
	return recoverPods(r, "## Recover with no disk left", "FILE", file), file
}

// rebuildFromBackup begins without claims. The backup lacks one grant, whose key the pause must protect.
func rebuildFromBackup(r *liveRelease) {
	const acquire = "kubectl -n billing exec deployment/scheduler -- holdfast acquire billing/missing --lease 15s --wait 0"
	command, file := fetchNewBackup(r)
	r.run(acquire)
	r.fails(command, "the quorum is not lost")
	stopAndSetAside(r, "0 1 2")

	out := timeRecovery(r, command+" --replicas 3")
	if strings.Contains(out, "has started on the volume") {
		r.t.Fatal("a new volume is listed as one to set aside")
	}
	applyPrinted(r, out)
	r.checkCluster()
	r.fails(acquire, "exit code 73")
	r.run(command) // without a question
	r.run(r.commands(kubernetesPage, "### Restore a backup", "FILE", file))
}

// rebuildEmpty loses the scheduler's lock. The job must stop, and may start again only after the pause, with a higher token.
func rebuildEmpty(r *liveRelease) {
	const logs = "kubectl -n billing logs -l app.kubernetes.io/name=scheduler --tail=-1"
	token := func() uint64 {
		n, _ := strconv.ParseUint(regexp.MustCompile(`\d+`).FindString(r.scheduler()), 10, 64)
		return n
	}
	oldToken := token()
	command := recoverPods(r, "### Without a backup")
	r.fails(command+" --yes", "the quorum is not lost")

	command += " --replicas 3"
	stopAndSetAside(r, "0 1")
	r.fails(command+" --yes", "without --empty")
	stopAndSetAside(r, "2")
	r.fails(command+" --yes", "--from-backup rescue-") // an earlier recovery has saved one
	r.run("mkdir unwanted && mv rescue-* unwanted")

	out := timeRecovery(r, command)
	if !strings.Contains(out, "24h1m") || strings.Contains(out, "safely shortens") {
		r.t.Fatal("the pause is not the longest, or the output offers a shorter one")
	}
	applyPrinted(r, out)
	r.checkCluster()
	r.run(command) // without a question

	// Both replicas exit with Busy, because the pause outlasts their wait. Their new containers have no job in their logs.
	r.await(logs+" | grep -c 'job started' || true", "^0$")
	r.run("kubectl -n billing scale deployment/scheduler --replicas=0 && kubectl -n billing wait --timeout=5m --for=delete pod -l app.kubernetes.io/name=scheduler")
	until := shortenPause(r)
	r.run("kubectl -n billing scale deployment/scheduler --replicas=2 && kubectl -n billing rollout status deployment/scheduler --timeout=10m")
	checkGrantsResume(r, until)
	if newToken := token(); newToken <= oldToken {
		r.t.Fatalf("token %d follows the lost cluster's %d", newToken, oldToken)
	}
}

// rebuildForLastRelease begins with every claim of five nodes bound to a lost machine, and with the last release's image.
func rebuildForLastRelease(r *liveRelease) {
	command, _ := fetchNewBackup(r)
	command += ",$name-3,$name-4 --replicas 5"
	losePods(r, "$name-0 $name-1 $name-2 $name-3 $name-4")
	out, err := r.try(command)
	if err == nil {
		r.t.Fatal("the rebuild has succeeded without a volume")
	}
	setAside(r, "data-$name-0", func() { r.run(paste(r, printedChains(out, "kubectl")[0])) })
	applyPrinted(r, timeRecovery(r, command))
}
