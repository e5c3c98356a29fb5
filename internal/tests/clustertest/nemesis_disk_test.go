//go:build integration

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

// hangLeader makes every write on the leader hang. Another node must take over, and this one rejoin when its disk thaws.
func (n *nemesis) hangLeader() {
	node := n.leader()
	over := n.fault("disk hangs", node, true)
	node.Disk.Freeze()
	Eventually(n.t, func() error {
		if leader := n.c.Leader(); leader == nil || leader == node {
			return errors.New("no other node leads")
		}
		return nil
	})
	n.serves(node)
	n.sleepBetween(0, time.Second)
	node.Disk.Thaw()
	n.healed()
	over()
}

// hangUntilExit lets the leader's disk hang for longer than --store-timeout. The node must fail-stop, although the kernel
// cannot reap the process until the disk thaws.
func (n *nemesis) hangUntilExit() {
	node := n.leader()
	over := n.fault("disk hangs", node, true)
	logged := len(node.Log())
	node.Disk.Freeze()
	Eventually(n.t, func() error {
		if !strings.Contains(node.Log()[logged:], "hangs") {
			return errors.New("the node has not logged the hung disk")
		}
		return nil
	})
	node.paused = true // it no longer responds
	n.serves(node)
	n.sleepBetween(0, time.Second)
	node.Disk.Thaw()
	n.failed(node)
	node.Start()
	n.healed()
	over()
}

func (n *nemesis) failed(node *Node) {
	n.t.Helper()
	if code := node.WaitExit(); code != storageFailed {
		n.t.Errorf("%s exited with code %d when its disk failed, want %d", node.ID, code, storageFailed)
	}
}

// breakDisk makes all disk I/O of one node fail. Half of the time that node is the leader.
func (n *nemesis) breakDisk() {
	node := n.leader()
	if n.rng.IntN(2) == 0 {
		node = n.follower()
	}
	over := n.fault("disk fails", node, false)
	node.Disk.Break()
	n.failed(node)
	n.serves(node)
	node.Disk.Repair()
	node.Start()
	n.healed()
	over()
}

// fillDisk fills a node's disk. The log's preallocated space may last a long time, but this scenario's
// snapshots fail. The node must exit and the others continue.
func (n *nemesis) fillDisk() {
	node := n.leader()
	if n.rng.IntN(2) == 0 {
		node = n.follower()
	}
	over := n.fault("disk full", node, false)
	node.Disk.Fill()
	n.failed(node)
	n.serves(node)
	node.Disk.Free()
	node.Start()
	n.healed()
	over()
}

// cutPower simulates a power failure on all nodes at once, which loses every unsynced write.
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

// killInSnapshot kills a node while it writes a snapshot. The partial snapshot must be gone after the
// restart.
func (n *nemesis) killInSnapshot() {
	node := n.node()
	over := n.fault("kill -9 in a snapshot", node, false)
	dir := filepath.Join(node.Dir, "snapshots")
	created := watchCreations(n.t, dir)
	defer created.Close()
	if _, err := created.Read(make([]byte, 4096)); err != nil {
		n.t.Fatalf("wait for a snapshot in %s: %v", dir, err)
	}
	node.Kill()
	// In case the kill came too late to leave one:
	if err := os.Mkdir(filepath.Join(dir, "1-1-1700000000000.tmp"), 0o700); err != nil {
		n.t.Fatal(err)
	}
	left, _ := filepath.Glob(filepath.Join(dir, "*.tmp"))
	node.Start()
	n.healed()
	for _, path := range left {
		if _, err := os.Stat(path); err == nil {
			n.t.Errorf("%s was not removed", path)
		}
	}
	if all, _ := filepath.Glob(filepath.Join(dir, "*")); len(all) > 4 {
		n.t.Errorf("%d snapshots were kept: %v", len(all), all)
	}
	over()
}
