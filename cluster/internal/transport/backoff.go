package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// setReachable records whether a peer answered a heartbeat.
func (t *Transport) setReachable(id raft.ServerID, answered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	f := t.follower(id)
	switch {
	case answered && f.unreachable():
		close(f.recovered) // wakes holdUntilReachable
		f.recovered = nil
	case !answered && !f.unreachable():
		f.recovered = make(chan struct{})
	}
}

// Unreachable reports whether a peer failed its last heartbeat.
func (t *Transport) Unreachable(id raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.follower(id).unreachable()
}

// holdUntilReachable returns err. If that is an error and the peer is unreachable, it first waits until the
// peer answers a heartbeat or this node stops replicating to it.
//
// Raft doubles its backoff after each failed RPC, up to ten seconds, and keeps waiting after the peer is back.
// In a rolling restart the next node would be down by then, and nothing could be committed for that long.
// This way raft sees a single failure, however long the outage.
func (t *Transport) holdUntilReachable(id raft.ServerID, err error) error {
	t.mu.Lock()
	recovered := t.follower(id).recovered
	t.mu.Unlock()
	reachable := recovered == nil
	if err == nil || reachable {
		return err
	}

	// Nothing signals that this node has stopped replicating to the peer, so that is polled.
	ticker := time.NewTicker(t.interval)
	defer ticker.Stop()
	for t.state.Leads(id) {
		select {
		case <-recovered:
			return err
		case <-t.done:
			return err
		case <-ticker.C:
		}
	}
	return err
}
