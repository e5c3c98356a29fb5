package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// pooledConns is how many idle connections to each peer raft's transport keeps.
const pooledConns = 3

// heartbeatInterval gives a follower three heartbeats within its heartbeat timeout.
func heartbeatInterval(timeout time.Duration) time.Duration { return timeout * 3 / 10 }

// heartbeater sends a leader's heartbeats. Raft would send one every tenth to fifth of the heartbeat
// timeout, and waking up for them is nearly all the CPU time of an idle leader. They are coalesced to
// one per heartbeatInterval, sent to all peers at the same instants so that the process wakes up once.
// Raft sends each peer's heartbeats from a dedicated goroutine, so waiting here delays nothing else.
type heartbeater struct {
	trans    *raft.NetworkTransport
	interval time.Duration
	birth    time.Time       // start of the first interval
	done     <-chan struct{} // closed when the node stops

	mu   sync.Mutex
	next map[raft.ServerID]int64 // guarded by mu; the first interval in which the peer had no heartbeat
}

func newHeartbeater(trans *raft.NetworkTransport, timeout time.Duration, done <-chan struct{}) *heartbeater {
	return &heartbeater{trans: trans, interval: heartbeatInterval(timeout), birth: time.Now(), done: done, next: map[raft.ServerID]int64{}}
}

func (h *heartbeater) send(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	time.Sleep(h.wait(id, time.Now()))
	return h.trans.AppendEntries(id, target, req, resp)
}

// wait reserves the next interval for a heartbeat to the peer and returns the time until it begins.
func (h *heartbeater) wait(id raft.ServerID, now time.Time) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	slot := max(h.next[id], int64(now.Sub(h.birth)/h.interval))
	h.next[id] = slot + 1
	return max(h.birth.Add(time.Duration(slot)*h.interval).Sub(now), 0)
}

// isHeartbeat distinguishes heartbeats from replication, as raft's own transport does on receipt.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}
