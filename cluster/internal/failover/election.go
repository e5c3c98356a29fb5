package failover

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// An ElectionTimer decides when a follower gives up on a silent leader, and a candidate on its election. It owns Raft's
// reloadable timeouts.
type ElectionTimer struct {
	env      *Env
	reloadMu sync.Mutex // see reloadConfig
}

// NewElectionTimer returns the timer of a node, which must call [ElectionTimer.Run] once Raft has started.
func NewElectionTimer(env *Env) *ElectionTimer { return &ElectionTimer{env: env} }

// Run watches for the leader's silence until ctx ends.
func (e *ElectionTimer) Run(ctx context.Context) {
	if e.env.Raft.Voters() == 1 {
		e.CheckHeartbeatNow() // a single node has no leader to wait for
	}
	timer := time.NewTimer(e.maxSilence())
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		e.env.Transport.EndCandidacy() // Raft does not tell the transport when an election is over
		next := e.checkSilence()
		timer.Reset(next)
	}
}

// checkSilence is the silence rule. It makes a follower check its heartbeat timeout as soon as that has expired. Raft
// alone checks at random intervals of one to two timeouts, so it may notice a dead leader only after three.
// checkSilence returns the time until it is due again.
func (e *ElectionTimer) checkSilence() time.Duration {
	r := e.env.Raft.Instance()
	if r.State() != raft.Follower {
		return e.maxSilence()
	}
	leftForLeader := e.maxSilence() - time.Since(r.LastContact())
	// A candidate that has this node's pre-vote gets time to save its own vote, which avoids a split vote.
	leftForCandidate := e.env.HeartbeatTimeout/2 - time.Since(e.env.Transport.LastPreVote())
	left := max(leftForLeader, leftForCandidate)
	if left > 0 {
		return left
	}
	e.CheckHeartbeatNow()
	return e.maxSilence()
}

// maxSilence is the heartbeat timeout, staggered so that the followers do not all campaign at once.
func (e *ElectionTimer) maxSilence() time.Duration {
	return e.env.HeartbeatTimeout + time.Duration(e.env.Place)*e.env.HeartbeatTimeout/8
}

// SuspectedLeader is the suspect rule. It returns this node's leader if that has been silent for a heartbeat timeout,
// and otherwise "". The transport then lets the node vote as if it had no leader.
//
// Raft denies all votes until this node campaigns itself, so a candidate would have to wait for a second election. If
// its log is ahead of all others, no other node can win meanwhile, and no lock is granted for a second.
func (e *ElectionTimer) SuspectedLeader() raft.ServerAddress {
	r := e.env.Raft.Instance()
	if r == nil || !e.suspects(r) {
		return ""
	}
	leader, _ := r.LeaderWithID()
	return leader
}

func (e *ElectionTimer) suspects(r Instance) bool {
	switch r.State() {
	case raft.Candidate:
		// A candidate has no leader, but Raft may still name one, and would then deny every vote indefinitely.
		return true
	case raft.Follower:
		// While Raft waits for the disk, only the transport sees the heartbeats.
		silence := min(time.Since(r.LastContact()), time.Since(e.env.Transport.LastHeartbeat()))
		// The leader's last heartbeat may have reached the candidate a little earlier than this node.
		return silence >= e.env.HeartbeatTimeout*15/16
	default:
		return false
	}
}

// Suspend carries out the suspend rule. It sets an election timeout that outlasts the requests for votes, or restores
// the configured one.
func (e *ElectionTimer) Suspend(suspend bool) {
	if e.env.Raft.Instance() == nil { // Raft may send RPCs before its constructor has returned
		return
	}
	timeout := e.env.ElectionTimeout
	if suspend {
		timeout = 3 * e.env.PeerTimeout
	}
	e.reloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout })
	e.CheckHeartbeatNow() // this also notifies a candidate, which restarts its timer with the new value
}

// CheckHeartbeatNow makes Raft check its heartbeat timeout at once. Raft does that whenever the timeout is reduced, so
// it is raised by a nanosecond and restored. The check itself runs in Raft's main loop.
func (e *ElectionTimer) CheckHeartbeatNow() {
	add := func(d time.Duration) func(*raft.ReloadableConfig) {
		return func(c *raft.ReloadableConfig) {
			c.HeartbeatTimeout += d
			c.ElectionTimeout += d // Raft rejects one that is shorter than the heartbeat timeout
		}
	}
	e.reloadConfig(add(time.Nanosecond), add(-time.Nanosecond))
}

// reloadConfig applies changes to Raft's reloadable configuration one after the other. Raft can only replace the whole
// configuration, so concurrent callers are serialized here.
func (e *ElectionTimer) reloadConfig(changes ...func(*raft.ReloadableConfig)) {
	e.reloadMu.Lock()
	defer e.reloadMu.Unlock()
	r := e.env.Raft.Instance()
	for _, change := range changes {
		c := r.ReloadableConfig()
		change(&c)
		if c == r.ReloadableConfig() {
			continue
		}
		err := r.ReloadConfig(c)
		if err != nil {
			e.env.Log.Warn("failed to reload the raft configuration", "error", err)
			return
		}
	}
}
