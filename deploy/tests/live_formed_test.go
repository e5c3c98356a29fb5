//go:build integration && nightly && kubernetes

package tests

import "strings"

const uninstallCommand = "helm -n locks uninstall locks --wait && kubectl -n $ns wait --timeout=5m --for=delete pod -l $nodes"

// installRestricted installs without --wait, which must still return with a leader and the record, and restart no pod.
func installRestricted(r *liveRelease) {
	r.run("kubectl create namespace " + r.prefix + "locks")
	r.run("kubectl label namespace $ns pod-security.kubernetes.io/enforce=restricted")
	r.set(insecureValues)
	r.setImage(r.image)
	r.run("apply --install")
	r.run("kubectl -n $ns get configmap/$name-formed && kubectl -n $ns exec $name-0 -- /holdfast status")
	r.checkCluster()
	r.run("apply && helm -n locks rollback locks 1")
	r.await("kubectl -n $ns get statefulset/$name -o jsonpath='{.metadata.generation}'", "^1$")
}

// stopAndStart repeats each step, and then requires that Helm still manages the release.
func stopAndStart(r *liveRelease) {
	for _, step := range r.scripts("kubernetes.md", "## Stop the whole cluster") {
		r.run(step)
		r.run(step)
	}
	r.checkCluster()
	r.await(r.commands(kubernetesPage, "### Read the logs"), `(?s)(\[pod/locks-holdfast-\d/.*){3}`)
	r.run("apply")
}

func reinstallWithoutFirstClaim(r *liveRelease) {
	r.run(uninstallCommand)
	r.run("kubectl -n $ns delete pvc data-$name-0")
	r.run(installCommands(r))
}

// loseEveryClaim requires that the empty pods form no cluster, in which the scheduler's second replica would get the key.
func loseEveryClaim(r *liveRelease) {
	r.run("kubectl -n $ns scale statefulset/$name --replicas=0 && kubectl -n $ns wait --timeout=5m --for=delete pod -l $nodes")
	r.run("kubectl -n $ns delete pvc data-$name-0 data-$name-1 data-$name-2")
	r.run("kubectl -n $ns scale statefulset/$name --replicas=3")
	r.await("kubectl -n $ns get pods -l $nodes", "(?s)(Running.*){3}")
	r.fails("kubectl -n $ns exec $name-0 -- /holdfast status --wait 45s", "--join-only keeps") // longer than DNS caches
	r.run("apply")

	logs := r.run("kubectl -n billing logs -l app.kubernetes.io/name=scheduler --tail=-1")
	if starts := strings.Count(logs, "job started"); starts != 1 {
		r.t.Fatalf("the job has started %d times", starts)
	}
}

func resetOnPurpose(r *liveRelease) {
	r.run("kubectl -n billing delete deployment/scheduler")
	r.run(uninstallCommand)
	r.run("kubectl -n $ns delete pvc data-$name-0 data-$name-1 data-$name-2")
	r.fails(installCommands(r), "its claims are gone")

	r.run("apply --install --set settings.join-only=true")
	r.run(r.commands(chartPage, startOverHeading))
	r.run(installCommands(r))
}
