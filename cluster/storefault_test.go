package cluster

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

var (
	faultsTo   = flag.Int("storefaults", 0, "last operation that TestNthStoreOperationFails fails; 0 = a sample")
	faultsFrom = flag.Int("storefaults.from", 1, "first operation that TestNthStoreOperationFails fails")
	diskHangs  = flag.Int("diskhangs", 2, "how many times TestHangingDiskOfTheLeader lets a disk hang")
)

// TestNthStoreOperationFails fails the Nth storage call of a leader or follower under load, before or
// after the call takes effect. The node must report the failure without panicking, and after it restarts
// every node must have every acknowledged grant.
func TestNthStoreOperationFails(t *testing.T) {
	t.Parallel()
	choice := []int{1, 2, 3, 7, 40}
	if *faultsTo > 0 {
		choice = nil
		for n := *faultsFrom; n <= *faultsTo; n++ {
			choice = append(choice, n)
		}
	}
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		// Each cluster keeps all that it grants, so it becomes slow after some hundred faults.
		for some := range slices.Chunk(choice, 25) {
			simulateSub(t, fmt.Sprint(store, some[0]), func(t *testing.T) {
				f := newFaultRun(t, store)
				for _, nth := range some {
					for _, leader := range []bool{false, true} {
						for _, after := range []bool{false, true} {
							f.fail(nth, leader, after)
						}
					}
				}
				f.compare()
				t.Logf("%d faults, %d grants acknowledged", 4*len(some), len(f.acked))
			})
		}
	}
}

// faultRun is a cluster, and what it has acknowledged.
type faultRun struct {
	*testCluster
	hooks map[*testNode]*armed
	acked map[string]uint64
	tried int
}

func newFaultRun(t *testing.T, logStore string) *faultRun {
	c := newClusterOn(t, 3, logStore)
	f := &faultRun{testCluster: c, hooks: map[*testNode]*armed{}, acked: map[string]uint64{}}
	for _, tn := range c.nodes {
		a := &armed{}
		f.hooks[tn], tn.opt.hook = a, a.call
		tn.cfg.SnapshotInterval, tn.cfg.SnapshotThreshold, tn.cfg.TrailingLogs = 200*time.Millisecond, 500, 100
	}
	c.start()
	return f
}

func (f *faultRun) fail(nth int, leader, after bool) {
	f.t.Helper()
	tn := f.leader()
	if !leader {
		tn = f.follower()
	}
	what := fmt.Sprintf("operation %d of %s (leader %v, after %v)", nth, tn.cfg.NodeID, leader, after)
	var calls atomic.Int64
	f.hooks[tn].arm(func(op storage.Op, _ uint64, isAfter bool) error {
		if op != storage.OpDateSnapshot && isAfter == after && calls.Add(1) == int64(nth) {
			return errors.New("input/output error")
		}
		return nil
	})
	if nth%4 == 3 { // elections write, too
		f.leader().n.Resign("the test wants an election")
	}
	eventually(f.t, what, func() bool { f.load(); return tn.n.replica.HasFailed() })
	if err := failedWithin(f.t, tn, time.Second); !strings.Contains(err.Error(), "input/output error") {
		f.t.Fatalf("%s: %v", what, err)
	}
	tn.kill()
	f.hooks[tn].arm(func(storage.Op, uint64, bool) error { return nil })
	tn.start()
	table := f.leader().n.Table()
	for key, token := range f.acked {
		if g, ok := table.Lookup(key); !ok || g.Token != token {
			f.t.Fatalf("after %s: %s was acknowledged with token %d, the leader has %+v", what, key, token, g)
		}
	}
}

// load proposes a few grants concurrently to the leader and records the acknowledged ones.
func (f *faultRun) load() {
	type answer struct {
		key string
		proposal
	}
	const some = 8
	answers := make(chan answer, some)
	for _, tn := range f.nodes {
		term, ok := tn.f.current()
		if !ok {
			continue
		}
		for range some {
			f.tried++
			key := fmt.Sprint("k", f.tried)
			entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: term.epoch, Stamp: term.base, Ops: []fsm.Op{grantOp(key)}})
			if err != nil {
				f.t.Fatal(err)
			}
			tn.n.Propose(entry, func(res fsm.Result, err error) { answers <- answer{key, proposal{res, err}} })
		}
		for range some {
			var a answer
			select {
			case a = <-answers:
			case <-tn.n.replica.Failing(): // raft may never answer
				return
			}
			if a.err == nil && !a.res.Stale && a.res.Outcomes[0].Code == fsm.Granted {
				f.acked[a.key] = a.res.Outcomes[0].Token
			}
		}
		return
	}
}

// compare waits until every node has the same state.
func (f *faultRun) compare() {
	f.t.Helper()
	eventually(f.t, "the same state on every node", func() bool {
		return sameState(f.nodes...)
	})
}
