//go:build kubernetes

package tests

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// TestLive follows the manual on a real Kubernetes. "make test-kubernetes" runs it.
func TestLive(t *testing.T) {
	confined := t.Run("confine", checkConfine)
	if !confined {
		return
	}
	c := newLiveCluster(t)
	t.Run("maintenance", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.step("install the last release with TLS", installLastRelease)
		r.step("deploy the application", deployApplication)
		r.whileHeld("roll back a refused upgrade", rollBackRefusedUpgrade)
		r.whileHeld("upgrade", upgradeRelease)
		r.whileHeld("evict a node", evictNode)
		r.whileHeld("replace a lost volume", replaceVolume)
		r.whileHeld("change the access rules", changeAccess)
		r.whileHeld("deploy wrong endpoints", deployWrongEndpoints)
		r.whileHeld("start a Job twice", startJobTwice)
	})
	t.Run("repair", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.step("install", installRelease)
		r.step("start a job with a long lease", startLongJob)
		r.whileHeld("find a wrong image tag", findWrongTag)
		r.whileHeld("roll back a stuck rollout", rollBackStuckRollout)
		old := []volume{volumeOf(r, "0"), volumeOf(r, "1")}
		r.whileHeld("restore a backup", restoreBackup)
		r.whileHeld("return to the old cluster", func(r *liveRelease) { returnToOldCluster(r, old) })
		r.whileHeld("recover from one survivor", recoverFromSurvivor)
	})
}

const (
	upgradeCommand  = "helm upgrade locks deploy/helm/holdfast -n locks -f locks.yaml"
	deployHeading   = "## Deploy the application"
	recoveryHeading = "## Recover from one survivor"
	replaceHeading  = "## Replace a lost node"
)

// installCommands returns the README's first commands, without the one that writes locks.yaml.
func installCommands(r *liveRelease) string {
	return regexp.MustCompile("helm install [^`]*").FindString(read(r.t, chartPage))
}

func installRelease(r *liveRelease) {
	r.setImage(r.image)
	r.run(installCommands(r))
}

// prepareTLS creates the Secrets and sets the values of the application's example.
func prepareTLS(r *liveRelease) {
	r.run(r.commands(chartPage, "## TLS"))
	out := r.run(r.commands(applicationPage, credentialsHeading, "locks-holdfast-nodes", "nodes-tls"))
	r.set(r.edit(example(r.t, applicationPage, credentialsHeading, "yaml"),
		"sha256:HASH", regexp.MustCompile(`sha256:\w+`).FindString(out),
		"certManager: {enabled: true, createCA: true}", "secretName: nodes-tls"))
	r.set("operator: {tlsSecretName: ops-tls}")
}

func installLastRelease(r *liveRelease) {
	prepareTLS(r)
	r.setImage(r.releasedImage)
	r.run(r.edit(installCommands(r), "deploy/"+chartDir, r.releasedChart))
}

// configureApplication writes the example's kustomization.yaml, with the test's image and further edits.
func configureApplication(r *liveRelease, edits ...string) {
	const file = applicationDir + "/kustomization.yaml"
	repository, tag, _ := strings.Cut(r.applicationImage, ":")
	edits = append(edits, "registry.example.com/billing", repository, "VERSION", tag)
	r.write("deploy/"+file, r.edit(read(r.t, file), edits...))
}

func deployApplication(r *liveRelease) {
	configureApplication(r)
	r.run(r.commands(applicationPage, deployHeading))
}

// startLongJob deploys the application without credentials, and with a lease that outlasts a recovery.
func startLongJob(r *liveRelease) {
	const file = applicationDir + "/deployment.yaml"
	r.write("deploy/"+file, r.edit(read(r.t, file), "--wait,", "--lease, 1h, --wait,", "replicas: 2", "replicas: 1"))
	configureApplication(r, "- HOLDFAST_TLS_CA", "#", "- HOLDFAST_SECRET_FILE", "#")
	r.run("kubectl -n billing create secret generic holdfast-client --from-literal=secret= --from-literal=ca.crt=")
	r.run(r.commands(applicationPage, deployHeading))
}

func deployWrongEndpoints(r *liveRelease) {
	configureApplication(r, ":7420", ":7402")
	r.fails(r.commands(applicationPage, deployHeading, "5m", "30s"), "timed out")
	r.await("kubectl -n billing events --types=Warning", "(?s)Readiness probe failed.*:7402")
	deployApplication(r)
}

func startJobTwice(r *liveRelease) {
	out := r.run(`for job in first second; do kubectl -n billing create job --from=cronjob/invoices $job; done
		kubectl -n billing wait --timeout=5m --for=condition=Complete job/first job/second
		kubectl -n billing logs -l 'job-name in (first, second)'`)
	if strings.Count(out, "job started") > 1 {
		r.t.Fatal("both Jobs have run the program")
	}
	// This includes a run that the schedule may have started, which makes both Jobs skip theirs.
	r.await("kubectl -n billing logs -l job-name", "job stopped")
}

func rollBackRefusedUpgrade(r *liveRelease) {
	const generation = "kubectl -n locks get statefulset/locks-holdfast -o jsonpath='{.metadata.generation}'"
	const refused = upgradeCommand + " --set settings.election-timeout=100ms"
	before := r.run(generation)
	r.fails(refused, "--election-timeout")
	r.await(r.commands(chartPage, "## Checks"), "--election-timeout")
	r.run("helm -n locks rollback locks 1")
	r.fails(refused+" --atomic", "has been rolled back")
	if r.run(generation) != before {
		r.t.Fatal("a refused upgrade has changed the StatefulSet")
	}
}

func upgradeRelease(r *liveRelease) {
	r.setImage(r.image)
	r.run(r.commands(chartPage, "## Upgrade"))
	r.await("kubectl -n locks get pods -l app.kubernetes.io/name=holdfast -o jsonpath='{..spec.containers[0].image}'",
		"^("+r.image+" ?){3}$")
	r.run("kubectl -n locks wait --timeout=5m --for=condition=Complete job -l app.kubernetes.io/name=holdfast")
}

func changeAccess(r *liveRelease) {
	const acquire = "kubectl -n billing exec deployment/scheduler -- holdfast acquire reports/daily"
	r.fails(acquire, "exit code 77")
	r.set("access: {clients: {billing: {acquire: [billing/, reports/]}}}")
	r.run(upgradeCommand)
	r.run(r.commands(chartPage, "## Access rules"))
	r.run(acquire)
}

// evictNode uses the API of "kubectl drain", which itself would affect other namespaces.
func evictNode(r *liveRelease) {
	evict := func(pod string) string {
		return `echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "` + pod + `"}}' |
			kubectl create --raw /api/v1/namespaces/locks/pods/` + pod + "/eviction -f -"
	}
	r.run("kubectl -n locks exec locks-holdfast-0 -- /holdfast leader transfer locks-holdfast-1")
	replace(r, "pod/locks-holdfast-1", func() {
		r.run(evict("locks-holdfast-1"))
		r.fails(evict("locks-holdfast-2"), "disruption budget")
	})
}

func replaceVolume(r *liveRelease) {
	replace(r, "pvc/data-locks-holdfast-2", func() {
		setAside(r, "data-locks-holdfast-2", func() { r.run(r.commands(kubernetesPage, replaceHeading)) })
	})
}

// setAside requires that a removal of claims keeps their volumes.
func setAside(r *liveRelease, claims string, remove func()) {
	volumes := r.run("kubectl -n locks get pvc " + claims + " -o jsonpath='{..volumeName}'")
	remove()
	for _, volume := range strings.Fields(volumes) {
		r.await("kubectl get pv "+volume, "Retain +Released")
	}
}

// replace requires that the manual's check succeeds after a removal, but only once the object has been replaced.
func replace(r *liveRelease, object string, remove func()) {
	uid := "kubectl -n locks get " + object + " -o jsonpath='{.metadata.uid}'"
	before := r.run(uid)
	remove()
	r.checkCluster()
	if r.run(uid) == before {
		r.t.Fatalf("the check has succeeded with the old %s", object)
	}
}

// findWrongTag runs while the pods of an earlier "helm test" still exist.
func findWrongTag(r *liveRelease) {
	r.fails(upgradeCommand+" --set image.tag=typo,image.pullPolicy=Never --timeout 10s", "pre-upgrade hooks failed")
	out := r.await("set +e\n"+r.commands(chartPage, "## Checks"), "holdfast:typo")
	if strings.Contains(out, "leader") {
		r.t.Fatal("the commands print the log of a test")
	}
}

func rollBackStuckRollout(r *liveRelease) {
	r.run("kubectl -n locks set image statefulset/locks-holdfast holdfast=INVALID")
	r.await("kubectl -n locks get pod locks-holdfast-2", "InvalidImageName")
	r.fails(r.commands(kubernetesPage, "## Check the cluster", "15m", "5s"), "timed out")
	// The quorum needs pod 1 now, so the procedure must leave its volume alone.
	r.fails(r.commands(kubernetesPage, replaceHeading,
		"exec locks-holdfast-1", "exec locks-holdfast-2", "pod=locks-holdfast-2", "pod=locks-holdfast-1"), "container")
	r.await("kubectl -n locks get pvc data-locks-holdfast-1", "Bound")
	r.overwrite(r.commands(chartPage, "## Roll back", "REVISION", "1", "holdfast-0", "holdfast-2"))
}

const allClaims = "data-locks-holdfast-0 data-locks-holdfast-1 data-locks-holdfast-2"

// loseDisks takes steps 2 and 3 of a recovery, and sets the claims' volumes aside.
func loseDisks(r *liveRelease, claims string) {
	setAside(r, claims, func() {
		r.run(r.commands(kubernetesPage, recoveryHeading, "data-locks-holdfast-1", claims))
		if r.run("kubectl -n locks get pods,jobs,cronjobs -l app.kubernetes.io/name=holdfast -o name") != "" {
			r.t.Fatal("the recovery goes on while a node or a backup can still run")
		}
	})
	r.write("recovery.yaml", recoveryValues(r.t))
}

// admitClients takes the last steps of a recovery.
func admitClients(r *liveRelease) {
	r.run(upgradeCommand)
	r.run(r.commands(chartPage, "## Restart all pods"))
}

func restoreBackup(r *liveRelease) {
	const fetch = "kubernetes/backup/fetch.yaml"
	file := regexp.MustCompile(`[^/\s]+\.tar`).FindString(r.run(r.commands(kubernetesPage, "## Backups")))
	loseDisks(r, allClaims)
	r.overwrite(upgradeCommand + " -f recovery.yaml")
	r.checkCluster()
	r.write("deploy/"+fetch, forRelease(read(r.t, fetch)))
	port := strconv.Itoa(testport.Reserve(r.t, 1))
	out := r.run(r.commands(kubernetesPage, "### Restore a backup",
		"FILE", file, "127.0.0.1:7422", "127.0.0.1:"+port, "7422 &\n", port+":7422 &\n"))
	if !strings.Contains(out, "billing/scheduler") {
		r.t.Fatal("the commands do not list the restored lock")
	}
	admitClients(r)
}

// volume has what "Bring a volume back" needs.
type volume struct{ claim, name, class, capacity string }

func volumeOf(r *liveRelease, ordinal string) volume {
	claim := "data-locks-holdfast-" + ordinal
	fields := strings.Fields(r.run("kubectl -n locks get pvc " + claim +
		" -o jsonpath='{.spec.volumeName} {.spec.storageClassName} {.status.capacity.storage}'"))
	return volume{claim, fields[0], fields[1], fields[2]}
}

func (v volume) bringBack(r *liveRelease) {
	r.run(r.commands(kubernetesPage, "### Bring a volume back",
		"data-locks-holdfast-0", v.claim, "VOLUME", v.name, "CLASS", v.class, "CAPACITY", v.capacity))
}

// returnToOldCluster undoes a rebuild, after the first of two old volumes has given way to it.
func returnToOldCluster(r *liveRelease, old []volume) {
	loseDisks(r, old[0].claim)
	old[0].bringBack(r)
	r.overwrite(upgradeCommand + " -f recovery.yaml")
	r.await("kubectl -n locks exec locks-holdfast-0 -- /holdfast status", "locks-holdfast-0 +superseded")

	r.run(r.commands(kubernetesPage, "## Keep one of two clusters"))
	loseDisks(r, "data-locks-holdfast-1 data-locks-holdfast-2")
	old[1].bringBack(r)
	r.overwrite(upgradeCommand + " -f recovery.yaml --set settings.join-only=true")
	r.checkCluster()
	admitClients(r)
}

// recoverFromSurvivor uses a volume that was set aside by mistake.
func recoverFromSurvivor(r *liveRelease) {
	const pod = "kubernetes/recover.yaml"
	survivor := volumeOf(r, "0")
	loseDisks(r, allClaims)
	survivor.bringBack(r)
	r.write("deploy/"+pod, r.edit(forRelease(read(r.t, pod)), "holdfast:latest", r.image))
	step4 := documented(r.t, "kubernetes.md", recoveryHeading, "```sh\n([^`]*)")[1]
	r.run(r.edit(forRelease(step4), "1h", "5m"))
	r.set("settings: {data-dir: /var/lib/holdfast/recovered}")
	r.overwrite(upgradeCommand + " -f recovery.yaml --set settings.founders=0")
	r.checkCluster()
	admitClients(r)
}
