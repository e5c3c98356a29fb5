package cluster

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

var messagesFor = flag.Duration("messages", 3*time.Second, "TestRepeatedAndReorderedMessages: length of the faults, in virtual time")

// Every link delays and duplicates RPCs and loses responses, while leadership moves and nodes restart.
func TestRepeatedAndReorderedMessages(t *testing.T) {
	t.Parallel()
	plan := &faultPlan{
		seed: rand.Uint64(), profile: mixedFaults, size: 3, store: DefaultConfig().LogStore, length: *messagesFor,
		heartbeatTimeout: raftTimeout, snapshotThreshold: 200, maxAppendEntries: 64, thinkTime: 60 * time.Millisecond,
		releaseOn: []netEvent{onTimer},
	}
	for node := range plan.size {
		for action, chance := range map[rpcAction]float64{actDelay: 0.2, actDuplicate: 0.25, actDropResponse: 0.05} {
			plan.steps = append(plan.steps, faultStep{
				kind: stepRPCs, node: node, direction: toNode, action: action, chance: chance, lasts: plan.length,
				rpcs: []rpcKind{rpcAppend, rpcSnapshot, rpcVote, rpcTimeoutNow},
			})
		}
	}
	const pause = 700 * time.Millisecond
	for i := 1; time.Duration(i)*pause < plan.length; i++ {
		kind := []stepKind{stepKill, stepTransfer}[i%2]
		plan.steps = append(plan.steps, faultStep{at: time.Duration(i) * pause, kind: kind, node: i % plan.size, lasts: pause / 2})
	}
	simulate(t, func(t *testing.T) {
		covered := &faultCoverage{}
		newRaftFaultRun(t, plan, covered).run()
		if covered.counts["late "+string(rpcAppend)] < 10 || covered.counts[coverGrants] == 0 {
			t.Errorf("the run proves too little: %v", covered)
		}
	})
}

// A stale snapshot that arrives after later entries must not roll the node back. Raft would drop entries
// that the node has acknowledged and continue after a gap.
func TestStaleSnapshotChangesNothing(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		simulateSub(t, store, func(t *testing.T) {
			c := newClusterOn(t, 3, store)
			snapshotOften(c)
			c.start()
			lead, tn, keys := c.leader(), c.follower(), 0
			write := func() { keys++; c.grant(fmt.Sprint("k", keys)) }
			eventually(t, "a snapshot", func() bool { write(); return len(snapshotsOf(t, lead)) > 0 })
			for range 3 {
				write()
			}
			same := func(what string) {
				t.Helper()
				eventually(t, what, func() bool { return sameState(tn, lead) })
			}
			same("the follower has it all")
			before, _ := tn.n.store.Log.LastIndex()
			if err := lead.sendSnapshot(tn); err != nil { // success lets the leader continue after the snapshot
				t.Errorf("an old snapshot was answered %v", err)
			}
			if last, _ := tn.n.store.Log.LastIndex(); last < before {
				t.Errorf("the log ended at entry %d, now at %d", before, last)
			}
			write()
			same("the follower goes on")
			if tn.n.replica.HasFailed() {
				t.Error(tn.n.replica.Failure())
			}
		})
	}
}

// A snapshot is stale as soon as the follower's log has its last entry, even if the follower has not applied that entry.
func TestStaleSnapshotOfUnappliedEntries(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		rpcs := scriptRPCs(c)
		c.start()
		lead, tn := c.leader(), c.follower()
		c.catchUp(tn)
		applied := tn.n.replica.Applier().Index()
		rpcs.onAppend(func(call appendCall) error {
			call.LeaderCommitIndex = min(call.LeaderCommitIndex, applied) // no follower learns of a further commit
			return call.send()
		})
		c.grant("in the snapshot")
		lead.takeSnapshot()
		c.grant("after the snapshot")
		last := lead.n.store.LastIndex()
		eventually(t, "the follower to store the entries", func() bool { return tn.n.store.LastIndex() >= last })

		if err := lead.sendSnapshot(tn); err != nil {
			t.Errorf("a stale snapshot was answered %v", err)
		}
		if len(snapshotsOf(t, tn)) > 0 {
			t.Error("the follower installed a snapshot whose entries it had")
		}
	})
}

// A snapshot is stale if the follower has applied its last entry, even if the follower's log no longer has that entry.
func TestStaleSnapshotOfCompactedEntries(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		lead, tn := c.leader(), c.follower()
		c.grant("in both snapshots")
		lead.takeSnapshot()
		c.grant("in the follower's snapshot")
		c.catchUp(tn)
		tn.takeSnapshot()
		if err := tn.n.store.Log.DeleteRange(1, tn.n.store.LastIndex()); err != nil {
			t.Fatal(err)
		}

		if err := lead.sendSnapshot(tn); err != nil {
			t.Errorf("a stale snapshot was answered %v", err)
		}
		if len(snapshotsOf(t, tn)) > 1 {
			t.Error("the follower installed a snapshot older than its own")
		}
	})
}

// The log learns of an installed snapshot, and so refuses the entries of a late AppendEntries.
func TestLogRefusesEntriesOfAnInstalledSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		rpcs := scriptRPCs(c)
		c.start()
		lead, tn := c.leader(), c.follower()
		c.catchUp(tn)
		rpcs.withholdLog(tn)
		c.grant("a")
		lead.takeSnapshot()
		if err := lead.sendSnapshot(tn); err != nil {
			t.Fatal(err)
		}

		meta := lead.snapshotList()[0]
		if tn.n.store.Log.StoreLog(&raft.Log{Index: meta.Index, Term: meta.Term, Type: raft.LogNoop}) == nil {
			t.Errorf("the log stored entry %d, which the snapshot covers", meta.Index)
		}
	})
}

// A follower's own snapshot that finished after the leader's newer one would move its snapshot index backwards.
func TestInstallationWaitsForOwnSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		rpcs := scriptRPCs(c)
		_, hooks := withFaults(c)
		c.grant("a")
		lead, tn := c.leader(), c.follower()
		c.catchUp(tn)
		rpcs.withholdLog(tn)
		c.grant("b")
		lead.takeSnapshot()

		// Only the follower's own snapshot, which is the first, waits for the disk.
		var waiting atomic.Bool
		release := make(chan struct{})
		hooks[tn].arm(func(op storage.Op, _ uint64, _ bool) error {
			if op == storage.OpCreateSnapshot && waiting.CompareAndSwap(false, true) {
				<-release
			}
			return nil
		})
		own := tn.n.replica.Raft().Snapshot()
		eventually(t, "the follower's own snapshot to begin", waiting.Load)

		installed := make(chan error, 1)
		go func() { installed <- lead.sendSnapshot(tn) }()
		time.Sleep(lead.cfg.PeerTimeout / 2)
		close(release)
		if err := errors.Join(own.Error(), <-installed); err != nil {
			t.Fatal(err)
		}

		const stat = "last_snapshot_index"
		if got, want := tn.n.replica.Raft().Stats()[stat], lead.n.replica.Raft().Stats()[stat]; got != want {
			t.Errorf("the follower's snapshot ends at %s, the one that it installed at %s", got, want)
		}
	})
}

// takeSnapshot makes a node take a snapshot, and waits for it.
func (tn *testNode) takeSnapshot() {
	tn.t.Helper()
	if err := tn.n.replica.Raft().Snapshot().Error(); err != nil {
		tn.t.Fatal(err)
	}
}

// sendSnapshot sends a node's newest snapshot to another, as raft does.
func (tn *testNode) sendSnapshot(to *testNode) error {
	tn.t.Helper()
	snaps, err := tn.n.store.Snapshots.List()
	if err != nil {
		tn.t.Fatal(err)
	}
	meta, data, err := tn.n.store.Snapshots.Open(snaps[0].ID)
	if err != nil {
		tn.t.Fatal(err)
	}
	defer data.Close()
	return tn.install(to, raft.InstallSnapshotRequest{
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}, data)
}

// install sends a snapshot as the leader of this node's term.
func (tn *testNode) install(to *testNode, req raft.InstallSnapshotRequest, data io.Reader) error {
	self, peer := tn.n.id.Self, to.n.id.Self
	addr := tn.n.transport.NetworkTransport.EncodePeer(self.ID(), self.At(tn.n.addr))
	req.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self.ID()), Addr: addr}
	req.SnapshotVersion, req.Term, req.Leader = raft.SnapshotVersionMax, tn.n.replica.Raft().CurrentTerm(), addr
	if req.Configuration == nil {
		req.Configuration = raft.EncodeConfiguration(raft.Configuration{})
	}
	resp := new(raft.InstallSnapshotResponse)
	err := tn.n.transport.InstallSnapshot(peer.ID(), peer.At(to.n.addr), &req, resp, data)
	if err == nil && !resp.Success {
		err = errors.New("the snapshot was rejected")
	}
	return err
}

// stuck is a snapshot stream that stalls.
type stuck struct{ released chan struct{} }

func (s stuck) Read([]byte) (int, error) { <-s.released; return 0, io.ErrUnexpectedEOF }

// A leader that disappears while it sends a snapshot does not block the receiver.
func TestSnapshotThatStopsHalfWay(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, tn := c.leader(), c.follower()
		for _, other := range c.nodes {
			if other != lead && other != tn {
				other.kill()
			}
		}
		released, sent := make(chan struct{}), make(chan error, 1)
		go func() {
			sent <- lead.install(tn, raft.InstallSnapshotRequest{LastLogIndex: 1 << 20, LastLogTerm: 1, Size: 1 << 20}, stuck{released})
		}()
		eventually(t, "the follower to read the snapshot", tn.n.replica.Applier().Snapshotting)
		within(t, 5*tn.n.cfg.PeerTimeout+prompt, "the follower to give up", func() bool { return !tn.n.replica.Applier().Snapshotting() })
		c.grant("b") // needs both remaining nodes
		close(released)
		if err := <-sent; err == nil {
			t.Error("a partial snapshot was installed")
		}
	})
}

// dropResponseAfterSnapshot drops the response to the first entries that follow a snapshot. The result tells whether
// it has done so.
func dropResponseAfterSnapshot(c *testCluster) (dropped func() bool) {
	var sent, lost atomic.Bool
	rpcs := scriptRPCs(c)
	rpcs.onSnapshot(func(call snapshotCall) error {
		installed, err := call.send(call.data)
		if installed {
			sent.Store(true)
		}
		return err
	})
	rpcs.onAppend(func(call appendCall) error {
		err := call.send()
		if err == nil && len(call.Entries) > 0 && sent.Load() && lost.CompareAndSwap(false, true) {
			return errResponseDropped
		}
		return err
	})
	return lost.Load
}

// A node whose log starts after a snapshot can still match the entry before its first one, so the leader
// can resume there when it does not know the node's progress.
func TestResponseLostAfterASnapshot(t *testing.T) {
	t.Parallel()
	const threshold = 32
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		simulateSub(t, store, func(t *testing.T) {
			c := newClusterOn(t, 3, LogStoreBolt) // unlike the WAL, bolt never serves compacted entries
			snapshotOften(c)
			dropped := dropResponseAfterSnapshot(c)
			for _, tn := range c.nodes {
				tn.cfg.SnapshotThreshold = threshold
			}
			c.start()
			c.grant("before")
			tn, keys := c.follower(), 0
			tn.kill()
			tn.wipe()
			eventually(t, "a few entries behind a snapshot, and no other due soon", func() bool {
				lead, behind := c.leader(), uint64(0)
				snaps, err := lead.n.store.Snapshots.List()
				if err != nil {
					t.Fatal(err)
				}
				if behind = lead.n.replica.Raft().LastIndex(); len(snaps) > 0 {
					behind -= snaps[0].Index
				}
				if lead.compacted() && behind > 1 && behind < threshold/2 {
					return true
				}
				if behind <= threshold { // otherwise another snapshot is due, and this one would be stale on arrival
					keys++
					c.grant(fmt.Sprint("k", keys))
				}
				return false
			})
			tn.cfg.LogStore = store
			tn.start()
			eventually(t, "a response to be dropped", dropped)
			c.voters(c.nodes...)
			eventually(t, "the same state", func() bool { return sameState(tn, c.leader()) })
		})
	}
}
