//go:build integration && nightly && kubernetes

package tests

// quickRollouts shorten the tests that restart every pod more than once.
const quickRollouts = "settings: {ready-delay: 5s}"

// withLastChart makes a script use the chart of the last release.
func withLastChart(r *liveRelease, script string) string {
	return r.edit(script, "deploy/"+chartDir, r.releasedChart)
}

func installLastReleaseAsItIs(r *liveRelease) {
	r.setImage(r.releasedImage)
	r.run(withLastChart(r, installCommands(r)))
}

// upgradeChartThenImage requires that the chart alone leaves the StatefulSet's spec as it is.
func upgradeChartThenImage(r *liveRelease) {
	r.run(upgradeCommand)
	r.await("kubectl -n $ns get statefulset/$name -o jsonpath='{.metadata.generation}'", "^1$")
	upgradeRelease(r)
	r.run("kubectl -n $ns get configmap/$name-formed")
}

// downgradeRelease returns to the last release's chart and image, and requires a backup from those nodes.
func downgradeRelease(r *liveRelease) {
	r.setImage(r.releasedImage)
	r.run(withLastChart(r, r.commands(kubernetesPage, "## Upgrade")))
	awaitRollout(r, r.releasedImage)
}

// installLastReleaseWithPlainAdminPort takes a lock in place of a job, because the application's example needs access rules.
func installLastReleaseWithPlainAdminPort(r *liveRelease) {
	r.run(r.commands(installPage, ownCertificatesHeading))
	r.set("{tls: {secretName: nodes-tls}, operator: {tlsSecretName: ops-tls}}")
	installLastReleaseAsItIs(r)
	r.run("kubectl -n $ns exec $name-0 -- /holdfast acquire held --lease 1h")
}

func useFollowersPod(r *liveRelease) {
	r.run(`run() { kubectl -n $ns exec $name-0 -- /holdfast "$@"; }
		run leader transfer $name-1
		run locks | grep held
		run snapshot save - >backup.tar
		run acquire broken --lease 1h
		run break broken --now`)
}
