package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// follower is what a leader knows about its replication to one peer.
type follower struct {
	recovered  chan struct{} // closed when it answers a heartbeat again; nil unless it is unreachable
	answered   time.Time     // see LastAnswer
	term       uint64        // in which match was acknowledged
	match      uint64        // its log matched the leader's up to this index
	batchLimit int           // bytes of entries in the next AppendEntries
	slowestRPC time.Duration // see TakeSlowestRPC
}

// unreachable reports whether the peer failed its last heartbeat.
func (f *follower) unreachable() bool { return f.recovered != nil }

// follower returns the state for a peer, and creates it if needed. It requires t.mu.
func (t *Transport) follower(id raft.ServerID) *follower {
	if t.peers[id] == nil {
		t.peers[id] = &follower{batchLimit: MaxBatchBytes}
	}
	return t.peers[id]
}

// handleAnswer must be called for each response to an AppendEntries or InstallSnapshot, before any wait for the disk.
func (t *Transport) handleAnswer(id raft.ServerID, sentTerm, answeredTerm uint64) {
	t.checkHigherTerm(sentTerm, answeredTerm)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.follower(id).answered = time.Now()
}

// LastAnswer returns when a peer last answered a heartbeat, entries or a snapshot, or the zero time. As for raft's leader
// lease, a rejection counts too.
func (t *Transport) LastAnswer(id raft.ServerID) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.follower(id).answered
}

// recordMatch records that a peer has acknowledged the log up to index. It ignores an outdated acknowledgment.
func (t *Transport) recordMatch(id raft.ServerID, term, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	f := t.follower(id)
	laterTerm := term > f.term
	laterIndex := term == f.term && index > f.match
	if laterTerm || laterIndex {
		f.term = term
		f.match = index
	}
}

// MatchIndex returns the index up to which a peer has acknowledged this node's log in the given term.
func (t *Transport) MatchIndex(id raft.ServerID, term uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.follower(id); f.term == term {
		return f.match
	}
	return 0
}

func (t *Transport) recordRPC(id raft.ServerID, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.follower(id)
	f.slowestRPC = max(f.slowestRPC, took)
}

// TakeSlowestRPC returns the longest time that a peer took to answer a heartbeat or AppendEntries since the
// last call.
func (t *Transport) TakeSlowestRPC(id raft.ServerID) (slowest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.follower(id)
	slowest = f.slowestRPC
	f.slowestRPC = 0
	return slowest
}

// Raft bounds AppendEntries by entry count and gives every RPC the same timeout. A follower with a slow disk, which
// needs an fsync per batch, would fall ever further behind, and one on a slow link might never receive a batch of large
// entries. The transport sizes batches in bytes instead. It halves the bound after a failure and doubles it after a
// full batch, but beyond MaxBatchBytes only for a follower that lags although its RPCs have time to spare.
const (
	MaxBatchBytes   = 1 << 20
	maxCatchUpBytes = 8 << 20
	minBatchBytes   = 8 << 10
)

func (t *Transport) batchLimit(id raft.ServerID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.follower(id).batchLimit
}

// adaptBatchLimit records the result of an AppendEntries. A success raises the limit only if the batch was
// truncated, because a smaller batch does not show that the link could carry more.
func (t *Transport) adaptBatchLimit(id raft.ServerID, entries int, truncated bool, took time.Duration, err error) {
	if entries == 0 {
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.follower(id)
	slow := took > t.interval
	hasTimeToSpare := took < t.rpcTimeout/3 // a batch of twice the size would not time out
	switch {
	case err != nil:
		f.batchLimit = max(min(f.batchLimit, MaxBatchBytes)/2, minBatchBytes)
	case truncated && slow && hasTimeToSpare:
		f.batchLimit = min(2*f.batchLimit, maxCatchUpBytes)
	case truncated:
		f.batchLimit = min(2*f.batchLimit, MaxBatchBytes)
	}
}

// truncateEntries cuts the request to about limit bytes, keeping at least one entry, and reports whether it
// removed any. Raft rereads the request afterwards and continues from its last entry.
func truncateEntries(req *raft.AppendEntriesRequest, limit int) bool {
	size := 0
	for i, l := range req.Entries {
		size += len(l.Data)
		if size > limit && i > 0 {
			req.Entries = req.Entries[:i]
			return true
		}
	}
	return false
}
