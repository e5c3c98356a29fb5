package cluster

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/fsm"
)

// A rebuilt directory keeps the promises of a restore, whether or not the backup's counter is ahead of the clock.
func TestRebuiltDirectory(t *testing.T) {
	t.Parallel()
	for _, lead := range []time.Duration{0, 9 * time.Hour} {
		simulate(t, func(t *testing.T) {
			m, table := savedAhead(t, lead)
			m.ClusterID = "parent"
			m.Origin = origin.Origin{Recorded: true, Ancestors: "grandparent"}
			highest := table.LastToken() + 20 // the original went on after the backup
			c := newCluster(t, 1).start()
			tn := c.leader()

			for _, store := range []string{LogStoreWAL, LogStoreBolt} {
				cfg := tn.n.cfg
				tn.shutdown()
				time.Sleep(time.Second)
				cfg.DataDir = filepath.Join(cfg.DataDir, "rebuilt")
				cfg.LogStore = store
				if err := Rebuild(cfg, m, table, 0); err != nil {
					t.Fatal(err)
				}
				if err := Rebuild(cfg, m, table, 0); err == nil {
					t.Error("overwrote a directory")
				}

				tn.cfg.DataDir = cfg.DataDir
				tn.start()
				token := c.grant("new")
				if token <= highest {
					t.Fatalf("token %d after %d", token, highest)
				}
				highest = token
				if g, _ := tn.n.table.Lookup("saved"); g.Token != 501 {
					t.Errorf("the saved lock has the token %d", g.Token)
				}
				if got := tn.n.Status().Origin; got != (origin.Origin{Recorded: true, Ancestors: "grandparent parent"}) {
					t.Errorf("the origin is %+v", got)
				}
			}
		})
	}
}

func TestRebuildKeepsTheLongestLease(t *testing.T) {
	t.Parallel()
	table := savedWith(t, fsm.Op{Kind: fsm.KindGrant, Key: "k", Lease: time.Hour}, fsm.Op{Kind: fsm.KindRelease, Key: "k", Token: 501})
	cfg := Config{DataDir: filepath.Join(t.TempDir(), "rebuilt"), NodeID: "n1", AdvertisePeerAddr: "n1:7421", LogStore: LogStoreWAL}
	if err := Rebuild(cfg, backup.Manifest{Cluster: "test"}, table, 2*time.Hour); err != nil {
		t.Fatal(err)
	}
	if got, err := PreviewRecovery(cfg.DataDir); err != nil || got.Locks != 0 || got.LongestLease != time.Hour || got.PauseLeft != 2*time.Hour {
		t.Errorf("got %+v, %v", got, err)
	}
}

// startWithoutBackup starts a stopped node from the directory of "holdfast recover --empty".
func startWithoutBackup(t *testing.T, tn *testNode) {
	t.Helper()
	tn.cfg.DataDir += ".empty"
	cfg := tn.cfg
	own, _ := cfg.peer(cfg.NodeID)
	cfg.AdvertisePeerAddr = own.Addr
	m, table := NoBackup(cfg.ClusterName)
	if err := Rebuild(cfg, m, table, 0); err != nil {
		t.Fatal(err)
	}
	tn.start()
}

func expectSuperseded(t *testing.T, nodes ...*testNode) {
	t.Helper()
	time.Sleep(10 * time.Second)
	for _, tn := range nodes {
		if role := tn.n.Status().Role; role != RoleSuperseded {
			t.Errorf("%s is %s", tn.cfg.NodeID, role)
		}
	}
}

func TestOldMajorityGivesWayToARebuildWithoutBackup(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		lost := c.grant("job")
		for _, tn := range c.nodes {
			tn.kill()
		}
		time.Sleep(time.Second)

		rebuilt := c.nodes[0]
		startWithoutBackup(t, rebuilt)
		if token := c.grant("job"); token <= lost {
			t.Errorf("token %d after %d", token, lost)
		}

		expectSuperseded(t, c.nodes[1].start(), c.nodes[2].start())
		if !rebuilt.n.Leading() {
			t.Error("the rebuilt node has stopped serving")
		}
	})
}

func TestRebuildWithoutBackupGivesWayToALeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		held := c.grant("job")
		rebuilt := c.nodes[0]
		rebuilt.kill()
		leader := c.leader()

		startWithoutBackup(t, rebuilt)
		expectSuperseded(t, rebuilt)
		if g, _ := leader.n.table.Lookup("job"); g.Token != held {
			t.Errorf("the leader has the token %d, want %d", g.Token, held)
		}
	})
}
