//go:build integration && nightly && kubernetes

package tests

import "strings"

// restartWithoutLeader follows "Replicas differ" as if the leader's table were damaged.
func restartWithoutLeader(r *liveRelease) {
	r.run("kubectl -n $ns exec $name-0 -- /holdfast leader transfer $name-1")
	r.run(documented(r.t, "replicas.md", "### On Kubernetes", "`(kubectl [^`]* pause [^`]*)`")[0])
	stop := r.scripts("replicas.md", "### On Kubernetes")[0]
	r.fails(r.edit(stop, "leader=0", "leader=7"), "NotFound")

	// No follower may take over while the nodes stop, or wait for its grace period, also if it has had time to start again.
	stop = r.edit(stop, "--wait=false &&", "--wait=false && sleep 20 &&")
	r.run("for i in 0 2; do kubectl -n $ns logs $name-$i --follow --tail=0 >follower$i.log & done; sleep 2\n" +
		strings.TrimSpace(r.edit(stop, "leader=0", "leader=1", "15m", "2m")) + " && wait && grep -H . follower0.log && grep -H . follower2.log")
	r.fails(`grep -E 'msg\W+leading' follower0.log follower2.log`, "")

	setAside(r, "data-$name-1", func() { stopAndSetAside(r, "1") })
	p := &recovery{liveRelease: r}
	p.start("")
	p.checkPause()
	p.check()
	r.await("kubectl -n $ns logs $name-1", "replicas agree")
}
