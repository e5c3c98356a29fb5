package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

// newerSnapshot begins as a snapshot of a version that is yet to come.
const newerSnapshot = "hfsnap\x00\xfe and whatever it brings"

// A node that has gone back to an older version refuses what a newer one has written and
// names the way out. It must not call it damaged: who obeyed would delete what the node has
// acknowledged, on all nodes if all went back.
func TestSnapshotOfANewerVersion(t *testing.T) {
	t.Parallel()
	tn := usedDir(t)
	d, err := OpenStopped(tn.cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	_ = d.Close()
	snaps, err := raft.NewFileSnapshotStoreWithLogger(tn.cfg.DataDir, storage.RetainedSnapshots, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	conf := raft.Configuration{Servers: []raft.Server{{ID: "n1.0000000000000001", Address: "n1.0000000000000001@h:1"}}}
	_, trans := raft.NewInmemTransport("")
	sink, err := snaps.Create(raft.SnapshotVersionMax, d.Last, d.Term, conf, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write([]byte(newerSnapshot)); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	err = tn.tryStart()
	if err == nil {
		tn.kill()
		t.Fatal("started")
	}
	if text := err.Error(); !strings.Contains(text, "start that version on this node; no data is corrupt") || strings.Contains(text, "remove") {
		t.Fatal(err)
	}
}

// A follower that cannot read the leader's snapshot says so and ends. It would get the same
// one for ever, and count as ready all the while.
func TestSnapshotOfANewerLeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	lead, tn := c.leader(), c.follower()
	last, _ := lead.n.store.Log.LastIndex()
	_ = lead.install(tn, raft.InstallSnapshotRequest{LastLogIndex: last + 100, LastLogTerm: 1, Size: int64(len(newerSnapshot))}, strings.NewReader(newerSnapshot))
	if err := failedWithin(t, tn, 5*time.Second); !errors.Is(err, fsm.ErrVersion) || !strings.Contains(err.Error(), "start that version") {
		t.Fatal(err)
	}
}
