//go:build !race

package cluster

import (
	"fmt"
	"testing"
)

// These tests, all named TestNewAddress..., change the address of a member that raft replicates to. Raft
// then rewrites the member's ID with the same value under a lock and reads it without, which the race
// detector reports.

// A node's new address is committed, even if the node is elected before any peer knows of the move.
func TestNewAddressIsCommitted(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		simulateSub(t, fmt.Sprintf("leads=%v", leads), func(t *testing.T) {
			testNewAddress(t, leads)
		})
	}
}

func testNewAddress(t *testing.T, leads bool) {
	c := newCluster(t, 3).start()
	c.grant("a")
	mover := c.follower()
	was := mover.n.id.Self
	eventually(t, "a log as long as the leader's, or it could not lead", func() bool {
		return mover.n.replica.Raft().LastIndex() == c.leader().n.replica.Raft().LastIndex()
	})
	mover.kill()
	mover.move()
	if leads {
		c.leader().kill() // the remaining node cannot dial the moved one, but can be dialled by it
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
	eventually(t, "the node to follow", func() bool { return mover.n.Ready() == nil })
}

// All nodes get new addresses while the cluster is down, as in a move to another site.
func TestNewAddressesOfAllAtOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		for _, tn := range c.nodes {
			tn.kill()
		}
		peers := append([]Peer(nil), c.nodes[0].cfg.Peers...)
		for i := range peers {
			peers[i].Addr = newAddr(t)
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
	})
}

func TestNewAddressLeavesNoConnectionsToTheOldOne(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		conns := c.trackDials()
		c.start()
		former, lead, mover := c.nodes[0], c.nodes[1], c.nodes[2]
		c.handOver(former)
		c.grant("a")
		c.handOver(lead)
		term := lead.n.replica.Term()

		old := mover.cfg.PeerAddr
		mover.kill()
		mover.move()
		mover.start()
		eventually(t, "the node to follow", func() bool { return mover.n.Ready() == nil })
		eventually(t, "no connection to the old address", func() bool {
			return len(conns.between(former, old))+len(conns.between(lead, old)) == 0
		})

		c.grant("b")
		if now := lead.n.replica.Term(); now != term {
			t.Errorf("term %d after %d", now, term)
		}
	})
}
