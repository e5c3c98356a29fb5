//go:build integration && nightly && kubernetes

package tests

import (
	"regexp"
	"strings"
	"testing"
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
		r.whileHeld("downgrade", downgradeRelease)
	})
	t.Run("upgrade without TLS", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.set(quickRollouts)
		r.set(insecureValues)
		r.step("install the last release", installLastReleaseAsItIs)
		r.step("deploy the application", deployWithoutCredentials)
		r.whileHeld("upgrade", upgradeChartThenImage)
		r.whileHeld("downgrade", downgradeRelease)
	})
	t.Run("upgrade with a plain admin port", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.set(quickRollouts)
		r.step("install the last release", installLastReleaseWithPlainAdminPort)
		r.step("upgrade", upgradeRelease)
		r.step("run commands in a follower's pod", useFollowersPod)
		r.step("downgrade", downgradeRelease)
		r.run("kubectl -n $ns exec $name-0 -- /holdfast query held")
	})
	t.Run("empty volumes", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.set(quickRollouts)
		r.step("install", installRestricted)
		r.step("start a job with a long lease", startLongJob)
		r.whileHeld("stop the whole cluster", stopAndStart)
		r.whileHeld("install again without the first claim", reinstallWithoutFirstClaim)
		r.step("lose every claim", loseEveryClaim)
		r.step("start over", resetOnPurpose)
	})
	t.Run("repair", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.step("install", installRelease)
		r.step("start a job with a long lease", startLongJob)
		r.whileHeld("find a wrong image tag", findWrongTag)
		r.whileHeld("roll back a stuck rollout", rollBackStuckRollout)
		old := []volume{volumeOf(r, "2"), volumeOf(r, "1")}
		r.whileHeld("recover with no disk left", rebuildFromBackup)
		r.whileHeld("return to the old cluster", func(r *liveRelease) { returnToOldCluster(r, old) })
	})
	for name, install := range map[string]func(*liveRelease){"chart": installRelease, "manifests": installManifests} {
		t.Run("recovery with the "+name, func(t *testing.T) {
			t.Parallel()
			r := newLiveRelease(t, c)
			r.step("install", install)
			r.step("start a job with a long lease", startLongJob)
			r.whileHeld("give up a recovery", giveUpRecovery)
			r.whileHeld("recover from one survivor", recoverFromSurvivor)
			r.whileHeld("recover again, with an interruption", recoverAgain)
			r.whileHeld("replace the backups' volume", replaceBackupsVolume)
			r.step("rebuild without a backup, with slips", rebuildEmpty)
			r.step("lose all disks again", loseAllDisks)
		})
	}
	t.Run("recovery of five nodes with TLS", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.set("replicas: 5")
		r.step("install the last release with TLS", installLastRelease)
		r.run("kubectl label namespace $ns pod-security.kubernetes.io/enforce=restricted")
		useLongLease(r)
		r.step("deploy the application", deployApplication)
		r.whileHeld("recover from two survivors", recoverFiveNodes)
		r.whileHeld("rebuild for nodes of the last release", rebuildForLastRelease)
	})
	t.Run("recovery under policies", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.set(managedValues)
		r.step("install", installRelease)
		r.step("start a job with a long lease", startLongJob)
		r.whileHeld("enforce the policies", enforcePolicies)
		r.whileHeld("recover from one survivor", recoverUnderPolicies)
	})
	t.Run("replicas differ", func(t *testing.T) {
		t.Parallel()
		r := newLiveRelease(t, c)
		r.step("install", installRelease)
		r.step("start a job with a long lease", startLongJob)
		r.whileHeld("restart without the leader", restartWithoutLeader)
		r.whileHeld("recover a directory by hand, with slips", recoverByHand)
	})
	t.Run("copy", func(t *testing.T) {
		t.Parallel()
		newLiveRelease(t, c).step("uninstall a copy", uninstallCopy)
	})
}

const (
	upgradeCommand = "helm upgrade locks deploy/helm/holdfast -n locks -f locks.yaml"
	namesHeading   = "## Set the names"
	replaceHeading = "## Replace a lost node"
)

// installCommands returns the commands that install the release and test it.
func installCommands(r *liveRelease) string {
	return r.commands(installPage, "## Install with Helm")
}

func installRelease(r *liveRelease) {
	if needsInsecure(r.values) {
		r.set(example(r.t, chartPage, "### Without TLS", "yaml"))
	}
	r.setImage(r.image)
	r.run(installCommands(r))
}

// prepareTLS creates the Secrets and sets the values of the application's example.
func prepareTLS(r *liveRelease) {
	r.run(r.commands(installPage, ownCertificatesHeading))
	out := r.run(r.commands(applicationPage, credentialsHeading, "locks-holdfast-nodes", "nodes-tls"))
	r.set(r.edit(example(r.t, applicationPage, credentialsHeading, "yaml"),
		"sha256:HASH", regexp.MustCompile(`sha256:\w+`).FindString(out),
		"certManager: {enabled: true, createCA: true}", "secretName: nodes-tls"))
	r.set("operator: {tlsSecretName: ops-tls}")
}

func installLastRelease(r *liveRelease) {
	prepareTLS(r)
	installLastReleaseAsItIs(r)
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
// The second replica is a rival that waits for the key.
func startLongJob(r *liveRelease) {
	useLongLease(r)
	deployWithoutCredentials(r)
}

func useLongLease(r *liveRelease) {
	const file = applicationDir + "/deployment.yaml"
	r.write("deploy/"+file, r.edit(read(r.t, file), "--wait,", "--lease, 15m, --wait,"))
}

func deployWithoutCredentials(r *liveRelease) {
	edits := []string{"- HOLDFAST_TLS_CA", "#", "- HOLDFAST_SECRET_FILE", "#"}
	if r.manifests {
		edits = append(edits, "locks-holdfast", "holdfast", "locks.locks", "holdfast")
	}
	configureApplication(r, edits...)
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
	r.run(r.commands(kubernetesPage, "## Upgrade"))
	awaitRollout(r, r.image)
}

// awaitRollout requires that all nodes have an image, and that the revision's backup succeeds.
func awaitRollout(r *liveRelease, image string) {
	r.await("kubectl -n locks get pods -l app.kubernetes.io/name=holdfast -o jsonpath='{..spec.containers[0].image}'",
		"^("+image+" ?){3}$")
	r.run("kubectl -n locks wait --timeout=5m --for=condition=Complete job -l app.kubernetes.io/name=holdfast")
}

func changeAccess(r *liveRelease) {
	const acquire = "kubectl -n billing exec deployment/scheduler -- holdfast acquire reports/daily --lease 15s"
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
		"exec $name-1", "exec $name-2", "pod=$name-2", "pod=$name-1"), "container")
	r.await("kubectl -n locks get pvc data-locks-holdfast-1", "Bound")

	rollBack := r.commands(kubernetesPage, "## Roll back", "REVISION", "1", "holdfast-0", "holdfast-2")
	// A rollback that leaves the stuck pod in place can cost the quorum, so a wrong name must not start one.
	history := r.run("helm -n locks history locks")
	r.fails(r.edit(rollBack, "holdfast-2", "holdfast2"), "NotFound")
	if r.run("helm -n locks history locks") != history {
		r.t.Fatal("the rollback has started with a wrong name")
	}
	// The StatefulSet's controller races with the deletion, which may then find no pod.
	r.run("stuck=gone\n" + documented(r.t, "kubernetes.md", "## Roll back", `(kubectl.* delete pod [^&]*)`)[0])
	r.overwrite(rollBack)
}

// uninstallCopy copies Helm's Secrets and the StatefulSet into another namespace, as a backup tool does.
func uninstallCopy(r *liveRelease) {
	const (
		uninstall = "helm -n billing uninstall locks"
		original  = "kubectl -n locks get statefulset/$name"
		copyAll   = `kubectl -n locks get secrets,statefulsets -o yaml | sed -E '/^    (namespace|uid|resourceVersion):/d' |
			kubectl -n billing create -f -`
	)
	r.setImage(r.image)
	r.set(insecureValues)
	r.run("apply --install --create-namespace")
	r.run(copyAll)
	advice := documented(r.t, "reference/kubernetes.md", "## Several installations", "`(kubectl -n COPY [^`]*)")[0]
	r.run(r.edit(advice, "COPY", "billing"))
	r.fails(uninstall, "not found")
	r.run("kubectl -n billing delete statefulset/$name")
	r.run(original + " && helm -n locks history locks")

	// Without the advice, the original is lost, as the manual warns.
	r.run(copyAll)
	r.run(uninstall)
	r.fails(original, "NotFound")
}
