package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

// midway calls f before it returns the last byte of a snapshot.
type midway struct {
	rest []byte
	f    func()
}

func (m *midway) Read(b []byte) (int, error) {
	switch len(m.rest) {
	case 0:
		return 0, io.EOF
	case 1:
		m.f()
		b[0], m.rest = m.rest[0], nil
		return 1, nil
	}
	n := copy(b, m.rest[:len(m.rest)-1])
	m.rest = m.rest[n:]
	return n, nil
}

// An AppendEntries that follows one snapshot is delayed until a later snapshot is being received. The follower
// must not adopt the old configuration in it: with 3 voters in a cluster of 5, both sides of a partition grant.
func TestLateAppendAfterSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, net := newCluster(t, 3), new(rpcScript)
		tune := func(tn *testNode) {
			tn.cfg.TrailingLogs = 64 // the test triggers the snapshots
			net.wire(tn)
		}
		for _, tn := range c.nodes {
			tune(tn)
		}
		c.start()
		c.grant("before")
		lead, f := c.leader(), c.follower()
		var x *testNode
		for _, tn := range c.nodes {
			if tn != lead && tn != f {
				x = tn
			}
		}
		key := 0
		grants := func(n int) {
			for range n {
				key++
				term, _ := lead.f.current()
				if p := lead.propose(term.epoch, term.base, grantOp(fmt.Sprint(strings.Repeat("k", 200), key))); p.err != nil {
					t.Fatal(p.err)
				}
			}
		}
		snapshot := func() uint64 {
			// More than one segment, because the WAL keeps serving deleted entries from its newest file.
			term, _ := lead.f.current()
			for range 260 {
				if p := lead.propose(term.epoch, term.base, slices.Repeat([]fsm.Op{grantOp(strings.Repeat("f", 200))}, 400)...); p.err != nil {
					t.Fatal(p.err)
				}
			}
			grants(200)
			if err := lead.n.replica.Raft().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			all, _ := lead.n.store.Snapshots.List()
			return all[0].Index
		}
		add := func(id string, want int) {
			tn := c.join(id)
			tune(tn)
			tn.start()
			c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, id, tn.cfg.PeerAddr) })
			eventually(t, id+" votes", func() bool { return lead.n.replica.Voters() == want })
		}

		// f's link is bad: heartbeats pass, the log does not.
		var s0 atomic.Uint64
		var late atomic.Pointer[func() error]
		var snapshotsPass, logPasses, second atomic.Bool
		fate := make(chan error, 1)
		net.onAppend(func(call appendCall) error {
			if call.to != f.cfg.NodeID || logPasses.Load() {
				return call.send()
			}
			if s := s0.Load(); s != 0 && call.PrevLogEntry == s && late.CompareAndSwap(nil, &call.replay) {
				snapshotsPass.Store(false)
				t.Logf("delayed: the message with entries %d..%d", s+1, s+uint64(len(call.Entries)))
			}
			return errLost
		})
		net.onSnapshot(func(call snapshotCall) error {
			if call.to == f.cfg.NodeID && !snapshotsPass.Load() {
				return errLost
			}
			if call.to == f.cfg.NodeID && second.CompareAndSwap(true, false) {
				all, _ := io.ReadAll(call.data)
				call.data = &midway{all, func() {
					for end := time.Now().Add(time.Second); !f.n.replica.Applier().Snapshotting() && time.Now().Before(end); {
						time.Sleep(time.Millisecond)
					}
					go func() { fate <- (*late.Load())() }() // it arrives while the snapshot is being received
					time.Sleep(200 * time.Millisecond)       // the rest of the snapshot is delayed too
				}}
			}
			_, err := call.send(call.data)
			return err
		})
		grants(100)
		s0.Store(snapshot())
		grants(63) // so that the message ends with "n4 is a non-voter"
		add("n4", 4)
		snapshotsPass.Store(true)
		within(t, 40*time.Second, "first snapshot, and the message behind it", func() bool { return late.Load() != nil })
		add("n5", 5)
		grants(1500) // so that the snapshot is longer than the transport's buffer
		s1 := snapshot()
		second.Store(true)
		snapshotsPass.Store(true)
		select {
		case err := <-fate:
			t.Logf("snapshots %d and %d; the late message: refused=%v", s0.Load(), s1, err)
		case <-time.After(40 * time.Second):
			t.Fatal("no second snapshot")
		}
		logPasses.Store(true)
		grants(10)
		within(t, 30*time.Second, "all have the whole log", func() bool {
			return !slices.ContainsFunc(c.nodes, func(tn *testNode) bool {
				return tn.n.replica.Raft().AppliedIndex() != lead.n.replica.Raft().LastIndex()
			})
		})
		for _, tn := range c.nodes {
			if err := tn.n.replica.Failure(); err != nil {
				t.Errorf("%s: %v", tn.cfg.NodeID, err)
			}
			t.Logf("%s: applied %d, voters %d, ready: %v", tn.cfg.NodeID, tn.n.replica.Raft().AppliedIndex(), tn.n.replica.Voters(), tn.n.Ready())
		}
		if f.n.replica.Voters() == 5 {
			return
		}

		// Any time later, a partition of two against three.
		var majority []string
		for _, tn := range c.nodes {
			if tn != f && tn != x {
				majority = append(majority, tn.host())
			}
		}
		c.net.Partition([]string{f.host(), x.host()}, majority)
		eventually(t, "the minority has a leader", func() bool { _, ok := f.f.current(); return ok })
		for i, tn := range []*testNode{lead, f} {
			term, _ := tn.f.current()
			op := grantOp("the one lock")
			op.Owner = uint64(100 + i)
			p := tn.propose(term.epoch, term.base, op)
			if p.err != nil || p.res.Outcomes[0].Code != fsm.Granted {
				t.Fatalf("%s: %+v", tn.cfg.NodeID, p)
			}
			t.Errorf("%s (term %d) GRANTED \"the one lock\" to owner %d, token %d", tn.cfg.NodeID, tn.n.replica.Raft().CurrentTerm(), op.Owner, p.res.Outcomes[0].Token)
		}
	})
}

// Two leadership transfers during an fsync stall, and then a step-down, must leave a node that can lead again
// (hashicorp/raft#696).
func TestTransferFlagDoesNotStick(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, hooks := faultyAt(t, storage.OpSync)
		c.grant("a")
		lead := c.leader()
		release, syncing := make(chan struct{}), make(chan struct{}, 1)
		hooks[lead].arm(func(op storage.Op, _ uint64, after bool) error {
			if op == storage.OpSync && !after {
				syncing <- struct{}{}
				<-release
			}
			return nil
		})
		term, _ := lead.f.current()
		entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: term.epoch, Stamp: term.base, Ops: []fsm.Op{grantOp("b")}})
		if err != nil {
			t.Fatal(err)
		}
		lead.n.Propose(entry, func(fsm.Result, error) {})
		<-syncing
		began := time.Now()
		last := lead.n.replica.Raft().LastIndex
		eventually(t, "the followers to have the entry", func() bool {
			return !slices.ContainsFunc(c.nodes, func(tn *testNode) bool { return tn.n.replica.Raft().LastIndex() < last() })
		})
		for range 2 { // the operator wants leadership off the slow disk, and tries again
			t.Log("leader transfer:", lead.n.HandOver(t.Context(), ""))
		}
		c.net.Isolate(lead.host())
		eventually(t, "step down", func() bool { return lead.n.replica.Raft().State() != raft.Leader })
		hooks[lead].arm(func(storage.Op, uint64, bool) error { return nil })
		close(release)
		t.Log("one sync took", time.Since(began).Round(time.Millisecond), "; failed:", lead.n.replica.Failure())
		c.net.Heal()
		c.depose(lead) // in case it was elected again
		c.handOver(lead)
		c.grant("c")
		if lead.lines.has("leadership transfer in progress") {
			t.Error("the node was elected and could not commit: its transfer flag is stuck")
		}
	})
}
