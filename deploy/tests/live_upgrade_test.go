//go:build kubernetes

package tests

import (
	"regexp"
	"time"
)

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

// upgradeWithNoGrantsUntil follows the chart's refusal, while a rival asks for a free key. The pause must have no gap.
func upgradeWithNoGrantsUntil(r *liveRelease) {
	const rival = "kubectl -n billing exec deployment/scheduler -- holdfast acquire billing/lost --lease 15s --wait 0"
	r.set(pauseValues(time.Now().Add(time.Hour).Format(time.RFC3339)))
	r.run(withLastChart(r, upgradeCommand) + " --set guardPause=true && kubectl -n $ns rollout status statefulset/$name --timeout=15m")
	r.fails(rival, "exit code 73")

	r.setImage(r.image)
	r.fails(upgradeCommand+" --set settings.no-grants-until=", "no longer pauses grants")
	out, _ := r.try(upgradeCommand)
	remedy := regexp.MustCompile(`"(/holdfast pause \w+)" .* (settings.no-grants-until=\S+Z)`).FindStringSubmatch(out)
	if remedy == nil {
		r.t.Fatal("the upgrade is not refused with a remedy")
	}

	r.run("kubectl -n $ns exec $name-0 -- " + remedy[1])
	r.run(`(until ` + rival + ` >/dev/null 2>&1; do sleep 1; done; touch granted) &
		` + upgradeCommand + " --reuse-values --set " + remedy[2] + `
		kubectl -n $ns rollout status statefulset/$name --timeout=15m
		test ! -e granted`)
	awaitRollout(r, r.image)
	r.fails(rival, "exit code 73")
	r.run("kubectl -n $ns exec $name-0 -- /holdfast pause end && " + rival)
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
