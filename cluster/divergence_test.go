package cluster

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

func (tn *testNode) awaitDivergence() {
	tn.t.Helper()
	eventually(tn.t, "the node to stop", tn.n.replica.HasFailed)
	if err := tn.n.Ready(); err == nil || !strings.Contains(err.Error(), "configuration diverged") {
		tn.t.Fatalf("readiness: %v", err)
	}
}

// The snapshot has an outdated configuration, as an older release could write it.
func TestDivergedSnapshotStopsTheNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		tn := c.follower()
		old, oldIndex := tn.n.replica.Applier().CommittedConf()
		n4 := c.join("n4").start()
		c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n4", n4.cfg.PeerAddr) })
		c.voters(c.nodes...)
		c.grant("b")
		eventually(t, "a snapshot with n4 as a voter", func() bool {
			_, held := tn.n.Table().Lookup("b")
			return held && tn.n.replica.Raft().Snapshot().Error() == nil
		})
		tn.kill()

		snaps := snapshotsOf(t, tn)
		path := filepath.Join(snaps[len(snaps)-1], "meta.json")
		var meta struct {
			raft.SnapshotMeta
			CRC []byte
		}
		raw, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(raw, &meta)
		}
		if err != nil {
			t.Fatal(err)
		}
		meta.Configuration, meta.ConfigurationIndex = old, oldIndex
		raw, _ = json.Marshal(meta)
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(snaps[len(snaps)-1], "meta.crc")); err != nil {
			t.Fatal(err)
		}

		tn.start().awaitDivergence()
		tn.kill()
		if err := tn.tryStart(); err == nil || !strings.Contains(err.Error(), storage.Remedy) {
			t.Fatalf("restart: %v", err)
		}
		for _, other := range c.running() {
			if other.n.replica.HasFailed() {
				t.Errorf("%s has stopped too: %v", other.cfg.NodeID, other.n.replica.Failure())
			}
		}
		tn.wipe()
		tn.start()
		c.voters(c.nodes...)
	})
}

// Raft's configuration is not the one that the node has applied. A restart repairs that.
func TestConfigurationThatDiffersFromTheLogStopsTheNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		tn := c.follower()
		applier := tn.n.replica.Applier()
		conf, _ := applier.CommittedConf()
		wrong := raft.EncodeConfiguration(raft.Configuration{Servers: conf.Servers[:2]})
		applier.ApplyBatch([]*raft.Log{
			{Type: raft.LogConfiguration, Index: 1 << 40, Data: wrong},            // so far ahead that no peer contradicts it
			{Type: raft.LogBarrier, Index: applier.Index(), Term: applier.Term()}, // keeps the applied index
		})
		tn.awaitDivergence()
		if err := tn.n.replica.Failure(); !strings.Contains(err.Error(), "restart this node") {
			t.Fatal(err)
		}
		tn.kill()
		tn.start()
		eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
	})
}
