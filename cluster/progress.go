package cluster

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

const (
	// maxStall is how long a leader may commit nothing, if a successor can be elected at once.
	maxStall = 3 * time.Second
	// A wait adds to later stalls if it lasts minStall, which packet loss and load rarely cause. minDiskStall applies if
	// the leader's own disk is the cause, and is about where the measurements of package health stop working.
	minStall     = 1500 * time.Millisecond
	minDiskStall = 300 * time.Millisecond
	// idlePatience is how long clients must be stranded if no lock is at risk. By then one that was merely given a wrong
	// address has reported that, which a handover would hide.
	idlePatience = 4600 * time.Millisecond
	// slowFsync is the fsync time from which a node is the last choice of a transfer or an election after a crash.
	slowFsync = 100 * time.Millisecond
)

// progressWatch decides when to replace a leader that Raft is content with, although it serves no client: one that
// commits nothing, or that the clients cannot reach. The cause does not matter, but another voter must be able to do
// better. It lasts for one term and does no I/O.
type progressWatch struct {
	node             string
	heartbeatTimeout time.Duration
	onlyHungDisk     bool // Config.LeaderHandover is off
	clients          *audience.Tracker

	commit uint64 // at the last step
	stalls health.Stalls
	cutOff time.Duration // for which its links have not made a quorum

	firstStranded, lastStranded time.Time // the latest period in which followers reported stranded clients
}

// leaderSample is a leader's state at one step.
type leaderSample struct {
	commit, lastIndex uint64
	appending         bool          // an entry waits for the disk before it counts in lastIndex
	fsync             time.Duration // the latest, or the one in progress
	epoch             uint64
	locks             int
	paused            bool // see handovers.pause
	followers         []followerSample
}

// followerSample is what a leader knows of another voter.
type followerSample struct {
	link
	match     uint64
	reachable bool // by heartbeats
}

// candidate is a voter that could lead.
type candidate struct {
	followerSample
	fsync time.Duration // the slowest in its quorum
}

// verdict is the decision that the leader must step down.
type verdict struct {
	to      candidate
	reason  string // completes a sentence about the leader
	commits bool   // the leader can still commit the entries in flight
}

// step is called once per health.StallStep. It returns nil if the leader stays.
func (w *progressWatch) step(s leaderSample) *verdict {
	if v := w.checkStalled(s); v != nil || w.onlyHungDisk {
		return v
	}
	return cmp.Or(w.checkCutOff(s), w.checkDeserted(s))
}

// linkPatience is the least time that a fault of the links must last. It is longer between distant sites.
func (w *progressWatch) linkPatience() time.Duration { return 2 * w.heartbeatTimeout }

// checkStalled finds a leader that commits nothing.
func (w *progressWatch) checkStalled(s leaderSample) *verdict {
	pending := s.lastIndex > s.commit || s.appending
	if s.commit != w.commit || !pending {
		w.stalls.End(time.Now())
	}
	w.commit = s.commit
	if !pending {
		return nil
	}
	w.stalls.Extend(health.StallStep)
	for _, c := range s.candidates(w.node) {
		limit := maxStall - 2*min(c.fsync, quorum.MaxFsync) // a slow election must begin earlier to end in time
		ownDisk := s.fsync > minDiskStall+c.fsync*3/2
		var stalled time.Duration
		switch {
		case ownDisk && w.onlyHungDisk:
			stalled = w.stalls.Total(math.MaxInt64) // no earlier stall counts
		case ownDisk:
			stalled = w.stalls.Total(minDiskStall)
		case !w.onlyHungDisk && c.state.Pause == 0:
			stalled, limit = w.stalls.Total(minStall+2*c.fsync), max(limit, w.linkPatience())
		}
		if stalled >= limit {
			return &verdict{to: c, reason: fmt.Sprintf("committed nothing for %v", stalled)}
		}
	}
	return nil
}

// checkCutOff finds a leader whose heartbeats reach a quorum and whose pings do not. Its first large entry would
// stall, and it cannot learn that its clients are stranded.
func (w *progressWatch) checkCutOff(s leaderSample) *verdict {
	working := 0
	for _, f := range s.followers {
		if f.works() {
			working++
		}
	}
	if working >= s.voters()/2 {
		w.cutOff = 0
		return nil
	}
	w.cutOff += health.StallStep
	// All links may have the fault. The others then cannot report their pauses, so this node keeps its own.
	if s.paused || w.cutOff+quorum.LinkTimeout < max(maxStall, w.linkPatience()) {
		return nil
	}
	for _, c := range s.candidates(w.node) {
		if c.state.Pause == 0 {
			return &verdict{to: c, reason: "reached no quorum with full packets"}
		}
	}
	return nil
}

// checkDeserted finds a leader that its clients cannot reach.
func (w *progressWatch) checkDeserted(s leaderSample) *verdict {
	if !slices.ContainsFunc(s.followers, func(f followerSample) bool { return len(f.stranded) > 0 }) {
		return nil
	}
	if time.Since(w.lastStranded) > idlePatience/2 {
		w.firstStranded = time.Now()
	}
	w.lastStranded = time.Now()
	if s.locks == 0 && time.Since(w.firstStranded) < idlePatience {
		return nil
	}
	for _, c := range s.candidates("") {
		current := c.works() && c.epoch == s.epoch
		willing := c.state.Pause == 0 && !c.state.Unready
		if current && willing && w.clients.Lost(s.epoch, c.stranded, c.answered) {
			return &verdict{to: c, reason: "was unreachable for its clients", commits: true}
		}
	}
	return nil
}

func (s leaderSample) voters() int { return len(s.followers) + 1 }

// candidates returns the voters that answer heartbeats and could lead without the given node, best first.
func (s leaderSample) candidates(without string) (found []candidate) {
	reachable := slices.DeleteFunc(slices.Clone(s.followers), func(f followerSample) bool { return !f.reachable })
	areQuorum := len(reachable) > s.voters()/2
	for _, f := range reachable {
		fsync, ok := f.state.QuorumFsync(s.voters(), without)
		if fsync > quorum.MaxFsync { // slow disks are still better than one that hangs
			ok = s.fsync > 3*fsync
		}
		if !f.works() { // the fault keeps its reports away too, so the last one may be outdated
			f.state.Pause = max(f.state.Pause-time.Since(f.answered), 0)
			fsync, ok = min(fsync, quorum.MaxFsync), ok || areQuorum
		}
		if !f.reports { // an older release: if this disk is slow, its disk must at least be faster
			ok = areQuorum && (s.fsync < slowFsync || f.match >= s.lastIndex)
		}
		if ok {
			found = append(found, candidate{f, fsync})
		}
	}
	slices.SortFunc(found, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.match, a.match), cmp.Compare(a.state.Fsync, b.state.Fsync))
	})
	return found
}
