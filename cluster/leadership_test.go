package cluster

import (
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
)

// fakeLeader is the termReplica of a leader.
type fakeLeader struct{}

func (fakeLeader) State() raft.RaftState { return raft.Leader }
func (fakeLeader) Term() uint64          { return 1 }
func (fakeLeader) HasFailed() bool       { return false }

// fakeHost counts the proposals, and answers none.
type fakeHost struct {
	termHost
	proposals int
}

func (*fakeHost) elected(uint64)                            {}
func (*fakeHost) probeBeforeTakeover() <-chan struct{}      { return nil }
func (*fakeHost) stopServing()                              {}
func (h *fakeHost) propose([]byte, func(fsm.Result, error)) { h.proposals++ }

// A Takeover retry belongs to its term. If it were appended after a later term's Takeover, it would end
// the epoch in which clients are being served.
func TestTakeoverEndsWithItsTerm(t *testing.T) {
	host, cfg := &fakeHost{}, &Config{NodeID: "n1", AdvertiseClientAddr: "n1:7420"}
	l := newLeadership(t.Context(), cfg, slog.New(slog.DiscardHandler), &fakeLeader{}, host)
	failure := takeoverResult{generation: l.generation, err: fsm.ErrNotExecuted}
	l.handleTakeoverResult(failure)
	if l.retry == nil {
		t.Fatal("the takeover is not retried in its own term")
	}
	l.handleNotify(true) // lost and regained
	l.handleTakeoverResult(failure)
	if l.retry != nil || host.proposals != 1 {
		t.Fatalf("%d takeovers in the next term; a retry is due: %v", host.proposals, l.retry != nil)
	}
}
