//go:build integration

package clustertest

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// proposer proposes one entry when its node becomes leader.
type proposer struct {
	node  *cluster.Node
	entry []byte
}

func (p *proposer) Lead(uint64, time.Duration) { p.node.Propose(p.entry, func(fsm.Result, error) {}) }
func (p *proposer) Follow()                    {}

// TestEntryOfNewerVersion checks that a node exits with a one-line error on a log entry that it does not
// understand. Skipping the entry would make its state diverge from the other nodes'.
func TestEntryOfNewerVersion(t *testing.T) {
	t.Parallel()
	c := Start(t, 1)
	node := c.Nodes[0]
	node.Dial().Lock("job", 200)
	node.Stop()

	cfg := cluster.DefaultConfig()
	cfg.NodeID, cfg.DataDir, cfg.ClusterName, cfg.PeerAddr = node.ID, node.Dir, c.Name, node.Peer
	cfg.Peers = []cluster.Peer{{ID: node.ID, Addr: node.Peer}}
	cfg.Logger = slog.New(slog.DiscardHandler)
	if store := os.Getenv("HOLDFAST_TEST_LOG_STORE"); store != "" {
		cfg.LogStore = store
	}
	newer, err := cluster.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := newer.Start(&proposer{newer, []byte{0xfe, 1, 2, 3}}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-newer.Failed():
	case <-time.After(Patience):
		t.Fatal("the entry was not applied")
	}
	if err := newer.Kill(); err != nil {
		t.Fatal(err)
	}
	refuses(t, node, "version", "cannot be executed")
}

// TestUpgrade starts this version on a data directory without identities (snapshot format 1). Its
// locks are still held, and tokens keep rising.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	dir := unpack(t, "testdata/upgrade/6485553.tar.gz")
	c := New(t, 1)
	node := c.Nodes[0]
	node.Dir = filepath.Join(dir, "n1")
	node.Start()
	c.WaitReady()
	conn, last := node.Dial(), uint64(0)
	for _, key := range []string{"kept", "late"} { // in the snapshot, in the log
		text, err := os.ReadFile(filepath.Join(dir, key))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Sscanf(string(text), `  "token": "%d"`, &last); err != nil {
			t.Fatal(err)
		}
		if op := conn.Keep(key, last, 200); op != wire.OpKept {
			t.Errorf("the holder of %s is told %c", key, op)
		}
	}
	if next := conn.Lock("next", 200); next <= last {
		t.Errorf("token %d after %d", next, last)
	}
	node.Stop() // restart on the data that this version has written
	node.Start()
	c.WaitReady()
	if op := node.Dial().Keep("late", last, 200); op != wire.OpKept {
		t.Errorf("after a restart the holder is told %c", op)
	}
}

// unpack extracts a fixture into a new directory.
func unpack(t *testing.T, archive string) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := runIn(".", "tar", "-C", dir, "-xzf", archive); err != nil {
		t.Fatal(err)
	}
	return dir
}
