package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft looks whether its leader is still heard at random moments, one to two
// heartbeat timeouts apart, so that a follower may notice a dead leader only three
// timeouts after its last word. noticeSilence has every follower look when the timeout is over. They
// do so a little apart from each other, so that they do not all campaign at once; and who has
// let another go ahead gives it time to write its vote down, or both would get one vote each.
// A node that is all of its cluster has nobody to hear, and looks when it starts.
func (n *Node) noticeSilence() {
	if n.voters() == 1 {
		n.lookNow()
	}
	limit, votes := n.silenceLimit(), slowVotes{}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-n.ctx.Done():
			return
		}
		r := n.raft.Load()
		n.giveVotesTime(r, &votes)
		left := max(limit-time.Since(r.LastContact()), n.cfg.HeartbeatTimeout/2-time.Since(n.transport.LastPreVote()))
		if r.State() != raft.Follower {
			left = limit
		} else if left <= 0 {
			left = limit
			n.lookNow()
		}
		timer.Reset(left)
	}
}

// slowVotes remembers the term in which there was a leader last.
type slowVotes struct {
	raft *raft.Raft
	term uint64
}

// giveVotesTime doubles the election timeout with each term that ends without a leader, up to the
// time that a message to a peer has. A term begins only where a majority has answered, and then
// mostly it is votes that are late: they have to be on disk, and on a slow one that takes longer
// than the timeout, time and again.
func (n *Node) giveVotesTime(r *raft.Raft, votes *slowVotes) {
	now := slowVotes{r, r.CurrentTerm()}
	if leader, _ := r.LeaderWithID(); leader != "" && r.State() != raft.Candidate || votes.raft != r {
		*votes = now
	}
	lost := max(now.term-votes.term, 1) - 1 // the latest goes on
	timeout := min(n.cfg.ElectionTimeout<<min(lost, 10), n.cfg.PeerTimeout)
	n.reloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout })
}

// silenceLimit is the heartbeat timeout and a part of it for each node before this
// one in the list that all nodes share.
func (n *Node) silenceLimit() time.Duration {
	place := 0
	for i, p := range n.cfg.Peers {
		if p.ID == n.cfg.NodeID {
			place = i
		}
	}
	return n.cfg.HeartbeatTimeout + time.Duration(place)*n.cfg.HeartbeatTimeout/8
}

// missing returns the leader that this node follows and has not heard for so long; empty if there
// is none. Raft denies every candidate its vote until this node campaigns itself; the
// candidate then waits for a second election. Where its log was ahead of all others, nobody else
// could win meanwhile, and no lock was granted for a second. So whoever misses its leader votes as
// if it had none (see deliver). It asks for a little less than the heartbeat timeout, because
// the leader's last word did not reach all at the same moment.
func (n *Node) missing(silence time.Duration) raft.ServerAddress {
	r := n.raft.Load()
	if r == nil {
		return ""
	}
	// A candidate follows nobody, but raft may still name one: that would deny all others its vote for good.
	if state := r.State(); state != raft.Candidate && (state != raft.Follower || time.Since(n.lastContact(r)) < silence) {
		return ""
	}
	leader, _ := r.LeaderWithID()
	return leader
}

// lookNow makes raft check its heartbeat timeout at once. Raft does that whenever the timeout is
// reduced, so it is raised by a nanosecond and restored. The check itself runs in raft's main loop.
func (n *Node) lookNow() {
	n.reloadConfig(
		func(c *raft.ReloadableConfig) { c.HeartbeatTimeout++; c.ElectionTimeout++ },
		func(c *raft.ReloadableConfig) { c.HeartbeatTimeout--; c.ElectionTimeout-- },
	)
}

// reloadConfig applies changes to raft's reloadable configuration one after the other. Raft can only
// replace the whole configuration, so concurrent callers are serialized here.
func (n *Node) reloadConfig(changes ...func(*raft.ReloadableConfig)) {
	n.reloadMu.Lock()
	defer n.reloadMu.Unlock()
	r := n.raft.Load()
	for _, change := range changes {
		c := r.ReloadableConfig()
		if change(&c); c == r.ReloadableConfig() {
			continue
		}
		if err := r.ReloadConfig(c); err != nil {
			n.log.Warn("failed to reload the raft configuration", "error", err)
			return
		}
	}
}
