package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// A recovered node serves as soon as it has applied its cluster ID, but its handshake has the ID only once that is saved.
func TestSurvivorIsSeenBeforeItHasSavedItsID(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		c.leader()
		for _, tn := range c.nodes {
			tn.kill()
		}
		first, second := c.nodes[0], c.nodes[1]
		for _, tn := range []*testNode{first, second} {
			old := tn.cfg.DataDir
			tn.cfg.DataDir += ".new"
			if _, err := Recover(old, tn.cfg.DataDir, "", noPause); err != nil {
				t.Fatal(err)
			}
		}

		save := make(chan struct{})
		defer close(save)
		first.opt.hook = func(op storage.Op, _ uint64, _ bool) error {
			if op == "write "+storage.IdentityFile {
				<-save
			}
			return nil
		}
		first.start()
		eventually(t, "the first survivor to serve", first.n.Leading)
		second.start()
		time.Sleep(5 * time.Second)
		if role := second.n.Status().Role; role != RoleSuperseded {
			t.Errorf("the second survivor is %s", role)
		}
	})
}

// The regular probes have a shorter timeout than those before a Takeover, and run at the same time.
func TestFailedProbeHidesNoCompetitor(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		n := c.nodes[0].start().n
		if err := n.store.Adopt(serverid.NewClusterID(), true); err != nil {
			t.Fatal(err)
		}
		peer := peers.Peer(n.cfg.Peers[1])
		answer := transport.ProbeResponse{Cluster: serverid.NewClusterID(), LeaderID: "n2.1", Peers: n.cfg.peerAddrs()}

		found := n.others.detect(t.Context(), peers.Result{Peer: peer, Resp: answer})
		n.others.detect(t.Context(), peers.Result{Peer: peer, Err: context.DeadlineExceeded})
		n.others.decide([]probeResult{found})
		if !n.others.isSuperseded() {
			t.Error("the node has not given way")
		}
	})
}
