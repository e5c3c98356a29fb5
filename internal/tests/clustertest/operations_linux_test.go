//go:build integration && nightly

package clustertest

import "testing"

// TestPlannedStop stops and starts the cluster under a job whose lease outlasts the stop, and one whose lease does not.
func TestPlannedStop(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	h := startHosts(t, 1, 2, 3)
	h.startSSH()
	h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+shellBlocks(t, "setup.md", "Start the nodes")[0])
	steps := shellBlocks(t, "operations.md", stopCluster)
	stop, start := steps[0], steps[1]
	const nightly = asOps + "holdfast lock nightly --once 1h -- sh -c 'echo ran >>nightly'"
	h.expect(0, "", nightly)
	h.startJob("long", "4m")
	h.startJob("short", "15s")
	h.expect(0, "", start) // without the stop

	h.expect(0, "", asOps+"holdfast pause 1h")
	h.expect(0, "saved backups/", stop)
	for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		h.on(host, 3, "", "systemctl is-active holdfast")
	}
	h.expectStopped("short")

	for range 2 {
		h.expect(0, "", start)
	}
	h.expect(0, "", asOps+"holdfast pause end")
	h.expect(0, "^ran\n$", nightly+" 2>/dev/null; cat nightly")
	h.expectRivals("long", "short")
}

// TestCloneACluster makes the clone in a shell that has the original's credentials, while a job runs on the original.
func TestCloneACluster(t *testing.T) {
	t.Parallel()
	if !inNetworkNamespace(t) {
		return
	}
	const page, asClone = "backups.md", ". staging/clients/ops/holdfast.env\n"
	h := startHosts(t, 1, 2, 3, 11, 12, 13)
	h.startSSH()
	h.expect(0, "", shellBlocks(t, "setup.md", "Write the files")[0]+shellBlocks(t, "setup.md", "Start the nodes")[0])
	h.startJob("job", "4m")
	h.expect(0, "", asOps+`token=$(holdfast acquire ended --lease 1h -o token)
until holdfast snapshot save locks.tar | grep ' 2 locks'; do sleep 0.1; done
holdfast release ended $token`)
	steps := shellBlocks(t, page, cloneCluster)
	form, restore := steps[0], steps[1]

	// Without the first step, nothing may be restored into the original.
	h.expect(1, "No such file", asOps+`bash -c "$1"`, restore)

	h.expect(0, "", asOps+form)
	h.expect(0, sampleOf(t, page, cloneCluster)+".*restored 2 of 2.*\n10.0.0.1:7422", asOps+restore+"holdfast status")
	h.expect(0, "", asOps+form)
	h.expect(0, "restored 0 of 2", asOps+restore)

	h.expect(75, "", asClone+"holdfast lock ended --wait 0s -- true")
	h.expect(0, "", asClone+"holdfast lock free --wait 0s -- true")
	h.expect(0, "", asOps+"holdfast lock ended --wait 0s -- true")
	h.expect(77, "", asOps+"holdfast ping --endpoints 10.0.0.11")
	h.expectRivals("job")
}
