package transport

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// stepDownFilter sends AppendEntries unless the leader has stepped down. It wraps the network directly, so that it also
// stops requests that are waiting or being retried: one late request would restart a follower's heartbeat timeout.
type stepDownFilter struct {
	network   appendSender
	endedTerm atomic.Uint64 // the latest term passed to StepDown
}

func (f *stepDownFilter) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if req.Term <= f.endedTerm.Load() {
		return errDeposed
	}
	return f.network.AppendEntries(id, target, req, resp)
}

// StepDown ends this node's leadership of a term for good. It needs neither a link nor the disk, and does not block.
//
// The transport sends nothing more of that term, so the followers time out and elect another leader. Raft has no call
// to step down, but becomes a follower on any heartbeat of its own term, so it is handed one that names no leader. That
// has the effect of an expired leader lease. If the term is over by then, raft ignores the heartbeat.
func (t *Transport) StepDown(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.SteppedDown(term) {
		return
	}

	t.appends.endedTerm.Store(term)
	select {
	case t.stepDowns <- struct{}{}:
	default: // a signal is already queued
	}

	// Raft's main loop may be waiting for the disk, so the heartbeat is queued in the background.
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}
	go func() {
		select {
		case t.heartbeats <- raft.RPC{Command: heartbeat}:
		case <-t.done:
		}
	}()
}

// checkHigherTerm is the higher term rule. Raft counts such a response to a heartbeat as contact, and keeps its lease.
// After any other it stops that peer's heartbeats and tells its main loop, which may be waiting for a disk that hangs.
func (t *Transport) checkHigherTerm(sent, answered uint64) {
	if answered > sent {
		t.StepDown(sent)
	}
}

// SteppedDown reports whether StepDown was called for the term or a later one.
func (t *Transport) SteppedDown(term uint64) bool { return term <= t.appends.endedTerm.Load() }

// StepDowns signals that the node has stepped down since the last signal.
func (t *Transport) StepDowns() <-chan struct{} { return t.stepDowns }
