package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// throttleDelay is how long a follower outside the commit quorum waits for its next AppendEntries.
//
// Sending it every entry separately would cost the leader an RPC and the follower an fsync that no commit
// waits for. After the delay it gets the accumulated entries in one batch. In return, if a follower in the
// quorum stalls, one commit takes up to this much longer, and the copy beyond the quorum is that much older.
const throttleDelay = 10 * time.Millisecond

// throttle delays a follower's response if its entries were committed without it. Raft only sees a slow link.
// The followers that completed the last commit are not delayed, so a quorum always runs at full speed, and
// neither is a follower that is catching up.
func (t *Transport) throttle(sent *raft.AppendEntriesRequest) {
	last := sent.Entries[len(sent.Entries)-1].Index
	caughtUp := last >= sent.LeaderCommitIndex
	// Raft has not seen this response yet, so if the entries are committed, other followers made the quorum.
	if caughtUp && t.state.CommitIndex() >= last {
		time.Sleep(throttleDelay)
	}
}
