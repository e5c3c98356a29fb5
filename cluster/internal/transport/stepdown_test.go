package transport

import (
	"errors"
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
