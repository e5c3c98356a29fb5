package failover

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// A Sample is a leader's state at one step of a [ProgressWatch].
type Sample struct {
	Commit    uint64
	LastIndex uint64
	Appending bool          // an entry waits for the disk before it counts in LastIndex
	Fsync     time.Duration // the latest, or the one in progress
	Epoch     uint64
	Locks     int
	Paused    bool // see [Handovers.Pause]
	Followers []Follower
}

// A Follower is what a leader knows of another voter.
type Follower struct {
	Link
	Match     uint64
	Reachable bool // by heartbeats
}

// A candidate is a voter that could lead.
type candidate struct {
	Follower
	quorumFsync time.Duration // the slowest in its quorum
}

// paused reports whether the pause rule applies to the voter.
func (f Follower) paused() bool {
	if f.Works() {
		return f.State.Pause != 0
	}
	return f.State.Pause > time.Since(f.Answered) // no report will say that the pause has ended
}

func (s Sample) voters() int { return len(s.Followers) + 1 }

func (s Sample) count(matches func(Follower) bool) (n int) {
	for _, f := range s.Followers {
		if matches(f) {
			n++
		}
	}
	return n
}

// candidates returns the voters that answer heartbeats and could lead without the given node, best first.
func (s Sample) candidates(without string) (found []candidate) {
	for _, f := range s.Followers {
		fsync, ok := s.couldLead(f, without)
		if ok && f.Reachable {
			found = append(found, candidate{f, fsync})
		}
	}
	// The longest log comes first, because the others do not vote for a log that is shorter than theirs.
	slices.SortFunc(found, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.Match, a.Match), cmp.Compare(a.State.Fsync, b.State.Fsync))
	})
	return found
}

// couldLead reports whether a follower has a quorum without the given node, and returns the slowest fsync in it.
func (s Sample) couldLead(f Follower, without string) (fsync time.Duration, ok bool) {
	fsync, ok = f.State.QuorumFsync(s.voters(), without)
	if fsync > quorum.MaxFsync {
		ok = s.Fsync > 3*fsync // slow disks are still better than one that hangs
	}
	followersAreQuorum := s.count(func(other Follower) bool { return other.Reachable }) > s.voters()/2
	if !f.Works() {
		// The fault keeps the follower's reports away too. The last one may be outdated, so heartbeats overrule it.
		fsync = min(fsync, quorum.MaxFsync)
		ok = ok || followersAreQuorum
	}
	if !f.Reports {
		// The follower has not answered yet, so its disk is unknown. If the leader's is slow, it must at least have kept up.
		fastEnough := s.Fsync < slowFsync || f.Match >= s.LastIndex
		ok = followersAreQuorum && fastEnough
	}
	return fsync, ok
}
