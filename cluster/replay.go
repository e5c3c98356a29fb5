package cluster

import "sync/atomic"

// replay tracks whether the lock table has been complete at any time since the process started. Raft does not store
// its commit index, so a restarted node applies nothing after its snapshot until a leader tells it what is committed.
// Until then, and while a new node catches up, the table lacks locks of any age.
type replay struct {
	n *Node

	target   atomic.Uint64 // the first commit index that this process has learned; 0 = none yet
	complete atomic.Bool
}

// check reports whether the replay is complete. It stays so when the node loses its leader.
func (p *replay) check() bool {
	if p.complete.Load() {
		return true
	}
	r := p.n.replica.Raft()
	if r == nil {
		return false
	}

	p.target.CompareAndSwap(0, max(p.n.transport.LeaderCommit(), r.CommitIndex()))
	target := p.target.Load()
	reached := target > 0 && p.n.replica.Applier().Index() >= target

	// A new leader's own commit index is too low until it has committed an entry of its term.
	current := p.n.replica.Applier().Term() >= r.CurrentTerm()
	if reached && current {
		p.complete.Store(true)
	}
	return p.complete.Load()
}
