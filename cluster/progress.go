package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/health"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/internal/sleep"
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

// progressWatch replaces a leader that Raft is content with, although it serves no client: one that commits nothing, or
// that the clients cannot reach. The cause does not matter, but another voter must be able to do better.
type progressWatch struct {
	n      *Node
	term   uint64
	commit uint64 // at the last step
	stalls health.Stalls
	cutOff time.Duration // for which its links have not made a quorum

	firstStranded, lastStranded time.Time // the latest period in which followers reported stranded clients
}

// candidate is a voter that could lead.
type candidate struct {
	link
	match uint64
	fsync time.Duration // the slowest in its quorum
}

// run lasts from the election until the end of Raft's term, because the Takeover can stall too.
func (w *progressWatch) run() {
	n := w.n
	for sleep.For(n.ctx, health.StallStep) && !n.deposed(w.term) && !n.hasFailed() {
		w.step()
		if !w.replaceIfStalled() && !w.replaceIfCutOff() {
			w.replaceIfDeserted()
		}
	}
}

func (w *progressWatch) step() {
	r := w.n.raft.Load()
	commit := r.CommitIndex()
	fsync, idle := w.n.store.LatestFsync()
	pending := r.LastIndex() > commit || idle == 0 && fsync > 0 && w.n.transfers.appends.inFlight.Load() > 0 // bbolt syncs before the index rises
	if commit != w.commit || !pending {
		w.stalls.End(time.Now())
	}
	if w.commit = commit; pending {
		w.stalls.Extend(health.StallStep)
	}
}

// replaceIfStalled reports whether it has tried to.
func (w *progressWatch) replaceIfStalled() bool {
	n := w.n
	if w.stalls.Total(minDiskStall) < maxStall/2 {
		return false
	}
	own, _ := n.store.LatestFsync()
	for _, c := range w.candidates(n.cfg.NodeID) {
		shortest, ownDisk := minStall+2*c.fsync, own > minDiskStall+c.fsync*3/2
		if ownDisk {
			shortest = minDiskStall
		}
		// A slow election must begin earlier to end in time.
		limit := max(maxStall-2*c.fsync, 3*n.cfg.HeartbeatTimeout)
		if total := w.stalls.Total(shortest); total >= limit && (ownDisk || c.state.Pause == 0) {
			w.handOver(c, fmt.Sprintf("committed nothing for %v", total), func() error { return w.force(c) })
			return true
		}
	}
	return false
}

// replaceIfCutOff handles a leader whose heartbeats reach a quorum and whose pings do not. Its first large entry would
// stall, and it cannot learn that its clients are stranded. It reports whether it has tried to hand over.
func (w *progressWatch) replaceIfCutOff() bool {
	n, links := w.n, w.n.mesh.snapshot()
	voters, working := len(links)+1, slices.DeleteFunc(links, func(l link) bool { return !l.works() })
	if w.cutOff += health.StallStep; len(working) >= voters/2 {
		w.cutOff = 0
	}
	if w.cutOff+quorum.LinkTimeout < max(maxStall, 12*n.cfg.HeartbeatTimeout) {
		return false
	}
	// All links may have the fault. The others then cannot report their pauses, so this node keeps its own.
	if n.handovers.pause() > 0 && n.handovers.failed.Load().term != w.term {
		return false
	}
	for _, c := range w.candidates(n.cfg.NodeID) {
		if c.state.Pause == 0 {
			w.handOver(c, "reached no quorum with full packets", func() error { return w.force(c) })
			return true
		}
	}
	return false
}

// force starts the target's election without waiting for its log, which may never get this node's last entries. With
// them, this node would win the next election if the target lost.
func (w *progressWatch) force(to candidate) error {
	n := w.n
	n.transfers.appends.paused.Store(true)
	defer n.transfers.appends.paused.Store(false)
	n.transport.Abstain(2 * n.cfg.PeerTimeout)
	return n.transfers.startElection(n.ctx, to.Server, w.term)
}

func (w *progressWatch) replaceIfDeserted() {
	n, epoch := w.n, w.n.table.Epoch()
	if !slices.ContainsFunc(n.mesh.snapshot(), func(l link) bool { return len(l.stranded) > 0 }) {
		return
	}
	if time.Since(w.lastStranded) > idlePatience/2 {
		w.firstStranded = time.Now()
	}
	if w.lastStranded = time.Now(); n.table.Len() == 0 && time.Since(w.firstStranded) < idlePatience {
		return
	}
	for _, c := range w.candidates("") {
		if c.works() && c.epoch == epoch && c.state.Pause == 0 && !c.state.Unready && n.clients.Lost(epoch, c.stranded, c.answered) {
			w.handOver(c, "was unreachable for its clients", func() error { return n.transfers.attempt(n.ctx, c.Server, w.term) })
			return
		}
	}
}

// candidates returns the voters that answer heartbeats and could lead without the given node, best first.
func (w *progressWatch) candidates(without string) (found []candidate) {
	n, voters := w.n, w.n.voters()
	links := slices.DeleteFunc(n.mesh.snapshot(), func(l link) bool { return n.transport.Unreachable(l.ID) })
	for _, l := range links {
		c, ok := candidate{link: l, match: n.transport.MatchIndex(l.ID, w.term)}, false
		c.fsync, ok = l.state.QuorumFsync(voters, without)
		if !l.works() { // the fault keeps its reports away too, so the last one may be outdated
			c.state.Pause = max(c.state.Pause-time.Since(l.answered), 0)
			c.fsync, ok = min(c.fsync, quorum.MaxFsync), ok || len(links) > voters/2
		}
		if !l.reports { // an older release: if this disk is slow, its disk must at least be faster
			own, _ := n.store.LatestFsync()
			ok = len(links) > voters/2 && (own < slowFsync || c.match >= n.raft.Load().LastIndex())
		}
		if ok {
			found = append(found, c)
		}
	}
	slices.SortFunc(found, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.match, a.match), cmp.Compare(a.state.Fsync, b.state.Fsync))
	})
	return found
}

// handOver runs a transfer, unless another is in progress. reason completes a sentence about this node.
func (w *progressWatch) handOver(to candidate, reason string, transfer func() error) {
	n := w.n
	text := fmt.Sprintf("%s %s in term %d and handed over to %s", n.cfg.NodeID, reason, w.term, to.node)
	n.handovers.handOver(to.Server, w.term, text, func() error {
		n.handovers.noteFailure(w.term)
		n.log.Warn("this leader makes no progress, handing over", "to", to.node, "reason", "it "+reason)
		return transfer()
	})
	sleep.For(n.ctx, quorum.Interval) // another attempt needs new reports
}
