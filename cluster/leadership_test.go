package cluster

import (
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
)

// fakeLeader is the replica of a leader. It counts the proposals, and answers none.
type fakeLeader struct {
	termReplica
	proposals int
}

func (*fakeLeader) State() raft.RaftState                     { return raft.Leader }
func (*fakeLeader) Term() uint64                              { return 1 }
func (*fakeLeader) HasFailed() bool                           { return false }
func (l *fakeLeader) Propose([]byte, func(fsm.Result, error)) { l.proposals++ }

// fakeHost lets an elected node take over at once.
type fakeHost struct{ termHost }

func (fakeHost) elected(uint64)                       {}
func (fakeHost) probeBeforeTakeover() <-chan struct{} { return nil }
func (fakeHost) stopServing()                         {}

// A Takeover retry belongs to its term. If it were appended after a later term's Takeover, it would end
// the epoch in which clients are being served.
func TestTakeoverEndsWithItsTerm(t *testing.T) {
	leader, cfg := &fakeLeader{}, &Config{NodeID: "n1", AdvertiseClientAddr: "n1:7420"}
	l := newLeadership(t.Context(), cfg, slog.New(slog.DiscardHandler), leader, fakeHost{})
	failure := takeoverResult{generation: l.generation, err: fsm.ErrNotExecuted}
	l.handleTakeoverResult(failure)
	if l.retry == nil {
		t.Fatal("the takeover is not retried in its own term")
	}
	l.handleNotify(true) // lost and regained
	l.handleTakeoverResult(failure)
	if l.retry != nil || leader.proposals != 1 {
		t.Fatalf("%d takeovers in the next term; a retry is due: %v", leader.proposals, l.retry != nil)
	}
}
