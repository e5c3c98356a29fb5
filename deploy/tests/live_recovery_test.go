//go:build kubernetes

package tests

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const recoveryFile = "../docs/" + recoveryPage

// livePause is shorter than the manual's pause, so that a test sees it end.
const livePause = 90 * time.Second

// recovery is one of the procedures in docs/kubernetes-recovery.md.
type recovery struct {
	*liveRelease
	heading string
	until   time.Time // the end of the pause

	lostBackups string // the backups' volume, if it is on a lost machine
}

// block returns the commands of step n, with edits. Each step has one block, apart from the check of the pause.
func (p *recovery) block(n int, edits ...string) string {
	p.t.Helper()
	check := pauseCheck(p.t, p.heading)
	steps := slices.DeleteFunc(p.scripts(recoveryPage, p.heading), func(block string) bool { return block == check })
	return p.edit(steps[n-1], edits...)
}

// checkPause ends the step that starts the nodes. On a slow machine, the pause can be over before a node serves.
func (p *recovery) checkPause() {
	// A reader would interrupt the loop if no node served.
	out := p.run("tries=0\n" + p.edit(pauseCheck(p.t, p.heading), "sleep 2", "sleep 2; [ $((tries += 1)) -lt 100 ] || exit 1"))
	if time.Now().Before(p.until) && !strings.Contains(out, "grants no new locks") {
		p.t.Fatal("the status does not warn of the pause")
	}
}

// stop takes the first step, which must keep every volume.
func (p *recovery) stop(edits ...string) {
	volumes := p.run("kubectl -n $ns get pvc -o jsonpath='{..volumeName}'")
	p.run(p.block(1, edits...))
	p.await("kubectl get pv --no-headers "+volumes, `^(.*(Bound|Retain +Released).*\n?)+$`)
	if p.run("kubectl -n $ns get pods,jobs -l $nodes -o name; kubectl -n $ns get cronjobs -o name") != "" {
		p.t.Fatal("the recovery goes on while a node or a backup can still run")
	}
}

// start applies the procedure's settings. A dir that is not empty replaces the example's data directory.
func (p *recovery) start(dir string) {
	p.until = time.Now().Add(livePause).Truncate(time.Second)
	p.set(recoveryValues(p.t, p.heading, p.until))
	p.setEnv(recoveryEnv(p.t, p.heading, p.until)...)
	if dir != "" {
		p.set("settings: {data-dir: " + dir + "}")
		p.setEnv(corev1.EnvVar{Name: "HOLDFAST_DATA_DIR", Value: dir})
	}
	if p.manifests {
		p.run("apply")
		return
	}

	p.run(startCommands(p.t, p.heading))
	p.await("helm -n $ns history $release", `^REVISION.*\n.*deployed.*$`)
	p.fails("helm -n $ns rollback $release 1", "release has no")
}

// check takes the remaining steps. Then join-only must be on, backups must run, and grants must resume after the pause.
func (p *recovery) check() {
	out := p.run(p.block(5))
	if !strings.Contains(out, "billing/scheduler") {
		p.t.Fatal("the check does not list the job's lock")
	}
	p.await(`kubectl -n $ns get pods -l $nodes -o jsonpath='{..args}{..env[?(@.name=="HOLDFAST_JOIN_ONLY")].value}'`,
		"^true true true$")
	p.await("kubectl -n $ns get cronjob/$name-backup -o jsonpath='{.spec.suspend}'", "^false$")

	// On a slow machine the pause is over by now, and only the log shows that there was one.
	p.await("kubectl -n $ns logs -l $nodes --tail=-1", "grants are paused.*"+p.until.UTC().Format(time.RFC3339))

	// To the cluster, the key of a lost grant is free like this one.
	out = p.run("kubectl -n billing exec deployment/scheduler -- holdfast lock billing/lost --wait 10m -- /app/report")
	started, _ := strconv.ParseInt(regexp.MustCompile(`\d{19}`).FindString(out), 10, 64)
	early := p.until.Sub(time.Unix(0, started))
	if early > 0 {
		p.t.Fatalf("a job has started %v before the end of the pause", early)
	}
	p.backUp()
}

// loseBackups makes the next claim of the backups bind to a volume whose machine does not exist.
func (p *recovery) loseBackups() {
	p.lostBackups = p.prefix + "lost"
	p.t.Cleanup(func() { p.run("kubectl delete pv --ignore-not-found --wait=false " + p.lostBackups) })
	p.run(`class=$(kubectl -n $ns get pvc $name-backup -o jsonpath='{.spec.storageClassName}')
		kubectl -n $ns delete pvc $name-backup
		kubectl create -f - <<-END
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: ` + p.lostBackups + `}
			spec:
			  storageClassName: $class
			  accessModes: [ReadWriteOnce]
			  capacity: {storage: 10Gi}
			  persistentVolumeReclaimPolicy: Delete
			  claimRef: {namespace: $ns, name: $name-backup}
			  local: {path: /lost}
			  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: lost, operator: Exists}]}]}}
		END`)
}

// backUp takes step 6. The commands that it refers to must replace a lost volume and no other.
func (p *recovery) backUp() {
	replaceVolume := p.scripts(recoveryPage, "### Replace the backups' volume")[0]
	if p.lostBackups != "" {
		p.fails(p.commands(kubernetesPage, "## Backups", "5m", "5s"), "timed out")
		p.await("kubectl -n $ns get pods -l $backups -o jsonpath='{..reason}'", "Unschedulable")
		setAside(p.liveRelease, "$name-backup", func() { p.run(replaceVolume) })
	}
	takeBackup(p.liveRelease)
	p.fails(replaceVolume, "")
}

// deployOldValues upgrades with the values from before the loss, during a pause that no slow machine outlasts.
// The nodes are stopped before and afterward.
func (p *recovery) deployOldValues() {
	p.write("old.yaml", p.values)
	p.set(recoveryValues(p.t, p.heading, time.Now().Add(time.Hour)))
	p.run("apply --no-hooks")

	upgrade := p.edit(upgradeCommand, "locks.yaml", "old.yaml")
	p.fails(upgrade, "settings.join-only=true,settings.no-grants-until=")
	p.fails(upgrade+" --set settings.data-dir=/var/lib/holdfast/recovered", "lack the current pause")
	p.stop()
}

// takeBackup returns the name of the file.
func takeBackup(r *liveRelease) string {
	return regexp.MustCompile(`[^/\s]+\.tar`).FindString(r.run(r.commands(kubernetesPage, "## Backups")))
}

// stopAndSetAside stops all nodes, and sets aside the volumes of those with the given ordinals.
func stopAndSetAside(r *liveRelease, ordinals string) {
	p := &recovery{liveRelease: r, heading: rebuildHeading}
	p.stop("0 1 2 3 4", ordinals)
}

// replacePending takes step 4 of a recovery from one survivor.
func (p *recovery) replacePending(survivor string) {
	p.await("kubectl -n $ns get pods -l $nodes -o name", "(?s)(pod/.*){3}")
	p.run("survivor=" + survivor + "\n" + p.block(4))
}

func recoverFromSurvivor(r *liveRelease) {
	p := &recovery{liveRelease: r, heading: survivorHeading}
	if !p.manifests {
		p.run(p.scripts(recoveryPage, "## Before you begin")[2] + `grep antiAffinity "$saved" && rm "$saved"`)
	}
	p.stop()
	// Without its claim, a lost pod could take the survivor's machine.
	p.run("kubectl -n $ns get pvc data-$name-1 data-$name-2")
	// A claim that never binds keeps its pod pending, as the volume of a lost machine does.
	p.run(`for claim in data-$name-1 data-$name-2; do
		echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "'$claim'"}, "spec": {
			"storageClassName": "lost", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}'
	done | kubectl -n $ns replace --force -f -`)
	p.loseBackups()
	p.run(p.block(2))
	if !p.manifests {
		p.deployOldValues()
	}
	p.start("")
	p.checkPause() // while two pods are pending
	p.replacePending("0")
	p.check()

	const claims = "kubectl -n $ns get pvc -o jsonpath='{..volumeName}{..deletionTimestamp}'"
	before := p.run(claims)
	p.replacePending("0")
	if p.run(claims) != before {
		p.t.Fatal("a repeated step has replaced a running node")
	}
}

// recoverWithSlips follows an earlier recovery. It skips and repeats steps, and sets the survivor's volume aside.
func recoverWithSlips(r *liveRelease) {
	p := &recovery{liveRelease: r, heading: survivorHeading}
	survivor := volumeOf(r, "2")
	step2 := p.block(2, "survivor=0", "survivor=2")
	p.fails("unset ns name nodes\n"+p.block(1), "")
	p.fails(step2, "in use")

	stopAndSetAside(r, "0 2 2")
	p.fails(step2, "NotFound")
	survivor.bringBack(r)
	p.stop()

	inspect := documented(r.t, recoveryPage, "### Choose the survivor", "`(args=[^`]*)")[0]
	p.run(p.edit(step2, `args="recover, $dir, $dir/recovered"`, inspect))
	p.run(step2)
	p.fails(step2, "already exists")
	p.start("/var/lib/holdfast/recovered/recovered")
	p.run("apply")
	p.checkPause()
	p.replacePending("2")
	p.check()
}

func rebuild(r *liveRelease) {
	p := &recovery{liveRelease: r, heading: rebuildHeading}
	file := takeBackup(r)
	p.stop()
	p.run(p.block(2))
	p.run(p.commands(recoveryFile, "### Fetch the backups"))
	p.run(p.block(3, "FILE", file))
	p.start("")
	p.checkPause()
	p.check()
	p.run(p.commands(kubernetesPage, "### Restore a backup", "FILE", file))
}

// rebuildWithSlips skips and repeats steps. No slip may open an empty cluster to clients, or stop one that serves.
func rebuildWithSlips(r *liveRelease) {
	p := &recovery{liveRelease: r, heading: rebuildHeading}
	restore := p.block(3, "FILE", takeBackup(r))
	p.fails(p.block(2), "rejected")
	p.stop()
	p.fails(restore, "")
	p.run(p.block(2))
	p.fails(p.block(2), "rejected")

	p.fails(p.block(3), "backups/FILE")
	p.start("")
	p.fails(p.block(5), "connection refused")

	p.run(p.commands(recoveryFile, "### Fetch the backups"))
	p.run(restore)
	p.start("")
	p.fails(restore, "")
	p.check()
}

// loseAllDisks requires that nodes with the settings of a finished recovery form no empty cluster.
func loseAllDisks(r *liveRelease) {
	p := &recovery{liveRelease: r, heading: rebuildHeading}
	p.stop()
	p.run("kubectl -n $ns scale statefulset/$name --replicas=3")
	p.await("kubectl -n $ns get pods -l $nodes", "(?s)(Running.*){3}")
	p.fails("kubectl -n $ns exec $name-0 -- /holdfast status --wait 45s", "exit code 69") // longer than DNS caches
}

// volume has what "Bring a volume back" needs.
type volume struct{ claim, name, class, capacity string }

func volumeOf(r *liveRelease, ordinal string) volume {
	claim := "data-$name-" + ordinal
	fields := strings.Fields(r.run("kubectl -n $ns get pvc " + claim +
		" -o jsonpath='{.spec.volumeName} {.spec.storageClassName} {.status.capacity.storage}'"))
	return volume{claim, fields[0], fields[1], fields[2]}
}

func (v volume) bringBack(r *liveRelease) {
	r.run(r.commands(recoveryFile, "## Bring a volume back",
		"data-$name-0", v.claim, "VOLUME", v.name, "CLASS", v.class, "CAPACITY", v.capacity))
}

// returnToOldCluster undoes a rebuild, after the first of two old volumes has given way to it.
func returnToOldCluster(r *liveRelease, old []volume) {
	p := &recovery{liveRelease: r, heading: survivorHeading}
	stopAndSetAside(r, "0")
	old[0].bringBack(r)
	p.run("apply")
	p.await("kubectl -n $ns exec $name-0 -- /holdfast status", "locks-holdfast-0 +superseded")

	p.run(p.commands(recoveryFile, "## Keep one of two clusters"))
	stopAndSetAside(r, "1 2")
	old[1].bringBack(r)
	p.start("/var/lib/holdfast")
	p.replacePending("0")
	p.check()
}
