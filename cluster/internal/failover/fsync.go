package failover

import (
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// slowFsync is the fsync time from which a node is the last choice of a transfer, or of an election after a crash.
const slowFsync = 100 * time.Millisecond

// NeedsFsyncProbe reports whether a node should time another fsync, given how long its latest took and how long its
// disk has been idle since. Otherwise one slow write would make an idle node the last choice forever.
func NeedsFsyncProbe(took, idle time.Duration) bool {
	return took > slowFsync && idle > 2*quorum.Interval
}

// VoteTime returns how long the support rule waits for a candidate that has reported the given fsync time.
func VoteTime(fsync time.Duration) time.Duration {
	if fsync > quorum.MaxFsync {
		return 0 // its disk may hang, and must not hold up other elections
	}
	return 3 * fsync // a vote takes two, and the report may have been taken in the middle of one
}
