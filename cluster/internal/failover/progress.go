package failover

import (
	"cmp"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// MaxStall is how long a leader may commit nothing, if a successor can be elected at once.
const MaxStall = 3 * time.Second

const (
	// A wait adds to later stalls if it lasts minStall, which packet loss and load rarely cause. minDiskStall applies
	// if the leader's own disk is the cause, and is about where the measurements of package health stop working.
	minStall     = 1500 * time.Millisecond
	minDiskStall = 300 * time.Millisecond

	// gracePeriod is how long clients must be stranded if no lock is at risk. By then one that was merely given a wrong
	// address has reported that, which a handover would hide.
	gracePeriod = 4600 * time.Millisecond
)

// A ProgressWatch finds a leader that Raft is content with, although it serves no client. The cause does not matter,
// but another voter must be able to do better. It lasts for one term and does no I/O.
type ProgressWatch struct {
	cfg     Config
	clients *audience.Tracker

	commit uint64 // at the last step
	stalls health.Stalls

	cutOff time.Duration // for how long the working links have made no quorum

	firstStranded, lastStranded time.Time // the latest period in which followers reported stranded clients
}

// A ProgressVerdict is the decision that a leader must step down. [Handovers.ForProgress] carries it out.
type ProgressVerdict struct {
	to     candidate
	reason string // completes a sentence about the leader
	stuck  bool   // the leader cannot commit the entries in flight
}

// NewProgressWatch returns the watch for a node that has just been elected.
func NewProgressWatch(cfg Config, clients *audience.Tracker) *ProgressWatch {
	return &ProgressWatch{cfg: cfg, clients: clients}
}

// Step must be called once per [health.StallStep]. It returns nil if the leader stays.
func (w *ProgressWatch) Step(s Sample) *ProgressVerdict {
	stalled := w.checkStalled(s)
	if stalled != nil || !w.cfg.LeaderHandover {
		return stalled
	}
	return cmp.Or(w.checkCutOff(s), w.checkStranded(s))
}

// minLinkFault is the least time that a fault of the links must last. It is longer between distant sites.
func (w *ProgressWatch) minLinkFault() time.Duration { return 2 * w.cfg.HeartbeatTimeout }

// checkStalled is the stalled rule. It finds a leader that commits nothing.
func (w *ProgressWatch) checkStalled(s Sample) *ProgressVerdict {
	pending := s.LastIndex > s.Commit || s.Appending
	if s.Commit != w.commit || !pending {
		w.stalls.End(time.Now())
	}
	w.commit = s.Commit
	if !pending {
		return nil
	}
	w.stalls.Extend(health.StallStep)
	for _, c := range s.candidates(w.cfg.Self.Node) {
		stalled, tooLong := w.judgeStall(s, c)
		if tooLong {
			return &ProgressVerdict{to: c, reason: fmt.Sprintf("committed nothing for %v", stalled), stuck: true}
		}
	}
	return nil
}

// judgeStall returns how much of the recent stalls a candidate might have avoided, and whether it should take over.
func (w *ProgressWatch) judgeStall(s Sample, c candidate) (stalled time.Duration, tooLong bool) {
	limit := MaxStall - 2*min(c.quorumFsync, quorum.MaxFsync) // a slow election must begin earlier to end in time
	ownDisk := s.Fsync > minDiskStall+c.quorumFsync*3/2
	switch {
	case ownDisk && !w.cfg.LeaderHandover:
		// Even with handovers turned off, a disk that hangs ends the term. One that is merely slow does not.
		stalled = w.stalls.Current()
	case ownDisk:
		// This fault cannot follow the leadership, so the candidate's pause does not matter.
		stalled = w.stalls.Total(minDiskStall)
	case !w.cfg.LeaderHandover || c.paused():
		return 0, false
	default:
		stalled = w.stalls.Total(minStall + 2*c.quorumFsync) // the candidate would wait for those fsyncs too
		limit = max(limit, w.minLinkFault())
	}
	return stalled, stalled >= limit
}

// checkCutOff is the cut off rule. It finds a leader whose heartbeats reach a quorum and whose pings do not. Its first
// large entry would stall, and it cannot learn that its clients are stranded.
func (w *ProgressWatch) checkCutOff(s Sample) *ProgressVerdict {
	reached := 1 + s.count(func(f Follower) bool { return f.Works() }) // the leader counts too
	if reached > s.voters()/2 {
		w.cutOff = 0
		return nil
	}
	w.cutOff += health.StallStep
	silence := quorum.LinkTimeout + w.cutOff // the links had been silent for a while before they counted as broken
	if silence < max(MaxStall, w.minLinkFault()) {
		return nil
	}
	// All links may have the fault. The others then cannot report their pauses, so this node keeps its own.
	if s.Paused {
		return nil
	}
	for _, c := range s.candidates(w.cfg.Self.Node) {
		if !c.paused() {
			return &ProgressVerdict{to: c, reason: "reached no quorum with full packets", stuck: true}
		}
	}
	return nil
}

// checkStranded is the stranded rule. It finds a leader that its clients cannot reach.
func (w *ProgressWatch) checkStranded(s Sample) *ProgressVerdict {
	reports := s.count(func(f Follower) bool { return len(f.Stranded) > 0 })
	if reports == 0 {
		return nil
	}
	if time.Since(w.lastStranded) > gracePeriod/2 { // a shorter gap may be a client's pause between attempts
		w.firstStranded = time.Now()
	}
	w.lastStranded = time.Now()
	if s.Locks == 0 && time.Since(w.firstStranded) < gracePeriod {
		return nil
	}
	// This node's disk and peer links work, so it may be part of its successor's quorum.
	for _, c := range s.candidates("") {
		current := c.Works() && c.Epoch == s.Epoch
		willing := !c.paused() && !c.State.Unready
		if current && willing && w.clients.Lost(s.Epoch, c.Stranded, c.Answered) {
			return &ProgressVerdict{to: c, reason: "was unreachable for its clients"}
		}
	}
	return nil
}
