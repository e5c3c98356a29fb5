package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestHeartbeatsAreCoalesced(t *testing.T) {
	t.Parallel()
	p := newHeartbeater(nil, 250*time.Millisecond, nil)
	now := p.start.Add(7 * p.interval)
	if d := p.reserveInterval("a", now); d != 0 {
		t.Errorf("the first heartbeat waits %s", d)
	}
	if d := p.reserveInterval("b", now); d != 0 {
		t.Errorf("another peer's heartbeat waits %s", d)
	}
	now = now.Add(30 * time.Millisecond)
	if d := p.reserveInterval("a", now); d != 45*time.Millisecond {
		t.Errorf("a heartbeat 30 ms after the first waits %s, want 45 ms", d)
	}
	if d := p.reserveInterval("c", now); d != 0 {
		t.Errorf("the first heartbeat of a peer that came later waits %s", d)
	}
	now = now.Add(50 * time.Millisecond)
	for _, peer := range []raft.ServerID{"a", "c"} {
		if d := p.reserveInterval(peer, now); peer == "a" && d != 70*time.Millisecond || peer == "c" && d != 0 {
			t.Errorf("the next one of %s waits %s", peer, d)
		}
		if d := p.reserveInterval(peer, now); peer == "c" && d != 70*time.Millisecond {
			t.Errorf("the one after that waits %s: it goes with the others", d)
		}
	}
	now = now.Add(time.Minute)
	if d := p.reserveInterval("a", now); d != 0 {
		t.Errorf("a heartbeat after a long pause waits %s", d)
	}
}

func TestOnlyHeartbeatsAreCoalesced(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		req  raft.AppendEntriesRequest
		want bool
	}{
		{raft.AppendEntriesRequest{Term: 3}, true},
		{raft.AppendEntriesRequest{Term: 3, RPCHeader: raft.RPCHeader{Addr: []byte("x")}}, true},
		{raft.AppendEntriesRequest{Term: 3, LeaderCommitIndex: 1}, false},
		{raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 1, PrevLogTerm: 1}, false},
		{raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{}}}, false},
	} {
		if got := IsHeartbeat(&c.req); got != c.want {
			t.Errorf("%+v: %v", c.req, got)
		}
	}
}
