package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

// failAt fails the nth call of an operation, counted from the first call after it is armed.
func failAt(op storage.Op, nth int, after bool, err error) storage.Hook {
	var seen atomic.Int64
	return func(got storage.Op, _ uint64, isAfter bool) error {
		if got == op && isAfter == after && seen.Add(1) == int64(nth) {
			return err
		}
		return nil
	}
}

// armed is a hook that does nothing until armed.
type armed struct{ hook atomic.Pointer[storage.Hook] }

func (a *armed) call(op storage.Op, n uint64, after bool) error {
	if h := a.hook.Load(); h != nil {
		return (*h)(op, n, after)
	}
	return nil
}

func (a *armed) arm(h storage.Hook) { a.hook.Store(&h) }

func faultyCluster(t *testing.T) (*testCluster, map[*testNode]*armed) {
	return withFaults(newCluster(t, 3))
}

// faultyAt is faultyCluster with a log store that performs op: only the WAL syncs separately from the
// append.
func faultyAt(t *testing.T, op storage.Op) (*testCluster, map[*testNode]*armed) {
	if op == storage.OpSync {
		return withFaults(newClusterOn(t, 3, LogStoreWAL))
	}
	return faultyCluster(t)
}

func withFaults(c *testCluster) (*testCluster, map[*testNode]*armed) {
	hooks := map[*testNode]*armed{}
	for _, tn := range c.nodes {
		a := &armed{}
		hooks[tn] = a
		tn.opt.hook = a.call
	}
	return c.start(), hooks
}

func failedWithin(t *testing.T, tn *testNode, limit time.Duration) error {
	t.Helper()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case err := <-tn.n.Failed():
		return err
	case <-timer.C:
		t.Fatalf("%s did not fail within %v", tn.cfg.NodeID, limit)
		return nil
	}
}

func TestStoreErrorFailsTheLeader(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		op    storage.Op
		after bool
	}{
		"write, not written": {storage.OpAppend, false},
		"write, written":     {storage.OpAppend, true},
		"sync, not synced":   {storage.OpSync, false},
		"sync, synced":       {storage.OpSync, true},
	} {
		simulateSub(t, name, func(t *testing.T) {
			c, hooks := faultyAt(t, tc.op)
			first := c.grant("a")
			old := c.leader()
			term, _ := old.f.current()
			hooks[old].arm(failAt(tc.op, 1, tc.after, errors.New("input/output error")))
			p := old.propose(term.epoch, term.base, grantOp("b"))
			if !errors.Is(p.err, fsm.ErrUnknown) {
				t.Fatalf("proposal at a failing disk: %+v", p)
			}
			err := failedWithin(t, old, time.Second)
			if !strings.Contains(err.Error(), "input/output error") || !strings.Contains(err.Error(), string(tc.op)) {
				t.Fatal(err)
			}
			eventually(t, "Follow", func() bool { _, ok := old.f.current(); return !ok })
			if old.n.Ready() == nil || old.n.Liveness() == nil {
				t.Fatal("a failed node reports that it is healthy")
			}
			if p := old.propose(term.epoch, term.base, grantOp("c")); !errors.Is(p.err, fsm.ErrNotExecuted) {
				t.Fatalf("proposal after the failure: %+v", p)
			}
			c.leaderOfRest(old)
			old.kill()
			old.opt.hook = nil
			old.start()
			if second := c.grant("d"); second <= first {
				t.Fatalf("token %d after %d", second, first)
			}
		})
	}
}

func TestStoreErrorFailsAFollower(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, hooks := faultyCluster(t)
		c.grant("a")
		tn := c.follower()
		hooks[tn].arm(failAt(storage.OpAppend, 1, false, errors.New("no space left on device")))
		c.grant("b")
		if err := failedWithin(t, tn, 5*time.Second); !strings.Contains(err.Error(), "no space left") {
			t.Fatal(err)
		}
		tn.kill()
		c.grant("c")
	})
}

// Raft panics when it cannot write its term or vote. The node must fail cleanly instead.
func TestVoteWriteErrorFailsTheNodeWithoutAPanic(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, hooks := faultyCluster(t)
		c.grant("a")
		tn, lead := c.follower(), c.leader()
		hooks[tn].arm(failAt(storage.OpWriteVote, 1, false, errors.New("input/output error")))
		lead.kill()
		if err := failedWithin(t, tn, 10*time.Second); !strings.Contains(err.Error(), "term or vote") {
			t.Fatal(err)
		}
	})
}

// A leader whose disk hangs is replaced after failover.MaxStall, and fails after StoreTimeout.
func TestHangingDiskOfTheLeader(t *testing.T) {
	t.Parallel()
	for i := range *diskHangs {
		simulateSub(t, fmt.Sprint(i), func(t *testing.T) {
			hangDisk(t, []storage.Op{storage.OpAppend, storage.OpSync}[i%2])
		})
	}
}

func hangDisk(t *testing.T, what storage.Op) {
	c, hooks := faultyAt(t, what)
	c.grant("a")
	old := c.leader()
	term, _ := old.f.current()
	release := make(chan struct{})
	defer close(release)
	hooks[old].arm(func(op storage.Op, _ uint64, after bool) error {
		if op == what && !after {
			<-release
		}
		return nil
	})
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: term.epoch, Stamp: term.base, Ops: []fsm.Op{grantOp("b")}})
	if err != nil {
		t.Fatal(err)
	}
	answered := make(chan proposal, 1)
	start := time.Now()
	old.n.Propose(entry, func(res fsm.Result, err error) { answered <- proposal{res, err} })
	if p := <-answered; !errors.Is(p.err, fsm.ErrUnknown) {
		t.Fatalf("the proposal: %+v", p)
	}
	eventually(t, "a successor", func() bool {
		return slices.ContainsFunc(c.nodes, func(tn *testNode) bool { return tn != old && tn.n.Leading() })
	})
	if _, leads := old.f.current(); leads || time.Since(start) > failover.MaxStall+raftTimeout {
		t.Errorf("replaced after %v; its front end still leads: %v", time.Since(start), leads)
	}
	if err := failedWithin(t, old, old.cfg.StoreTimeout); !strings.Contains(err.Error(), "hangs") {
		t.Fatal(err)
	}
	if failed, limit := time.Since(start), old.cfg.StoreTimeout; failed < limit || failed > limit+prompt {
		t.Errorf("the node failed after %v, with a store timeout of %v", failed, limit)
	}
	// The node can be stopped although raft's main loop never returns.
	n := old.n
	old.n = nil
	stopped := make(chan error, 1)
	go func() { stopped <- n.Kill() }()
	release <- struct{}{} // one blocked call; it ends its goroutine and writes nothing
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
}
