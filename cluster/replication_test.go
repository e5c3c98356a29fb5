package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
)

// A lagging node receives the log in RPCs small enough for a slow network and disk.
func TestAppendEntriesIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var most atomic.Int64
		c := newCluster(t, 3)
		scriptRPCs(c).onAppend(func(call appendCall) error {
			err := call.send() // which trims the entries to those that it sends
			var size int64
			for _, l := range call.Entries {
				size += int64(len(l.Data))
			}
			for old := most.Load(); size > old && !most.CompareAndSwap(old, size); old = most.Load() {
			}
			return err
		})
		c.start()
		c.grant("a")
		behind := c.follower()
		behind.kill()
		lead := c.leader()
		term, _ := lead.f.current()
		for i := range 40 {
			var ops []fsm.Op
			for j := range 250 {
				ops = append(ops, grantOp(fmt.Sprintf("%d-%0400d", i, j)))
			}
			if p := lead.propose(term.epoch, term.base, ops...); p.err != nil {
				t.Fatal(p.err)
			}
		}
		behind.start()
		eventually(t, "the node to catch up", func() bool { return behind.n.Ready() == nil && behind.n.Table().Len() == lead.n.Table().Len() })
		if got := most.Load(); got > transport.MaxBatchBytes || got < transport.MaxBatchBytes/2 {
			t.Errorf("the longest message had %d bytes", got)
		}
	})
}

// A follower that gets heartbeats but no entries is not ready: an operator who relied on it would stop
// another node.
func TestFollowerWithoutEntriesIsNotReady(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		rpcs := scriptRPCs(c)
		for _, tn := range c.nodes {
			tn.cfg.PeerTimeout = tn.cfg.ElectionTimeout
		}
		c.start()
		c.grant("a")
		tn := c.follower()
		eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
		restore := rpcs.withholdLog(tn)
		eventually(t, "no longer ready", func() bool {
			err := tn.n.Ready()
			return err != nil && strings.Contains(err.Error(), "log entries do not")
		})
		restore()
		eventually(t, "ready again", func() bool { return tn.n.Ready() == nil })
	})
}

// A lagging voter does not count towards the quorum after a removal, because every commit would wait for
// it.
func TestRemovalDoesNotCountLaggingVoters(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		rpcs := scriptRPCs(c)
		c.start()
		c.grant("a")
		lead, lags := c.leader(), c.follower()
		other := c.nodes[slices.IndexFunc(c.nodes, func(tn *testNode) bool { return tn != lead && tn != lags })]
		restore := rpcs.withholdLog(lags)
		term, _ := lead.f.current()
		for range 2 * InFlight {
			if p := lead.propose(term.epoch, term.base, fsm.Op{Kind: fsm.KindTick}); p.err != nil {
				t.Fatal(p.err)
			}
		}
		if err := lead.n.RemoveMember(t.Context(), other.cfg.NodeID); !errors.Is(err, ErrRefused) {
			t.Errorf("removed: %v", err)
		}
		restore()
		eventually(t, "the voter to catch up", func() bool { return lags.n.Table().AppliedIndex() == lead.n.Table().AppliedIndex() })
		c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, other.cfg.NodeID) })
	})
}

// An entry that exceeds every buffer and batch limit is stored, replicated and read back after a restart.
func TestOversizedEntry(t *testing.T) {
	t.Parallel()
	reader := fsm.Op{Kind: fsm.KindGrant, Key: "read", Lease: time.Hour, Limit: fsm.Unlimited, Value: strings.Repeat("v", fsm.MaxValueLen)}
	ops := slices.Repeat([]fsm.Op{reader}, transport.MaxBatchBytes/fsm.MaxValueLen)
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		simulateSub(t, store, func(t *testing.T) {
			c := newClusterOn(t, 3, store).start()
			c.grantAll(ops...)
			follower := c.follower()
			applied := func() bool { return follower.n.table.Len() == len(ops) }
			eventually(t, "the entry to be replicated", applied)
			follower.kill()
			follower.start()
			eventually(t, "the entry to be replayed", applied)
		})
	}
}
