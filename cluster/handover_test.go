package cluster

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// The other three followers could form a fast quorum, so only the older voter keeps the slow leader in place.
func TestNoHandoverWithAnOlderVoter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 5)
		var slow atomic.Pointer[testNode]
		for _, tn := range c.nodes {
			tn.opt.hook = func(op storage.Op, _ uint64, after bool) error {
				if (op == storage.OpSync || op == storage.OpProbe) && !after && slow.Load() == tn {
					time.Sleep(150 * time.Millisecond)
				}
				return nil
			}
		}
		older := c.nodes[4]
		older.opt.noPings = true
		leader := c.start().leader()
		slow.Store(leader)
		for i, start := 0, time.Now(); time.Since(start) < 6*time.Second; i++ {
			c.grant(fmt.Sprint("key", i))
		}
		if c.leader() != leader || leader.n.handovers.IsLastChoice(0) {
			t.Fatal("the leader has handed over")
		}
	})
}

func TestStalledLeaderHandsOverToAnOlderVoter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var slow atomic.Pointer[testNode]
		for _, tn := range c.nodes {
			tn.opt.noPings, tn.opt.hook = true, func(op storage.Op, _ uint64, after bool) error {
				if op == storage.OpSync && !after && slow.Load() == tn {
					time.Sleep(2 * time.Second)
				}
				return nil
			}
		}
		leader := c.start().leader()
		term, _ := leader.f.current()
		slow.Store(leader)
		for _, key := range []string{"a", "b"} {
			leader.propose(term.epoch, term.base, grantOp(key))
		}
		if time.Sleep(time.Second); c.leader() == leader {
			t.Fatal("the leader has stayed")
		}
	})
}

// A follower with a fast disk and fast pings must not report that it could take over while it lacks entries.
func TestLaggingVoterIsNoHandoverTarget(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var slow atomic.Pointer[testNode]
		for _, tn := range c.nodes {
			tn.cfg.MaxAppendEntries, tn.opt.hook = 1, func(op storage.Op, _ uint64, after bool) error {
				if op == storage.OpAppend && !after && slow.Load() == tn {
					time.Sleep(20 * time.Millisecond)
				}
				return nil
			}
		}
		c.start().grant("first")
		behind := c.follower()
		m := behind.n.health.start(t.Context(), pingRequest{})
		defer m.Stop()
		eventually(t, "an up-to-date follower", func() bool { return behind.n.health.ownReport(m).UpToDate })
		slow.Store(behind)
		for i := range 2 * InFlight {
			c.grant(fmt.Sprint("key", i))
		}
		if time.Sleep(50 * time.Millisecond); behind.n.health.ownReport(m).UpToDate {
			t.Fatal("a lagging follower reports that it is up to date")
		}
	})
}
