package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// storageFailed is the exit code of a node whose disk failed.
const storageFailed = 70

// hangLeader makes every write of the leader hang. Its process gives up, though the
// kernel cannot bury it before the disk goes on, and another leads.
func (n *nemesis) hangLeader() {
	node := n.leader()
	over := n.fault("disk hangs", node, true)
	logged := len(node.Log())
	node.Disk.Freeze()
	Within(n.t, soon(3*time.Second), func() error {
		if !strings.Contains(node.Log()[logged:], "hangs") {
			return errors.New("the node does not say that its disk hangs")
		}
		return nil
	})
	node.paused = true // it answers nobody
	n.serves(node, time.Second)
	n.lasting(0, time.Second)
	node.Disk.Thaw()
	n.failed(node)
	node.Start()
	n.healed()
	over()
}

func (n *nemesis) failed(node *Node) {
	n.t.Helper()
	if code := node.WaitExit(); code != storageFailed {
		n.t.Errorf("%s ended with code %d when its disk failed, want %d", node.ID, code, storageFailed)
	}
}

// breakDisk makes everything fail that a node does with its disk, the leader's in
// every second case.
func (n *nemesis) breakDisk() {
	node := n.leader()
	if n.rng.IntN(2) == 0 {
		node = n.follower()
	}
	over := n.fault("disk fails", node, false)
	node.Disk.Break()
	n.failed(node)
	n.serves(node, 2*time.Second)
	node.Disk.Repair()
	node.Start()
	n.healed()
	over()
}

// fillDisk leaves no room on a node's disk. What the log has in reserve may last for long, but
// not for the snapshots of this scenario: the node ends, and the others go on.
func (n *nemesis) fillDisk() {
	node := n.leader()
	if n.rng.IntN(2) == 0 {
		node = n.follower()
	}
	over := n.fault("disk full", node, false)
	node.Disk.Fill()
	n.failed(node)
	n.serves(node, 2*time.Second)
	node.Disk.Free()
	node.Start()
	n.healed()
	over()
}

// cutPower takes the power from all nodes at once: what was not synced is gone.
func (n *nemesis) cutPower() {
	over := n.fault("power cut", nil, false)
	for _, i := range n.rng.Perm(len(n.c.Nodes)) {
		n.c.Nodes[i].Disk.Break()
	}
	for _, node := range n.c.Nodes {
		node.Kill()
	}
	for _, node := range n.c.Nodes {
		node.Disk.Repair()
		node.Start()
	}
	n.healed()
	over()
}

// killInSnapshot ends a node in the middle of writing a snapshot. When it is back,
// nothing of the half is left.
func (n *nemesis) killInSnapshot() {
	node := n.node()
	over := n.fault("kill -9 in a snapshot", node, false)
	half := filepath.Join(node.Dir, "snapshots", "*.tmp")
	// It is there for a millisecond or two. Eventually is for states that last: it looks ten times a second.
	look := time.NewTicker(500 * time.Microsecond)
	defer look.Stop()
	for begin := time.Now(); ; <-look.C {
		if found, _ := filepath.Glob(half); len(found) > 0 {
			break
		}
		if time.Since(begin) > Patience {
			whole, _ := filepath.Glob(filepath.Join(node.Dir, "snapshots", "*"))
			n.t.Fatalf("no snapshot was seen being written within %v; there are %v", Patience, whole)
		}
	}
	node.Kill()
	left, _ := filepath.Glob(half)
	node.Start()
	n.healed()
	for _, path := range left {
		if _, err := os.Stat(path); err == nil {
			n.t.Errorf("%s is still there", path)
		}
	}
	if all, _ := filepath.Glob(filepath.Join(node.Dir, "snapshots", "*")); len(all) > 4 {
		n.t.Errorf("%d snapshots lie about: %v", len(all), all)
	}
	over()
}
