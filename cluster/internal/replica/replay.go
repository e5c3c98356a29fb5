package replica

import "sync/atomic"

// Replay tracks whether the lock table has been complete at any time since the process started. Raft does not store
// its commit index, so a restarted node applies nothing after its snapshot until a leader tells it what is committed.
// Until then, and while a new node catches up, the table lacks locks of any age.
type Replay struct {
	rp *Replica

	target   atomic.Uint64 // the first commit index that this process has learned; 0 = none yet
	complete atomic.Bool
}

// NewReplay returns the tracker of a replica's replay.
func NewReplay(rp *Replica) *Replay { return &Replay{rp: rp} }

// Check reports whether the replay is complete. It stays so when the node loses its leader.
func (p *Replay) Check() bool {
	if p.complete.Load() {
		return true
	}
	r := p.rp.Raft()
	if r == nil {
		return false
	}

	p.target.CompareAndSwap(0, max(p.rp.transport.LeaderCommit(), r.CommitIndex()))
	target := p.target.Load()
	reached := target > 0 && p.rp.applier.Index() >= target

	// A new leader's own commit index is too low until it has committed an entry of its term.
	current := p.rp.applier.Term() >= r.CurrentTerm()
	if reached && current {
		p.complete.Store(true)
	}
	return p.complete.Load()
}
