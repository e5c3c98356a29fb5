package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// leader waits for one running node to lead and the other running ones to
// follow it, and returns it.
func (c *testCluster) leader() *testNode {
	c.t.Helper()
	var found *testNode
	eventually(c.t, "one leader that all follow", func() bool {
		found = nil
		for _, tn := range c.running() {
			if _, ok := tn.f.current(); ok {
				if found != nil {
					return false
				}
				found = tn
			}
		}
		if found == nil {
			return false
		}
		for _, tn := range c.running() {
			if tn.n.LeaderClientAddr() != found.cfg.AdvertiseClientAddr || tn.n.table.Epoch() != found.n.table.Epoch() {
				return false
			}
		}
		return true
	})
	return found
}

// other returns a node that is not tn.
func (c *testCluster) other(tn *testNode) *testNode {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n != tn })]
}

// depose makes a node other than tn the leader. A node that resigns may be re-elected, especially in a
// small cluster.
func (c *testCluster) depose(tn *testNode) {
	c.t.Helper()
	eventually(c.t, "another node to lead", func() bool {
		if c.leader() != tn {
			return true
		}
		tn.n.Resign("the test wants another leader")
		return false
	})
}

// handOver makes tn the leader, as soon as it has caught up.
func (c *testCluster) handOver(tn *testNode) {
	c.t.Helper()
	lead := c.leaderOfRest(nil)
	eventually(c.t, tn.cfg.NodeID+" to catch up", func() bool { return tn.n.Table().AppliedIndex() == lead.n.Table().AppliedIndex() })
	c.change(func(ctx context.Context, n *Node) error { return n.HandOver(ctx, tn.cfg.NodeID) })
	within(c.t, prompt, tn.cfg.NodeID+" to lead", tn.n.leading.Load)
}

// voters waits until every running node sees exactly want voters and nothing else.
func (c *testCluster) voters(want ...*testNode) {
	c.t.Helper()
	var ids []string
	for _, tn := range want {
		ids = append(ids, tn.n.id.Self.String())
	}
	slices.Sort(ids)
	eventually(c.t, "voters "+strings.Join(ids, " "), func() bool {
		for _, tn := range c.running() {
			var got []string
			for _, m := range tn.n.Status().Members {
				if !m.Voter {
					return false
				}
				got = append(got, m.NodeID+"."+m.Incarnation)
			}
			slices.Sort(got)
			if !slices.Equal(got, ids) {
				return false
			}
		}
		return true
	})
}

type proposal struct {
	res fsm.Result
	err error
}

// propose sends ops stamped with stamp in the node's current term.
func (tn *testNode) propose(epoch uint64, stamp time.Duration, ops ...fsm.Op) proposal {
	tn.t.Helper()
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: epoch, Stamp: stamp, Ops: ops})
	if err != nil {
		tn.t.Fatal(err)
	}
	ch := make(chan proposal, 1)
	tn.n.Propose(entry, func(res fsm.Result, err error) { ch <- proposal{res, err} })
	return <-ch
}

func grantOp(key string) fsm.Op {
	return fsm.Op{Kind: fsm.KindGrant, Key: key, Owner: 1, Lease: 100 * time.Second}
}

// grant commits an exclusive grant and returns its token.
func (c *testCluster) grant(key string) uint64 {
	c.t.Helper()
	return c.grantAll(grantOp(key))
}

// grantAll commits grants in one entry through the current leader and returns the first token.
func (c *testCluster) grantAll(ops ...fsm.Op) uint64 {
	c.t.Helper()
	tn := c.leader()
	term, _ := tn.f.current()
	p := tn.propose(term.epoch, term.base, ops...)
	if p.err != nil || p.res.Stale || p.res.Outcomes[0].Code != fsm.Granted {
		c.t.Fatalf("grant %s: %+v, %v", ops[0].Key, p.res, p.err)
	}
	return p.res.Outcomes[0].Token
}

// proposeUntilFailed keeps a single node busy until its storage has failed.
func (tn *testNode) proposeUntilFailed(prefix string) {
	tn.t.Helper()
	i := 0
	eventually(tn.t, "the node to fail", func() bool {
		if term, ok := tn.f.current(); ok {
			i++
			tn.propose(term.epoch, term.base, grantOp(fmt.Sprint(prefix, "-", i)))
		}
		return tn.n.replica.HasFailed()
	})
}

// sameState reports whether the nodes have the same table. Tests poll it, so it hashes only tables at the same index.
func sameState(nodes ...*testNode) bool {
	first := nodes[0].n.Table()
	for _, tn := range nodes[1:] {
		table := tn.n.Table()
		if table.AppliedIndex() != first.AppliedIndex() || table.Hash() != first.Hash() {
			return false
		}
	}
	return true
}
