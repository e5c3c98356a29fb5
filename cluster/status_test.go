package cluster

import (
	"testing"
	"time"
)

// With a long heartbeat timeout, raft names a dead leader for longer than redirects may.
func TestRedirectsStopNamingASilentLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 2).start()
		leader := c.leader()
		follower := c.other(leader)
		r := follower.n.replica.Raft()
		timeouts := r.ReloadableConfig()
		timeouts.HeartbeatTimeout = time.Hour
		timeouts.ElectionTimeout = time.Hour
		if err := r.ReloadConfig(timeouts); err != nil {
			t.Fatal(err)
		}
		leader.kill()
		eventually(t, "redirects to name no leader", func() bool { return follower.n.LeaderClientAddr() == "" })
		if _, id := r.LeaderWithID(); id == "" {
			t.Error("raft gave up on the leader first")
		}
		if silent := time.Since(r.LastContact()); silent < redirectWithin {
			t.Errorf("the leader was silent for only %v", silent)
		}
	})
}
