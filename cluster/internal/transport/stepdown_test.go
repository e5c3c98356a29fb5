package transport

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// senderFunc is a network that answers with a function.
type senderFunc func(*raft.AppendEntriesResponse) error

func (f senderFunc) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, _ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return f(resp)
}

func TestRuleHigherTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := (&fakeNode{term: 7}).transport(nil, t.Context().Done())
		p.appends.network = senderFunc(func(resp *raft.AppendEntriesResponse) error { resp.Term = 8; return nil })
		beat := func(term uint64) error {
			return p.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: term}, &raft.AppendEntriesResponse{})
		}
		if first, second := beat(7), beat(7); first != nil || !errors.Is(second, errDeposed) {
			t.Errorf("the first heartbeat: %v; the second: %v", first, second)
		}
		if p.Unreachable("a") {
			t.Error("the peer is blamed")
		}
		if err := beat(8); err != nil || p.SteppedDown(8) {
			t.Errorf("the next term has ended too: %v", err)
		}
	})
}

// After such an answer raft stops the peer's heartbeats, so none of them will see the term.
func TestRuleHigherTermInReplication(t *testing.T) {
	for name, req := range map[string]*raft.AppendEntriesRequest{
		"entries":      {Term: 7, Entries: []*raft.Log{{Index: 1}}},
		"commit index": {Term: 7, PrevLogEntry: 1, PrevLogTerm: 7, LeaderCommitIndex: 1},
	} {
		for answer, want := range map[uint64]bool{7: false, 8: true} {
			synctest.Test(t, func(t *testing.T) {
				p := (&fakeNode{term: 7}).transport(nil, t.Context().Done())
				p.appends.network = senderFunc(func(resp *raft.AppendEntriesResponse) error { resp.Term = answer; return nil })
				err := p.AppendEntries("a", "a", req, &raft.AppendEntriesResponse{})
				if err != nil || p.SteppedDown(7) != want {
					t.Errorf("%s, rejected in term %d: stepped down: %v; %v", name, answer, p.SteppedDown(7), err)
				}
			})
		}
	}
}

func TestRuleHigherTermInSnapshots(t *testing.T) {
	network, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()
	go func() {
		rpc := <-network.Consumer()
		rpc.Respond(&raft.InstallSnapshotResponse{Term: 8}, nil)
	}()

	p := (&fakeNode{term: 7}).transport(network, t.Context().Done())
	err = p.InstallSnapshot("a", network.LocalAddr(), &raft.InstallSnapshotRequest{Term: 7}, &raft.InstallSnapshotResponse{}, strings.NewReader(""))
	if err != nil || !p.SteppedDown(7) {
		t.Errorf("stepped down: %v; %v", p.SteppedDown(7), err)
	}
	if p.LastAnswer("a").IsZero() {
		t.Error("the answer was not recorded")
	}
}

func TestEveryAnswerIsRecorded(t *testing.T) {
	for name, entries := range map[string][]*raft.Log{"heartbeat": nil, "entries": {{Index: 1}}} {
		for outcome, want := range map[string]bool{"accepted": true, "rejected": true, "failed": false} {
			synctest.Test(t, func(t *testing.T) {
				p := (&fakeNode{term: 7}).transport(nil, t.Context().Done())
				p.appends.network = senderFunc(func(resp *raft.AppendEntriesResponse) error {
					if outcome == "failed" {
						return errors.New("connection refused")
					}
					resp.Success = outcome == "accepted"
					return nil
				})
				_ = p.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: 7, Entries: entries}, &raft.AppendEntriesResponse{})
				if got := !p.LastAnswer("a").IsZero(); got != want {
					t.Errorf("%s, %s: recorded an answer: %v", name, outcome, got)
				}
			})
		}
	}
}

func TestNothingIsRepeatedAfterStepDown(t *testing.T) {
	for name, entries := range map[string][]*raft.Log{"heartbeat": nil, "entries": {{Index: 1}}} {
		synctest.Test(t, func(t *testing.T) {
			p := (&fakeNode{term: 7}).transport(nil, t.Context().Done())
			p.appends.network = senderFunc(func(*raft.AppendEntriesResponse) error {
				if p.SteppedDown(7) {
					t.Errorf("%s: sent again", name)
				}
				p.StepDown(7)
				time.Sleep(p.rpcTimeout)
				return errors.New("i/o timeout")
			})
			_ = p.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: 7, Entries: entries}, &raft.AppendEntriesResponse{})
		})
	}
}
