package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// MemberState is a member of the latest configuration and the state that it reports.
type MemberState struct {
	Member
	Leader                bool   // according to this node
	Problem               string // why the fields below are unknown; empty if the member answered
	Role                  Role
	AppliedIndex          uint64
	LastIndex             uint64
	ClientAddr, AdminAddr string
	HTTPAddr              string // empty if it does not serve the HTTP API
	Version               string // program version; empty if the member is too old to report it
}

// PendingJoiner is a node that has asked to join and is waiting for an operator's approval.
type PendingJoiner struct {
	NodeID, PeerAddr string
	Removed          bool // it was a member before
}

// Roster is the cluster as one node sees it.
type Roster struct {
	Leading     bool // only the leader knows the pending joiners
	CommitIndex uint64
	Members     []MemberState
	Asking      []PendingJoiner
}

// Roster probes all members concurrently, for at most one second.
func (n *Node) Roster(ctx context.Context) Roster {
	var roster Roster
	r := n.replica.Raft()
	if r == nil {
		return roster
	}

	roster.CommitIndex = r.CommitIndex() // read before probing, or every member would appear to lag
	_, leader := n.replica.Leader()

	var ask []peers.Peer
	var memberIndex []int // index in Members of each probed peer
	for _, s := range n.replica.Servers() {
		name, peer, err := peers.FromServer(s)
		if err != nil {
			continue
		}
		m := MemberState{
			Member: Member{NodeID: name.Node, Incarnation: fmt.Sprintf("%016x", name.Incarnation), PeerAddr: peer.Addr, Voter: s.Suffrage == raft.Voter},
			Leader: s.ID == leader,
		}
		if name == n.id.Self {
			m.setFromProbe(peerHandler{n}.Probe())
		} else {
			ask = append(ask, peer)
			memberIndex = append(memberIndex, len(roster.Members))
		}
		roster.Members = append(roster.Members, m)
	}

	for i, p := range n.prober.Each(ctx, ask) {
		m := &roster.Members[memberIndex[i]]
		switch incarnation := fmt.Sprintf("%016x", p.Resp.Server.Incarnation); {
		case p.Err != nil:
			m.Problem = peers.ShortErr(p.Err)
		case incarnation != m.Incarnation:
			m.Problem = "has lost its data directory; it has a new one, " + incarnation
		default:
			m.setFromProbe(p.Resp)
		}
	}

	if m := n.membership.Load(); m != nil {
		roster.Leading = true
		for _, p := range m.PendingJoiners() {
			roster.Asking = append(roster.Asking, PendingJoiner{NodeID: p.Server.Node, PeerAddr: p.Addr, Removed: p.WasMember})
		}
	}
	return roster
}

func (m *MemberState) setFromProbe(resp transport.ProbeResponse) {
	m.Role = Role(resp.Role)
	m.AppliedIndex = resp.Applied
	m.LastIndex = resp.LastIndex
	m.ClientAddr = resp.ClientAddr
	m.AdminAddr = resp.AdminAddr
	m.Version = resp.Version
	m.HTTPAddr = resp.HTTPAddr
}
