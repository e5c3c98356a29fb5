package cluster

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// electionTimer decides when a follower gives up on a silent leader. It owns raft's reloadable timeouts.
type electionTimer struct {
	*replica
	cfg      *Config
	log      *slog.Logger
	reloadMu sync.Mutex // see reloadConfig
}

// run makes a follower check its heartbeat timeout as soon as it expires. Raft alone checks at
// random intervals of one to two timeouts, so it may detect a dead leader only three timeouts after the
// last contact.
//
// The checks are staggered so that the followers do not all campaign at once. A follower that has granted
// a pre-vote also gives that candidate time to persist its vote, which avoids a split vote. A single-node
// cluster has no leader to wait for and checks at startup.
func (e *electionTimer) run(ctx context.Context) {
	if e.voters() == 1 {
		e.checkHeartbeatNow()
	}
	limit := e.staggeredTimeout()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		r := e.raft.Load()
		e.transport.EndCandidacy()
		left := max(limit-time.Since(r.LastContact()), e.cfg.HeartbeatTimeout/2-time.Since(e.transport.LastPreVote()))
		if r.State() != raft.Follower {
			left = limit
		} else if left <= 0 {
			left = limit
			e.checkHeartbeatNow()
		}
		timer.Reset(left)
	}
}

// staggeredTimeout is the heartbeat timeout plus an eighth of it for each node that precedes this one in
// the shared peer list.
func (e *electionTimer) staggeredTimeout() time.Duration {
	place := 0
	for i, p := range e.cfg.Peers {
		if p.ID == e.cfg.NodeID {
			place = i
		}
	}
	return e.cfg.HeartbeatTimeout + time.Duration(place)*e.cfg.HeartbeatTimeout/8
}

// suspectedLeader returns the leader that this node follows if it has not been heard for the given
// duration, and otherwise "". Raft denies all votes until this node campaigns itself, so a candidate would
// have to wait for a second election. If its log is ahead of all others, no other node can win meanwhile,
// and no lock is granted for a second. The transport therefore lets a node that suspects its leader vote
// as if it had none.
func (e *electionTimer) suspectedLeader(silence time.Duration) raft.ServerAddress {
	r := e.raft.Load()
	if r == nil {
		return ""
	}
	// A candidate has no leader, but raft may still name one, and would then deny every vote indefinitely.
	if state := r.State(); state != raft.Candidate && (state != raft.Follower || time.Since(e.lastContact(r)) < silence) {
		return ""
	}
	leader, _ := r.LeaderWithID()
	return leader
}

// suspend sets an election timeout that outlasts the requests for votes, or restores the configured one. A candidate
// restarts its timer when it is notified of a new value.
func (e *electionTimer) suspend(suspend bool) {
	timeout := e.cfg.ElectionTimeout
	if suspend {
		timeout = 3 * e.cfg.PeerTimeout
	}
	if e.raft.Load() != nil {
		e.reloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout })
		e.checkHeartbeatNow()
	}
}

// checkHeartbeatNow makes raft check its heartbeat timeout at once. Raft does that whenever the timeout is
// reduced, so it is raised by a nanosecond and restored. The check itself runs in raft's main loop.
func (e *electionTimer) checkHeartbeatNow() {
	e.reloadConfig(
		func(c *raft.ReloadableConfig) { c.HeartbeatTimeout++; c.ElectionTimeout++ },
		func(c *raft.ReloadableConfig) { c.HeartbeatTimeout--; c.ElectionTimeout-- },
	)
}

// reloadConfig applies changes to raft's reloadable configuration one after the other. Raft can only
// replace the whole configuration, so concurrent callers are serialized here.
func (e *electionTimer) reloadConfig(changes ...func(*raft.ReloadableConfig)) {
	e.reloadMu.Lock()
	defer e.reloadMu.Unlock()
	r := e.raft.Load()
	for _, change := range changes {
		c := r.ReloadableConfig()
		change(&c)
		if c == r.ReloadableConfig() {
			continue
		}
		if err := r.ReloadConfig(c); err != nil {
			e.log.Warn("failed to reload the raft configuration", "error", err)
			return
		}
	}
}
