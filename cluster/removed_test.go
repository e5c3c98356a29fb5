package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// shortLog is how many entries a node keeps after a snapshot.
const shortLog = 64

// listedCluster prepares size nodes that all list each other, and starts the first three, which form the cluster.
func listedCluster(t *testing.T, size int) *testCluster {
	c := newCluster(t, size)
	for _, tn := range c.nodes {
		tn.cfg.Founders = 3
		tn.cfg.TrailingLogs = shortLog
	}
	for _, tn := range c.nodes[:3] {
		tn.start()
	}
	c.grant("first")
	return c
}

// retire removes a node, stops it and empties its disk.
func (c *testCluster) retire(tn *testNode) {
	c.t.Helper()
	c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, tn.cfg.NodeID) })
	tn.kill()
	tn.wipe()
	eventually(c.t, "all nodes to have the removal", func() bool {
		return !slices.ContainsFunc(c.running(), func(other *testNode) bool {
			return slices.ContainsFunc(other.n.Status().Members, func(m Member) bool { return m.NodeID == tn.cfg.NodeID })
		})
	})
}

// snapshotAll makes every running node take a snapshot, after which no log that is replayed shows the former members.
func (c *testCluster) snapshotAll() {
	c.t.Helper()
	for i := range 2 * shortLog {
		c.grant(fmt.Sprint("filler ", time.Now().UnixNano(), i))
	}
	eventually(c.t, "the nodes to apply the log", func() bool { return sameState(c.running()...) })
	for _, tn := range c.running() {
		if err := tn.n.replica.Raft().Snapshot().Error(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// restartAll stops all running nodes, calls whileDown for each, and starts them again.
func (c *testCluster) restartAll(whileDown func(*testNode)) {
	nodes := c.running()
	for _, tn := range nodes {
		tn.kill()
		whileDown(tn)
	}
	for _, tn := range nodes {
		tn.start()
	}
}

// staysOutUntilAdded starts an empty node, and checks that it becomes a member only by an operator's request.
func (c *testCluster) staysOutUntilAdded(tn *testNode) {
	c.t.Helper()
	members := c.running()
	id := tn.cfg.NodeID
	tn.start()
	c.waits(tn, "this node was removed from the cluster: stop it, or add it again with 'holdfast member add "+id+"' on a member")
	time.Sleep(probeInterval)

	if s := tn.n.Status(); s.Role != RoleRemoved || s.Term != 0 || tn.n.Ready() == nil {
		c.t.Fatalf("%s has taken part in the cluster: %+v", id, s)
	}
	roster := c.leaderOfRest(tn).n.Roster(c.t.Context())
	pending := []PendingJoiner{{NodeID: id, PeerAddr: tn.cfg.PeerAddr, Removed: true}}
	if len(roster.Members) != len(members) || !slices.Equal(roster.Asking, pending) {
		c.t.Fatalf("the leader reports %+v", roster)
	}

	c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, id, "") })
	c.voters(append(members, tn)...)
	eventually(c.t, id+" to be ready", func() bool { return tn.n.Ready() == nil })
}

func (tn *testNode) membersFile() string { return filepath.Join(tn.cfg.DataDir, storage.MembersFile) }

func (tn *testNode) writeMembersFile(text string) {
	tn.t.Helper()
	if err := os.WriteFile(tn.membersFile(), []byte(text), 0o600); err != nil {
		tn.t.Fatal(err)
	}
}

// In each case n4 joins by itself, is removed, and returns with an empty disk while every node still lists it.
func TestRemovedNodeStaysOutWithAnEmptyDisk(t *testing.T) {
	t.Parallel()
	for name, afterRemoval := range map[string]func(*testCluster){
		"same leader":    func(*testCluster) {},
		"another leader": func(c *testCluster) { c.handOver(c.follower()) },
		"all restarted": func(c *testCluster) {
			c.snapshotAll()
			c.restartAll(func(*testNode) {})
		},
		"all disks replaced in turn": func(c *testCluster) {
			for _, tn := range c.running() {
				c.snapshotAll()
				tn.kill()
				tn.wipe()
				tn.start()
				c.voters(c.running()...)
			}
		},
		"removal only in the log, as after an upgrade": func(c *testCluster) {
			c.restartAll(func(tn *testNode) { _ = os.Remove(tn.membersFile()) })
		},
	} {
		simulateSub(t, name, func(t *testing.T) {
			c := listedCluster(t, 4)
			gone := c.nodes[3].start()
			c.voters(c.nodes...)
			c.retire(gone)
			afterRemoval(c)
			c.staysOutUntilAdded(gone)

			// It is a member like any other again, whose dead disk needs no operator.
			gone.kill()
			gone.wipe()
			gone.start()
			c.voters(c.nodes...)
		})
	}
}

// forgetfulPeer omits the former members from its answers to probes while hide is set.
type forgetfulPeer struct {
	transport.Handler
	hide *atomic.Bool
}

func (p forgetfulPeer) Probe() transport.ProbeResponse {
	resp := p.Handler.Probe()
	if p.hide.Load() {
		resp.EverMembers = nil
	}
	return resp
}

// A leader that was down for all of a node's membership asks its peers before it admits the node. It does not depend on
// the time of its last regular probe.
func TestLeaderThatMissedAMemberAsksItsPeers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := listedCluster(t, 4)
		absent, gone := c.nodes[2], c.nodes[3]
		var hide atomic.Bool
		c.restartAll(func(tn *testNode) {
			tn.opt.handler = func(h transport.Handler) transport.Handler { return forgetfulPeer{h, &hide} }
		})
		absent.kill()
		gone.start()
		eventually(t, "n4 to join", func() bool { return gone.n.Ready() == nil })
		c.retire(gone)
		c.snapshotAll()

		hide.Store(true)
		absent.start()
		c.grant("after the snapshot") // the leader measures a transfer's target by the entries that it has acknowledged
		c.handOver(absent)
		time.Sleep(2 * memberPollInterval) // its frequent probes end
		if absent.n.members.Contains("n4") {
			t.Fatal("the leader has seen n4 in its log, so the test shows nothing")
		}
		hide.Store(false)
		c.staysOutUntilAdded(gone)
	})
}

// A node that the leader has added, and that loses its disk before it votes, is still a member. It needs an operator only
// if one has removed it.
func TestUnfinishedJoin(t *testing.T) {
	t.Parallel()
	for _, removed := range []bool{false, true} {
		simulateSub(t, fmt.Sprint("removed=", removed), func(t *testing.T) {
			c := listedCluster(t, 4)
			c.snapshotAll()
			late := c.nodes[3]
			late.cfg.Peers = []Peer{{ID: "n4", Addr: late.cfg.PeerAddr}} // it finds no leader to ask for its promotion
			late.cfg.Founders = 0
			late.cfg.JoinOnly = true
			late.start()
			c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n4", late.cfg.PeerAddr) })
			late.kill()
			late.wipe()
			if m := c.leaderOfRest(nil).n.Status().Members; len(m) != 4 || m[3].Voter {
				t.Fatalf("n4 is not a non-voter: %+v", m)
			}

			late.cfg.Peers = c.nodes[0].cfg.Peers
			if removed {
				c.retire(late)
				c.staysOutUntilAdded(late)
				return
			}
			late.start()
			c.voters(c.nodes...)
		})
	}
}

// A recovery makes a new cluster ID, which the former members join by themselves. A node of the old cluster that still
// runs does not pass on its set.
func TestRecoveredClusterHasNoFormerMembers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := listedCluster(t, 3)
		survivor, second, stale := c.nodes[0], c.nodes[1], c.nodes[2]
		c.snapshotAll()
		for _, tn := range c.nodes {
			tn.kill()
		}
		old, err := os.ReadFile(survivor.membersFile())
		if err != nil {
			t.Fatal(err)
		}

		recovered := filepath.Join(survivor.cfg.DataDir, "recovered")
		if _, err := Recover(survivor.cfg.DataDir, recovered, "", noPause); err != nil {
			t.Fatal(err)
		}
		survivor.cfg.DataDir = recovered
		survivor.writeMembersFile(string(old)) // a file from another directory counts for nothing
		survivor.start()
		c.grant("recovered")

		stale.start()
		time.Sleep(2 * probeInterval)
		stale.kill()
		for _, tn := range []*testNode{second, stale} {
			tn.wipe()
			tn.start()
		}
		c.voters(c.nodes...)
	})
}

func TestPeersRepairTheFormerMembers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := listedCluster(t, 4)
		c.nodes[3].start()
		c.voters(c.nodes...)
		c.retire(c.nodes[3])
		c.snapshotAll()

		tn := c.nodes[0]
		want, err := os.ReadFile(tn.membersFile())
		if err != nil || !strings.Contains(string(want), `"n4"`) {
			t.Fatalf("the file has %q: %v", want, err)
		}
		tooLarge := string(want) + strings.Repeat(" ", 1<<20)
		for _, text := range []string{"", `{"ever_members": ["n`, `{"incarnation": "0123", "ever_members": ["n9"]}`, tooLarge} {
			tn.kill()
			tn.writeMembersFile(text)
			tn.start()
			eventually(t, fmt.Sprintf("%.60q to be repaired", text), func() bool {
				got, _ := os.ReadFile(tn.membersFile())
				return string(got) == string(want)
			})
		}
	})
}

// A node that cannot save the set stops, as after any failed write, and saves it at its next start.
func TestUnwritableMembersFileFailsTheNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := listedCluster(t, 4)
		tn := c.follower()
		tn.kill()
		tn.opt.hook = func(op storage.Op, _ uint64, _ bool) error {
			if op == "write "+storage.MembersFile {
				return errors.New("input/output error")
			}
			return nil
		}
		tn.start()
		c.nodes[3].start()
		if err := failedWithin(t, tn, probeInterval); !strings.Contains(err.Error(), "write members.json") {
			t.Fatal(err)
		}

		tn.kill()
		tn.opt.hook = nil
		tn.start()
		eventually(t, "the file to list n4", func() bool {
			saved, _ := os.ReadFile(tn.membersFile())
			return strings.Contains(string(saved), `"n4"`)
		})
	})
}

func TestStoredFormerMembersAreRead(t *testing.T) {
	t.Parallel()
	stored, err := os.ReadFile("internal/storage/testdata/members.json")
	if err != nil {
		t.Fatal(err)
	}
	simulate(t, func(t *testing.T) {
		c := listedCluster(t, 4)
		tn := c.nodes[0]
		own := strings.Replace(string(stored), storedIncarnation(t, stored), tn.n.Status().Incarnation, 1)
		tn.kill()
		tn.writeMembersFile(own)
		tn.start()
		c.staysOutUntilAdded(c.nodes[3])
	})
}

func storedIncarnation(t *testing.T, stored []byte) string {
	var doc struct{ Incarnation string }
	if err := json.Unmarshal(stored, &doc); err != nil {
		t.Fatal(err)
	}
	return doc.Incarnation
}

// A cluster that has had very many node IDs still answers probes, and with the IDs that matter.
func TestManyFormerMembersFitAProbe(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := listedCluster(t, 4)
		tn := c.follower()
		for i := range 2000 {
			tn.n.members.Merge(fmt.Sprintf("a%050d", i))
		}
		tn.n.members.Merge("n4")
		c.staysOutUntilAdded(c.nodes[3])
	})
}
