package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// MemberState is a member of the newest configuration, with what it says of itself.
type MemberState struct {
	Member
	Leader                bool   // as this node knows it
	Problem               string // why nothing more is known of it; empty if it answered
	Role                  Role
	AppliedIndex          uint64
	LastIndex             uint64
	ClientAddr, AdminAddr string
	Version               string // of its program; empty if it is too old to say
}

// Asker is a node that asks to be taken in and waits for an operator.
type Asker struct {
	NodeID, PeerAddr string
	Removed          bool // it was a member before
}

// Roster is the cluster as one node sees it.
type Roster struct {
	Leading     bool // only a leader knows who asks
	CommitIndex uint64
	Members     []MemberState
	Asking      []Asker
}

// Roster asks every member how it is, all at once, for a second at most.
func (n *Node) Roster(ctx context.Context) Roster {
	var res Roster
	r := n.raft.Load()
	if r == nil {
		return res
	}
	res.CommitIndex = r.CommitIndex() // before the others are asked, or all would seem to lag
	_, leader := r.LeaderWithID()
	var ask []Peer
	var at []int // where in Members the answers go
	for _, s := range r.GetConfiguration().Configuration().Servers {
		name, peer, err := serverPeer(s)
		if err != nil {
			continue
		}
		m := MemberState{
			Member: Member{NodeID: name.Node, Incarnation: fmt.Sprintf("%016x", name.Incarnation), PeerAddr: peer.Addr, Voter: s.Suffrage == raft.Voter},
			Leader: s.ID == leader,
		}
		if name == n.id.Self {
			m.note(n.answerProbe())
		} else {
			ask, at = append(ask, peer), append(at, len(res.Members))
		}
		res.Members = append(res.Members, m)
	}
	for i, p := range n.probeEach(ctx, ask) {
		m := &res.Members[at[i]]
		switch inc := fmt.Sprintf("%016x", p.ans.Server.Incarnation); {
		case p.err != nil:
			m.Problem = shortErr(p.err)
		case inc != m.Incarnation:
			m.Problem = "has lost its data directory; it has a new one, " + inc
		default:
			m.note(p.ans)
		}
	}
	if m := n.member.Load(); m != nil {
		res.Leading = true
		for _, a := range m.askers() {
			res.Asking = append(res.Asking, Asker{a.server.Node, a.addr, a.member})
		}
	}
	return res
}

func (m *MemberState) note(ans transport.ProbeResponse) {
	m.Role, m.AppliedIndex, m.LastIndex = Role(ans.Role), ans.Applied, ans.LastIndex
	m.ClientAddr, m.AdminAddr, m.Version = ans.ClientAddr, ans.AdminAddr, ans.Version
}
