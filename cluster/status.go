package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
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
	ListedPeers                          []string // the peer addresses in Config.Peers
	Waiting                              string   // what bootstrap or join is waiting for; empty if nothing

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
	for _, p := range n.cfg.Peers {
		s.ListedPeers = append(s.ListedPeers, p.Addr)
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
