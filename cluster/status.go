package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/latency"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// Role is a node's current role in the cluster.
type Role string

const (
	RoleLeader    Role = "leader"    // its Takeover is applied
	RoleElected   Role = "elected"   // raft's leader, its Takeover is not applied yet
	RoleFollower  Role = "follower"  // a voter that is not the leader
	RoleNonvoter  Role = "non-voter" // catching up
	RoleCandidate Role = "candidate"
	RoleForming   Role = "forming" // in no configuration yet
	RoleRemoved   Role = "removed" // was a member, until an operator removed it
	RoleStopped   Role = "stopped" // not started, failed or shut down
	// RoleSuperseded is a node that serves no clients, because its peers belong to another cluster with a leader.
	RoleSuperseded Role = "superseded"
)

// Member is one server of the newest configuration.
type Member struct {
	NodeID      string
	Incarnation string // of its data directory, 16 hex digits
	PeerAddr    string // host:port
	Voter       bool
}

// Status is a point-in-time description of a node. Its fields are not read atomically.
type Status struct {
	NodeID, Incarnation    string
	ClusterName, ClusterID string // ClusterID is empty while unknown
	HTTPAddr               string // advertised address of the HTTP API; empty if it is off
	Role                   Role
	Term                   uint64

	LeaderID                             string // node id of the leader, empty if unknown
	LeaderClientAddr, LeaderAdminAddr    string // from the leader's Takeover, or before that from its answer to a ping
	LeaderHTTPAddr                       string // from a probe; empty if the leader does not serve the HTTP API
	AppliedIndex, CommitIndex, LastIndex uint64
	Epoch                                uint64        // index of the current Takeover
	Clock                                time.Duration // cluster time
	LongestLease                         time.Duration // longest lease or delayed release granted so far; 255 s at least
	LastContact                          time.Duration // since the leader was heard; 0 on the leader, -1 never
	Members                              []Member
	Waiting                              string // what bootstrap or join is waiting for; empty if nothing

	// Replaying is set until the node has caught up with a leader for the first time since it started. Its lock table
	// is incomplete meanwhile, and LongestLease is the longest that any cluster allows.
	Replaying bool

	Handovers    uint64 // how often this process has given up leadership because it was slow
	LastHandover string // describes the last such handover by any node; empty if none is known

	// The last outage that a job with the default lease may not have survived. Both are zero if none is known.
	LastOutage    time.Duration
	LastOutageEnd time.Time // by the leader's wall clock

	Origin origin.Origin // what the cluster descends from

	Problems []problem.Problem // what needs an operator although the node keeps running
}

// neverContacted is Status.LastContact on a node that has not heard from a leader.
const neverContacted = -1

// Status returns a description of the node. It never waits for raft.
func (n *Node) Status() Status {
	// Check the replay before reading the table. In the other order the replay could end in between, and the values
	// of an incomplete table would be reported as complete.
	replaying := !n.replay.Check()
	outage := n.replica.LastOutage()
	s := Status{
		NodeID: n.cfg.NodeID, Incarnation: fmt.Sprintf("%016x", n.id.Self.Incarnation), ClusterName: n.cfg.ClusterName,
		Role: RoleStopped, Epoch: n.table.Epoch(), Clock: n.table.Clock(), LongestLease: n.table.LongestLease(),
		LastContact: neverContacted, HTTPAddr: n.cfg.AdvertiseHTTPAddr,
		Handovers: n.handovers.Count(), LastHandover: n.handovers.Latest(), Origin: n.origin.Get(),
		LastOutage: outage.Length, LastOutageEnd: outage.End,
	}
	if replaying {
		s.Replaying = true
		s.LongestLease = fsm.MaxExtendedLease
	}
	if clusterID := n.id.ClusterID(); clusterID.Known() {
		s.ClusterID = clusterID.String()
	}

	if w := n.joiner.waiting.Load(); w != nil {
		s.Waiting = *w
	}
	if missing := n.replica.Files().Problem(); missing != nil {
		s.Problems = append(s.Problems, *missing)
	}
	s.Problems = append(s.Problems, n.others.problems()...)
	s.Problems = append(s.Problems, peers.DialProblems(n.cfg.NodeID, n.monitor.dialWatches())...)

	r := n.replica.Raft()
	if r == nil {
		return s
	}
	s.Role = n.role()
	s.Term = r.CurrentTerm()
	s.AppliedIndex = r.AppliedIndex()
	s.CommitIndex = r.CommitIndex()
	s.LastIndex = r.LastIndex()

	if _, id := n.replica.Leader(); id != "" && s.Role != RoleSuperseded {
		if name, err := serverid.ParseID(id); err == nil {
			s.LeaderID = name.Node
			takeover := n.currentTakeover(r, name.Node)
			s.LeaderClientAddr = takeover.ClientAddr
			s.LeaderAdminAddr = takeover.AdminAddr
			s.LeaderHTTPAddr = n.httpAddrs.Of(id)
		}
	}

	// A leader's own claim is newer than what raft knows while this node's disk is slow or hangs.
	if node, claim := n.monitor.unappliedLeader(); claim != nil {
		s.Term = claim.Term
		s.LeaderID = node
		s.LeaderClientAddr = claim.ClientAddr
		s.LeaderAdminAddr = claim.AdminAddr
		s.LeaderHTTPAddr = claim.HTTPAddr
	}

	switch last := n.replica.LastContact(r); {
	case n.replica.State() == raft.Leader:
		s.LastContact = 0
	case !last.IsZero():
		s.LastContact = time.Since(last)
	}

	for _, srv := range n.replica.Servers() {
		m := Member{Voter: srv.Suffrage == raft.Voter}
		if name, hostport, err := serverid.ParseAddress(srv.Address); err == nil {
			m.NodeID = name.Node
			m.Incarnation = fmt.Sprintf("%016x", name.Incarnation)
			m.PeerAddr = hostport
		}
		s.Members = append(s.Members, m)
	}
	return s
}

// Leading reports whether the node's role is RoleLeader. It is much cheaper than Status.
func (n *Node) Leading() bool {
	return n.leading.Load() && n.role() == RoleLeader
}

func (n *Node) role() Role {
	if n.replica.HasFailed() {
		return RoleStopped
	}
	if n.others.isSuperseded() {
		return RoleSuperseded
	}

	switch n.replica.State() {
	case raft.Leader:
		if n.leading.Load() {
			return RoleLeader
		}
		return RoleElected
	case raft.Candidate:
		if n.joiner.removed.Load() {
			return RoleRemoved
		}
		return RoleCandidate
	case raft.Shutdown:
		return RoleStopped
	}

	// To raft, a non-voter and a node outside the configuration are followers too.
	own, isMember := n.replica.OwnServer()
	switch {
	case n.joiner.removed.Load():
		return RoleRemoved
	case !isMember:
		return RoleForming
	case own.Suffrage != raft.Voter:
		return RoleNonvoter
	}
	return RoleFollower
}

// LeaderClientAddr returns the client address of the current leader, "" if it is
// not known: no leader, a silent one, or one that does not serve yet. It is
// cheap enough to be called for every redirect.
func (n *Node) LeaderClientAddr() string {
	r := n.replica.Raft()
	if r == nil {
		return ""
	}
	if _, claim := n.monitor.unappliedLeader(); claim != nil {
		return claim.ClientAddr
	}

	_, id := n.replica.Leader()
	name, err := serverid.ParseID(id)
	if err != nil { // also: no leader is known
		return ""
	}

	isSelf := name == n.id.Self
	if isSelf && !n.leading.Load() {
		return ""
	}
	if !isSelf && time.Since(n.replica.LastContact(r)) > max(redirectWithin, 3*n.cfg.CommitTimeout) {
		return ""
	}
	return n.currentTakeover(r, name.Node).ClientAddr
}

// VoterClientAddrs returns the client addresses that the other voters have reported and then this node's own, as
// wire.MembersOwner describes them. It is empty if no other is known, and cheap enough to be called for every batch.
func (n *Node) VoterClientAddrs() string {
	if list := n.monitor.clientAddrs.Load(); list != nil {
		return *list
	}
	return ""
}

// redirectWithin is how recently a follower must have heard from the leader to name it in a redirect. With a
// long heartbeat timeout it would otherwise name a dead leader for so long that clients take it for a live one
// that they cannot reach. An idle leader sends AppendEntries within two CommitTimeouts.
const redirectWithin = 2 * time.Second

// currentTakeover returns the named leader's Takeover, or the zero value until it has been applied here.
// The term is checked because a restarted node replays the Takeovers of earlier leaders, with their old
// addresses.
func (n *Node) currentTakeover(r *raft.Raft, leader string) fsm.Takeover {
	t := n.table.Leader()
	if t.NodeID != leader || n.replica.Applier().Term() < r.CurrentTerm() {
		return fsm.Takeover{}
	}
	return t
}

// Ready returns nil if the node is the leader, or a caught-up follower in recent contact with the leader.
// Otherwise the error gives the reason.
func (n *Node) Ready() error { return n.readiness.check() }

// livenessWait is how long the leadership loop may take to answer.
const livenessWait = 2 * time.Second

// Liveness returns nil unless the node has failed, its leadership loop does not answer, or raft's
// main loop is stuck. It never depends on a quorum, on peers or on a leader. It also returns nil while
// files of the data directory are missing, because a restart would then lose the lock table.
func (n *Node) Liveness() error {
	if n.replica.Files().AreMissing() {
		return nil
	}
	if err := n.replica.Failure(); err != nil {
		return err
	}
	if n.replica.Raft() == nil {
		return errors.New("not started")
	}
	if n.watchdog.Stuck() {
		return fmt.Errorf("raft's main loop has neither answered nor made progress for %v: restart the node", n.watchdog.StallLimit())
	}

	// The leadership loop is live if it receives the ping.
	pong := make(chan struct{})
	timeout := time.NewTimer(livenessWait)
	defer timeout.Stop()
	select {
	case n.lead.pings <- pong:
		return nil
	case <-n.ctx.Done():
		return errors.New("stopped")
	case <-timeout.C:
		return fmt.Errorf("the leadership loop has not answered for %v", livenessWait)
	}
}

// History returns the node's lock history for package admin, or nil if Config.HistoryBytes is 0.
func (n *Node) History() *history.Recorder { return n.replica.History() }

// Quorum returns what the node knows of the voters and their links, for package admin.
func (n *Node) Quorum() quorum.Observer { return n.monitor }

// FsyncLatency holds the durations of a node's durable writes since the process started.
type FsyncLatency struct {
	// Log has one value per batch of log entries: the write and its fsync (two with the bolt
	// store), or the fsync alone where a leader runs it in parallel with replication.
	Log latency.Snapshot
	// Vote has one value per write of Raft's term or vote.
	Vote latency.Snapshot
}

// FsyncLatency may be called from any goroutine.
func (n *Node) FsyncLatency() FsyncLatency {
	log, vote := n.store.FsyncLatency()
	return FsyncLatency{Log: log, Vote: vote}
}

// ClusterIdentity returns the cluster's name and ID. The ID is zero until this node has joined, and while it
// leaves the clients to another cluster.
func (n *Node) ClusterIdentity() (name string, id [16]byte) {
	if n.others.withholdsClusterID() {
		return n.cfg.ClusterName, id
	}
	return n.cfg.ClusterName, n.replica.ClusterID()
}
