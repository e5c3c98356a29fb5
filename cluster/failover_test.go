package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// Every follower detects the loss when its own timeout ends. Raft alone takes a random time of up to three timeouts,
// which one failover would meet by chance.
func TestKilledLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		for i := range 10 {
			c.replaceLeader(fmt.Sprint("before", i), fmt.Sprint("after", i))
		}
	})
}

// replaceLeader kills the leader between two grants, and restarts it. Its machine falls silent first, because
// closed connections would start an election before any timeout.
func (c *testCluster) replaceLeader(before, after string) {
	t := c.t
	first := c.grant(before)
	old := c.leader()
	term := old.n.replica.Term()
	c.net.Isolate(old.host())
	c.awaitFailover(old, term)
	old.kill()
	c.net.Heal()
	if second := c.grant(after); second <= first {
		t.Fatalf("token %d after %d", second, first)
	}
	old.start()
	eventually(t, "the old leader catches up", func() bool {
		_, a := old.n.Table().Lookup(before)
		_, b := old.n.Table().Lookup(after)
		return a && b
	})
	c.voters(c.nodes...)
}

// awaitFailover requires a successor in time for a leader of three nodes that has just fallen silent in the given term.
func (c *testCluster) awaitFailover(old *testNode, term uint64) {
	c.t.Helper()
	begin := time.Now()
	next := c.leaderOfRest(old)
	limit := raftTimeout + 2*raftTimeout/8 + prompt // the last node's staggered check, its election and its takeover
	for split := range next.n.replica.Term() - term - 1 {
		limit += 2 * raftTimeout << split // raft waits up to two election timeouts, which double
	}
	if took := time.Since(begin); took > limit {
		c.t.Fatalf("%s led after %v, want at most %v", next.cfg.NodeID, took, limit)
	}
}

// The cluster clock resumes from the committed time and never runs ahead of it. After each of three
// failovers, the base is no later than the last timestamp.
func TestClockIsNeverFastAcrossFailover(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		var stamp time.Duration
		for range 3 {
			tn := c.leader()
			if term, _ := tn.f.current(); term.base > stamp {
				t.Fatalf("base %v is ahead of the last stamp %v", term.base, stamp)
			}
			stamp += 7 * time.Second
			tn = c.tick(stamp)
			tn.kill()
			next := c.leader()
			if got, _ := next.f.current(); got.base != stamp {
				t.Fatalf("base %v after a committed stamp of %v", got.base, stamp)
			}
			tn.start()
			c.leader()
		}
	})
}

// tick commits a timestamp through the current leader and returns that node.
func (c *testCluster) tick(stamp time.Duration) *testNode {
	c.t.Helper()
	tn := c.leader()
	term, _ := tn.f.current()
	if p := tn.propose(term.epoch, stamp, fsm.Op{Kind: fsm.KindTick}); p.err != nil || p.res.Stale || p.res.Clock != stamp {
		c.t.Fatalf("a tick with the stamp %v: %+v", stamp, p)
	}
	return tn
}

func TestStaleEpochIsNotExecuted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		old := c.leader()
		term, _ := old.f.current()
		if err := old.n.TransferLeadership(t.Context()); err != nil {
			t.Fatal(err)
		}
		next := c.leader()
		if next == old {
			t.Fatal("leadership was not transferred")
		}
		p := next.propose(term.epoch, term.base, grantOp("b"))
		if p.err != nil || !p.res.Stale || len(p.res.Outcomes) != 0 {
			t.Fatalf("an entry of the old epoch: %+v", p)
		}
		if _, ok := next.n.Table().Lookup("b"); ok {
			t.Fatal("executed")
		}
		if p := old.propose(term.epoch, term.base, grantOp("c")); !errors.Is(p.err, fsm.ErrNotExecuted) {
			t.Fatalf("a proposal on a follower: %+v", p)
		}
	})
}

func TestShutdownTransfersLeadership(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		old := c.leader()
		var rest []*testNode
		for _, tn := range c.nodes {
			if tn != old {
				rest = append(rest, tn)
			}
		}
		old.shutdown()
		// The transfer has happened within Shutdown: no election timeout is waited for.
		if rest[0].n.LeaderClientAddr() == "" && rest[1].n.LeaderClientAddr() == "" {
			t.Error("no leader right after the shutdown")
		}
		c.leader()
		c.grant("b")
	})
}

func TestResign(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		old := c.leader()
		old.n.Resign("test")
		eventually(t, "another leader", func() bool { return c.leader() != old })

		single := newCluster(t, 1).start()
		tn := single.leader()
		before, _ := tn.f.current()
		tn.n.Resign("test")
		eventually(t, "a new term of the only node", func() bool {
			now, ok := tn.f.current()
			return ok && now.epoch > before.epoch
		})
	})
}

// Stepping down is the fallback when no transfer succeeds.
func TestStepDownLosesLeadership(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		old := c.leader()
		term := old.n.replica.Term()
		old.n.transport.Abstain(3 * raftTimeout)
		old.n.transport.StepDown(term)
		within(t, prompt, "raft to follow", func() bool { return old.n.replica.Raft().State() == raft.Follower })
		eventually(t, "another leader", func() bool {
			for _, tn := range c.nodes {
				if _, ok := tn.f.current(); ok && tn != old {
					return true
				}
			}
			return false
		})
		c.grant("a")
		c.handOver(old) // only that term is over
		c.grant("b")
	})
}

func TestTokensRiseInARebuiltCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		first := c.grant("a")
		floor := tokenfloor.At(time.Now().Add(-time.Minute))
		if first <= floor {
			t.Fatalf("token %d is not above the floor %d", first, floor)
		}
		c.nodes[0].kill()
		c.nodes[0].wipe()
		c.nodes[0].start()
		if again := c.grant("a"); again <= first {
			t.Fatalf("rebuilt cluster grants %d after %d", again, first)
		}
	})
}
