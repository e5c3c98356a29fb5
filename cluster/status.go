package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
)

// Role is what a node does at a moment.
type Role string

const (
	RoleLeader    Role = "leader"    // its Takeover is applied
	RoleElected   Role = "elected"   // raft's leader, its Takeover is not applied yet
	RoleFollower  Role = "follower"  // a voter that follows
	RoleNonvoter  Role = "non-voter" // catching up
	RoleCandidate Role = "candidate"
	RoleForming   Role = "forming" // in no configuration yet
	RoleRemoved   Role = "removed" // was a member, until an operator removed it
	RoleStopped   Role = "stopped" // not started, failed or shut down
)

// Member is one server of the newest configuration.
type Member struct {
	NodeID      string
	Incarnation string // of its data directory, 16 hex digits
	PeerAddr    string // host:port
	Voter       bool
}

// Status describes a node at a moment. Its parts are read one after the other.
type Status struct {
	NodeID, Incarnation    string
	ClusterName, ClusterID string // ClusterID is empty while unknown
	Role                   Role
	Term                   uint64

	LeaderID                             string // node id of raft's leader, empty if unknown
	LeaderClientAddr, LeaderAdminAddr    string // as its Takeover says; empty until that is applied here
	AppliedIndex, CommitIndex, LastIndex uint64
	Epoch                                uint64        // index of the current Takeover
	Clock                                time.Duration // cluster time
	LastContact                          time.Duration // since the leader was heard; 0 on the leader, -1 never
	Members                              []Member
	Waiting                              string // what forming or joining waits for, empty if nothing
}

// Status returns a description of the node. It never waits for raft.
func (n *Node) Status() Status {
	s := Status{
		NodeID: n.cfg.NodeID, Incarnation: fmt.Sprintf("%016x", n.id.Self.Incarnation), ClusterName: n.cfg.ClusterName,
		Role: RoleStopped, Epoch: n.table.Epoch(), Clock: n.table.Clock(), LastContact: -1,
	}
	if cid := n.id.ClusterID(); cid.Known() {
		s.ClusterID = cid.String()
	}
	if w := n.waiting.Load(); w != nil {
		s.Waiting = *w
	}
	r := n.raft.Load()
	if r == nil {
		return s
	}
	s.Role = n.role(r)
	s.Term, s.AppliedIndex, s.CommitIndex, s.LastIndex = r.CurrentTerm(), r.AppliedIndex(), r.CommitIndex(), r.LastIndex()
	if _, id := r.LeaderWithID(); id != "" {
		if name, err := serverid.ParseID(id); err == nil {
			s.LeaderID = name.Node
			t := n.tookOver(r, name.Node)
			s.LeaderClientAddr, s.LeaderAdminAddr = t.ClientAddr, t.AdminAddr
		}
	}
	switch last := n.lastContact(r); {
	case r.State() == raft.Leader:
		s.LastContact = 0
	case !last.IsZero():
		s.LastContact = time.Since(last)
	}
	for _, srv := range r.GetConfiguration().Configuration().Servers {
		m := Member{Voter: srv.Suffrage == raft.Voter}
		if name, hostport, err := serverid.ParseAddress(srv.Address); err == nil {
			m.NodeID, m.Incarnation, m.PeerAddr = name.Node, fmt.Sprintf("%016x", name.Incarnation), hostport
		}
		s.Members = append(s.Members, m)
	}
	return s
}

func (n *Node) role(r *raft.Raft) Role {
	if n.hasFailed() {
		return RoleStopped
	}
	switch r.State() {
	case raft.Leader:
		if n.leading.Load() {
			return RoleLeader
		}
		return RoleElected
	case raft.Candidate:
		if n.removed.Load() {
			return RoleRemoved
		}
		return RoleCandidate
	case raft.Shutdown:
		return RoleStopped
	}
	switch own, ok := n.ownServer(); {
	case n.removed.Load():
		return RoleRemoved
	case !ok:
		return RoleForming
	case own.Suffrage != raft.Voter:
		return RoleNonvoter
	}
	return RoleFollower
}

// LeaderClientAddr returns the client address of the current leader, "" if it is
// not known: no leader, or one whose Takeover has not been applied here yet. It is
// cheap enough to be asked for every redirect.
func (n *Node) LeaderClientAddr() string {
	r := n.raft.Load()
	if r == nil {
		return ""
	}
	_, id := r.LeaderWithID()
	name, err := serverid.ParseID(id)
	if err != nil { // also: no leader is known
		return ""
	}
	if name == n.id.Self && !n.leading.Load() {
		return ""
	}
	return n.tookOver(r, name.Node).ClientAddr
}

// tookOver is what the leader of this name said when it took over; nothing until that has been
// applied here. A node that was just started goes through all earlier leaders, and where
// they were then.
func (n *Node) tookOver(r *raft.Raft, leader string) fsm.Takeover {
	t := n.table.Leader()
	if t.NodeID != leader || n.replica.term.Load() < r.CurrentTerm() {
		return fsm.Takeover{}
	}
	return t
}

// readyWithin is how many election timeouts ago a follower may have heard its leader.
const readyWithin = 3

// Ready returns nil while the node leads, or follows a leader that it heard
// lately; else an error that says why not.
func (n *Node) Ready() error {
	if err := n.failure(); err != nil {
		return err
	}
	r := n.raft.Load()
	if r == nil {
		return errors.New("not started")
	}
	switch role := n.role(r); role {
	case RoleLeader:
		return nil
	case RoleFollower:
	case RoleElected:
		return errors.New("elected, its takeover is not committed yet")
	case RoleCandidate:
		return errors.New("no leader: asking for votes")
	case RoleNonvoter:
		return errors.New("a non-voter that is catching up")
	case RoleForming, RoleRemoved:
		if w := n.waiting.Load(); w != nil {
			return fmt.Errorf("no member of a cluster yet: waiting for %s", *w)
		}
		return errors.New("no member of a cluster yet")
	default:
		return errors.New("stopped")
	}
	_, id := r.LeaderWithID()
	last := n.lastContact(r)
	if id == "" || last.IsZero() {
		return errors.New("no leader is known")
	}
	if ago := time.Since(last); ago > readyWithin*n.cfg.ElectionTimeout {
		return fmt.Errorf("the leader %s was last heard %v ago", id, ago.Round(time.Millisecond))
	}
	// Heartbeats are short, and pass where the log does not. A leader sends that several times a second, if there is nothing
	// new in it, too.
	if err := n.replayed(r); err != nil {
		return err
	}
	if last := n.transport.LastAppend(); !last.IsZero() && time.Since(last) > max(unfed, 5*n.cfg.PeerTimeout) {
		return fmt.Errorf("the leader %s is heard, and its log does not get here: is the link too slow?", id)
	}
	return nil
}

// unfed is for how long a follower may get no log message, at the least.
const unfed = 10 * time.Second

// replayed returns nil once a node that was started has applied the log it had, and what came
// meanwhile. Until then it could lead only after a pause, nothing can be committed without
// the others, and none of them should be stopped for an upgrade. A node without a log of its own
// was given its vote when it had caught up.
func (n *Node) replayed(r *raft.Raft) error {
	if !n.hadState || n.upToDate.Load() {
		return nil
	}
	committed, now := n.transport.LeaderCommit(), int64(time.Since(n.started))
	applied, last := r.AppliedIndex(), max(r.LastIndex(), committed)
	if committed == 0 || applied+InFlight < last {
		n.evenSince.Store(0)
		return fmt.Errorf("catching up: %d of %d log entries are applied", applied, last)
	}
	// What the leader said may be old: while raft applied the log it took no messages. The leader
	// speaks up again within two CommitTimeouts.
	n.evenSince.CompareAndSwap(0, now)
	if now-n.evenSince.Load() < int64(3*n.cfg.CommitTimeout) {
		return errors.New("catching up: the leader may have more")
	}
	n.upToDate.Store(true)
	return nil
}
