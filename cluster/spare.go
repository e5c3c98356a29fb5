package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// spareRest is how long a follower gets no log message after one that was committed without it.
//
// A commit needs a majority, so one follower of two is spare. Given each entry by itself it would cost
// the leader a message, and itself a sync, that nobody waits for. After a rest it gets what has come
// together in one. The price: when a follower that is needed stalls, one commit waits that much longer for the spare one.
const spareRest = 10 * time.Millisecond

// rest holds back a follower's answer to a message with entries, if nobody waits for it; to raft that is a slow
// link. Those whose answers made the latest commit do not rest, so a majority is always at work. Neither does
// one that is catching up.
func (t *peerTransport) rest(sent *raft.AppendEntriesRequest) {
	last := sent.Entries[len(sent.Entries)-1].Index
	if caughtUp, spare := last >= sent.LeaderCommitIndex, t.isCommitted(last); caughtUp && spare {
		time.Sleep(spareRest)
	}
}

// isCommitted says whether this node knows the entry at index to be committed.
func (n *Node) isCommitted(index uint64) bool {
	r := n.raft.Load()
	return r != nil && r.CommitIndex() >= index
}
