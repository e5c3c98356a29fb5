package cluster

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

// An entry that the followers have but the leader has not fsynced is not committed: neither the client nor
// the followers' tables may see it.
func TestNoCommitBeforeTheLeadersFsync(t *testing.T) {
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
		answered := make(chan proposal, 1)
		lead.n.Propose(entry, func(res fsm.Result, err error) { answered <- proposal{res, err} })
		select {
		case <-syncing:
		case p := <-answered:
			close(release)
			t.Fatalf("answered before its sync began: %+v", p)
		}
		index := lead.n.store.LastIndex()
		eventually(t, "the entry in the logs of the others", func() bool {
			for _, tn := range c.nodes {
				if tn.n.replica.Raft().LastIndex() < index {
					return false
				}
			}
			return true
		})
		calm := time.NewTimer(2 * lead.cfg.CommitTimeout) // long enough for a commit to reach them
		defer calm.Stop()
		select {
		case p := <-answered:
			answered <- p
			t.Errorf("answered %+v", p)
		case <-calm.C:
		}
		for _, tn := range c.nodes {
			if _, held := tn.n.Table().Lookup("b"); held || tn.n.replica.Raft().CommitIndex() >= index {
				t.Errorf("%s has committed it", tn.cfg.NodeID)
			}
		}
		hooks[lead].arm(func(storage.Op, uint64, bool) error { return nil })
		close(release)
		if p := <-answered; p.err != nil || p.res.Outcomes[0].Code != fsm.Granted {
			t.Errorf("answered %+v", p)
		}
	})
}

// A sole voter fsyncs every entry before raft counts it.
func TestSoleVoterSyncsFirst(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		a := &armed{}
		a.arm(func(op storage.Op, _ uint64, _ bool) error {
			if op == storage.OpSync {
				t.Error("an fsync was deferred")
			}
			return nil
		})
		c.nodes[0].opt.hook = a.call
		c.start()
		for _, key := range []string{"a", "b", "c"} {
			c.grant(key)
		}
	})
}
