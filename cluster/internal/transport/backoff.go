package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// setReachable records whether a peer answered a heartbeat.
func (t *Transport) setReachable(id raft.ServerID, answered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch f := t.follower(id); {
	case answered && f.reachable != nil:
		close(f.reachable)
		f.reachable = nil
	case !answered && f.reachable == nil:
		f.reachable = make(chan struct{})
	}
}

// Unreachable reports whether a peer failed its last heartbeat.
func (t *Transport) Unreachable(id raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.follower(id).reachable != nil
}

// holdUntilReachable returns err. If that is an error and the peer is unreachable, it first waits until the
// peer answers a heartbeat or this node stops replicating to it.
//
// Raft doubles its backoff after each failed RPC, up to ten seconds, and keeps waiting after the peer is back.
// In a rolling restart the next node would be down by then, and nothing could be committed for that long.
// This way raft sees a single failure, however long the outage.
func (t *Transport) holdUntilReachable(id raft.ServerID, err error) error {
	t.mu.Lock()
	reachable := t.follower(id).reachable
	t.mu.Unlock()
	if err == nil || reachable == nil {
		return err
	}
	ticker := time.NewTicker(t.interval)
	defer ticker.Stop()
	for t.state.Leads(id) {
		select {
		case <-reachable:
			return err
		case <-t.done:
			return err
		case <-ticker.C:
		}
	}
	return err
}
