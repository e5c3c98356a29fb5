//go:build integration && nightly && kubernetes

package tests

import (
	"crypto/rand"
	"regexp"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const (
	recoveryFile = "../docs/" + recoveryPage
	fetchHeading = "### Fetch the backups"
)

// livePause is shorter than the manual's pause, so that a test sees it end.
const livePause = 90 * time.Second

// recovery takes the steps of "Start the nodes", which the procedures by hand share.
type recovery struct {
	*liveRelease
	until time.Time // the end of the pause
}

// block returns the commands of "Start the nodes" that begin with a pattern.
func (p *recovery) block(beginning string) string {
	return documented(p.t, recoveryPage, startHeading, "```sh\n( *"+beginning+" [^`]*)")[0]
}

// checkPause ends the step that starts the nodes. It then shortens the stored pause.
func (p *recovery) checkPause() {
	// A reader would interrupt the loop if no node served.
	out := p.run("tries=0\n" + p.edit(p.block("until"), "sleep 2", "sleep 2; [ $((tries += 1)) -lt 100 ] || exit 1"))
	if !strings.Contains(out, "grants no new locks") {
		p.t.Fatal("the status does not warn of the pause")
	}
	p.until = shortenPause(p.liveRelease)
}

// shortenPause returns a time before which nothing may be granted.
func shortenPause(r *liveRelease) time.Time {
	until := time.Now().Add(livePause)
	r.await("kubectl -n $ns exec statefulset/$name -- /holdfast pause "+livePause.String(), "paused grants")
	return until
}

// start applies the procedure's settings. A dir that is not empty becomes the data directory.
func (p *recovery) start(dir string) {
	p.set(recoveryValues(p.t, startHeading))
	p.setEnv(recoveryEnv(p.t, startHeading)...)
	if dir != "" {
		p.set("settings: {data-dir: " + dir + "}")
		p.setEnv(corev1.EnvVar{Name: "HOLDFAST_DATA_DIR", Value: dir})
	}
	if p.manifests {
		p.run("apply")
		return
	}

	p.overwrite(startCommands(p.t))
	p.await("helm -n $ns history $release", `^REVISION.*\n.*deployed.*$`)
	p.fails("helm -n $ns rollback $release 1", "release has no")
}

// check takes the remaining steps. Then join-only must be on, backups must run, and grants must resume after the pause.
func (p *recovery) check() {
	out := p.run(p.block("kubectl"))
	if !strings.Contains(out, "billing/scheduler") {
		p.t.Fatal("the check does not list the job's lock")
	}
	p.await(`kubectl -n $ns get pods -l $nodes -o jsonpath='{..env[?(@.name=="HOLDFAST_JOIN_ONLY")].value}'`,
		"^true true true$")
	p.await("kubectl -n $ns get cronjob/$name-backup -o jsonpath='{.spec.suspend}'", "^false$")

	checkGrantsResume(p.liveRelease, p.until)
	takeBackup(p.liveRelease)
}

// checkGrantsResume requires that a free key is granted, but only after the pause.
func checkGrantsResume(r *liveRelease, until time.Time) {
	// On a slow machine the pause is over by now, and only the log shows that there was one.
	r.await("kubectl -n $ns logs -l $nodes --tail=-1", "grants are paused")

	// To the cluster, the key of a lost grant is free like this one.
	out := r.run("kubectl -n billing exec deployment/scheduler -- holdfast lock billing/lost --wait 10m -- /app/report")
	started, _ := strconv.ParseInt(regexp.MustCompile(`\d{19}`).FindString(out), 10, 64)
	early := until.Sub(time.Unix(0, started))
	if early > 0 {
		r.t.Fatalf("a job has started %v before the end of the pause", early)
	}
}

// loseVolume makes the next claim of this name bind to a volume whose machine does not exist.
func loseVolume(r *liveRelease, claim string) {
	volume := r.prefix + strings.ToLower(rand.Text()[:6])
	r.t.Cleanup(func() { r.run("kubectl delete pv --ignore-not-found --wait=false " + volume) })
	r.run("claim=" + claim + `
		class=$(kubectl -n $ns get pvc $claim -o jsonpath='{.spec.storageClassName}')
		kubectl create -f - <<-END
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: ` + volume + `}
			spec:
			  storageClassName: $class
			  accessModes: [ReadWriteOnce]
			  capacity: {storage: 10Gi}
			  persistentVolumeReclaimPolicy: Delete
			  claimRef: {namespace: $ns, name: $claim}
			  local: {path: /lost}
			  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: lost, operator: Exists}]}]}}
		END
		kubectl -n $ns delete pvc $claim --wait=false`)
}

// replaceBackupsVolume requires that the manual's commands replace a lost volume and no other.
func replaceBackupsVolume(r *liveRelease) {
	takeBackup(r) // a claim that is still unbound would take the lost volume itself
	loseVolume(r, "$name-backup")
	r.run("kubectl -n $ns delete jobs --all && kubectl -n $ns wait --timeout=2m --for=delete pvc/$name-backup && apply")
	r.await("kubectl -n $ns get pvc $name-backup", "Bound +"+r.prefix) // an earlier pod would get it another volume
	r.fails(r.commands(recoverPodsPage, fetchHeading, "2m", "never"), "timed out")
	r.fails(r.commands(kubernetesPage, "## Backups", "5m", "5s"), "timed out")
	r.await("kubectl -n $ns get pods -l $backups -o jsonpath='{..reason}'", "Unschedulable")

	replaceVolume := r.commands(recoveryFile, "## Replace the backups' volume")
	setAside(r, "$name-backup", func() { r.run(replaceVolume) })
	takeBackup(r)
	r.fails(replaceVolume, "")
}

// takeBackup returns the name of the file.
func takeBackup(r *liveRelease) string {
	return regexp.MustCompile(`[^/\s]+\.tar`).FindString(r.run(r.commands(kubernetesPage, "## Backups")))
}

func stopNodes(r *liveRelease) {
	r.run(r.commands(recoveryFile, stopHeading))
	if r.run("kubectl -n $ns get pods,jobs -l $nodes -o name; kubectl -n $ns get cronjobs -o name") != "" {
		r.t.Fatal("the recovery goes on while a node or a backup can still run")
	}
}

// stopAndSetAside stops all nodes, and sets aside the volumes of those with the given ordinals. That must keep every volume.
func stopAndSetAside(r *liveRelease, ordinals string) {
	volumes := r.run("kubectl -n $ns get pvc -o jsonpath='{..volumeName}'")
	stopNodes(r)
	r.run(r.commands(recoveryFile, setAsideHeading, "NUMBERS", ordinals))
	r.await("kubectl get pv --no-headers "+volumes, `^(.*(Bound|Retain +Released).*\n?)+$`)
}

// recoverByHand skips and repeats steps, and sets the survivor's volume aside.
func recoverByHand(r *liveRelease) {
	p := &recovery{liveRelease: r}
	p.run(p.commands(recoveryFile, "## Before you begin") + `grep antiAffinity "$saved" && rm "$saved"`)
	survivor := volumeOf(r, "2")
	step2 := p.commands(recoveryFile, survivorHeading, "survivor=0", "survivor=2")
	p.fails("unset ns name nodes\n"+p.commands(recoveryFile, stopHeading), "")
	p.fails(p.commands(recoveryFile, setAsideHeading, "NUMBERS", "0"), "Expected replicas to be 0")
	p.fails(step2, "in use")

	stopAndSetAside(r, "0 2 2")
	p.fails(step2, "NotFound")
	survivor.bringBack(r)
	stopNodes(r)
	p.fails(p.commands(recoveryFile, setAsideHeading), "edit the list")

	inspect := documented(r.t, recoveryPage, survivorHeading, "`(args=[^`]*)")[0]
	p.run(regexp.MustCompile(`args=".*"`).ReplaceAllString(step2, inspect))
	p.run(step2)
	p.fails(step2, "already exists")
	p.start("/var/lib/holdfast/recovered")
	p.run("apply")
	p.checkPause()
	p.check()
}

// loseAllDisks requires that nodes with the settings of a finished recovery form no empty cluster.
func loseAllDisks(r *liveRelease) {
	stopAndSetAside(r, "0 1 2")
	r.run("kubectl -n $ns scale statefulset/$name --replicas=3")
	r.await("kubectl -n $ns get pods -l $nodes", "(?s)(Running.*){3}")
	r.fails("kubectl -n $ns exec $name-0 -- /holdfast status --wait 45s", "exit code 69") // longer than DNS caches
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
	p := &recovery{liveRelease: r}
	stopAndSetAside(r, "2")
	old[0].bringBack(r)
	p.overwrite("apply")
	p.checkCluster()
	p.run("kubectl -n $ns set env statefulset/$name HOLDFAST_DATA_DIR=/var/lib/holdfast") // the rollout ends at pod 2
	p.await("kubectl -n $ns exec $name-2 -- /holdfast status", "locks-holdfast-2 +superseded")

	stopAndSetAside(r, "0 1")
	old[1].bringBack(r)
	p.run(p.commands(recoveryFile, survivorHeading, "survivor=0", "survivor=2", "/recovered", "/kept, --pause=16m"))
	p.start("/var/lib/holdfast/kept")
	p.checkPause()
	p.check()
}
