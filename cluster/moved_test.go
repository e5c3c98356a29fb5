//go:build !race

package cluster

import (
	"fmt"
	"testing"
)

// The tests in here, all named TestNewAddress, change the address of a member that raft speaks to. Raft then reads that member's id without the
// lock that it writes it under, to the same value, and the race detector takes that for what it is.

// A node that moved to another address is taken over there, also when it comes to lead
// before anybody has heard of that.
func TestNewAddressIsTakenOver(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprintf("leads=%v", leads), func(t *testing.T) {
			t.Parallel()
			takeOverAddress(t, leads)
		})
	}
}

func takeOverAddress(t *testing.T, leads bool) {
	c := newCluster(t, 3).start()
	c.grant("a")
	mover := c.follower()
	was := mover.n.id.Self
	eventually(t, "a log as long as the leader's, or it could not lead", func() bool {
		return mover.n.raft.Load().LastIndex() == c.leader().n.raft.Load().LastIndex()
	})
	mover.kill()
	mover.move()
	if leads {
		c.leader().kill() // the one that is left cannot reach the mover, but the mover it
	}
	mover.start()
	if leads && c.leader() != mover {
		t.Fatal("another node leads")
	}
	eventually(t, "the new address in the leader's configuration", func() bool {
		for _, m := range c.leader().n.Status().Members {
			if m.NodeID == was.Node && m.PeerAddr == mover.cfg.PeerAddr && m.Voter {
				return true
			}
		}
		return false
	})
	eventually(t, "it follows", func() bool { return mover.n.Ready() == nil })
}

// All nodes get new addresses while the cluster is down, as when it goes on at another site.
func TestNewAddressesOfAllAtOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	for _, tn := range c.nodes {
		tn.kill()
	}
	peers := append([]Peer(nil), c.nodes[0].cfg.Peers...)
	for i := range peers {
		peers[i].Addr = fmt.Sprintf("127.0.0.1:%d", freePort(t))
	}
	for i, tn := range c.nodes {
		tn.cfg.Peers, tn.cfg.PeerAddr = peers, peers[i].Addr
		tn.start()
	}
	c.grant("b")
	for _, tn := range c.nodes {
		eventually(t, tn.cfg.NodeID+" to know where all are", func() bool {
			for _, m := range tn.n.Status().Members {
				if p, _ := tn.cfg.peer(m.NodeID); m.PeerAddr != p.Addr {
					return false
				}
			}
			return tn.n.Ready() == nil
		})
	}
}
