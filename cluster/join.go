package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// joinOnce asks the leader, as the probes know it, once, and returns what this
// node waits for.
func (n *Node) joinOnce(ctx context.Context, res []probed) string {
	var leader raft.ServerAddress
	var silent []string
	var term uint64
	for _, p := range res {
		if p.err != nil {
			silent = append(silent, fmt.Sprintf("%s at %s (%v)", p.peer.ID, p.peer.Addr, shortErr(p.err)))
		} else if p.ans.LeaderAddr != "" && p.ans.Term >= term {
			leader, term = raft.ServerAddress(p.ans.LeaderAddr), p.ans.Term
		}
	}
	if leader == "" {
		why := "the cluster to have a leader"
		if len(silent) > 0 {
			why += "; these nodes do not answer: " + strings.Join(silent, "; ")
		}
		return why
	}
	name, hostport, err := serverid.ParseAddress(leader)
	if err != nil {
		return fmt.Sprintf("a leader with a valid address (%v)", err)
	}
	if name == n.id.Self {
		if n.raft.Load().State() != raft.Leader {
			return "an operator: another process runs with a copy of this node's data directory, and leads the cluster: stop one of the two"
		}
		return "" // our own configuration is about to say so
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	ans, err := n.stream.Join(ctx, name, hostport, transport.JoinRequest{Addr: n.addr, Applied: n.raft.Load().AppliedIndex(), Member: n.id.WasMember()})
	if err != nil {
		return fmt.Sprintf("the leader %s to answer (%v)", name.Node, shortErr(err))
	}
	n.removed.Store(ans.State == transport.JoinRemoved)
	switch ans.State {
	case transport.JoinRemoved:
		return fmt.Sprintf("an operator: this node was removed from the cluster: stop it, or take it back with 'holdfast member add %s'", n.cfg.NodeID)
	case transport.JoinVoter:
		return "the leader's log, to become a voting member"
	case transport.JoinNonvoter:
		return "the log to be caught up with the leader's"
	case transport.JoinMoved:
		return "the new leader to be known"
	default:
		return fmt.Sprintf("the leader %s to take this node in: %s", name.Node, ans.Reason)
	}
}

// answerJoin hands a join to the leader's membership loop.
func (n *Node) answerJoin(ctx context.Context, from serverid.Name, req transport.JoinRequest) transport.JoinResponse {
	m := n.member.Load()
	if m == nil {
		return transport.JoinResponse{State: transport.JoinMoved}
	}
	if err := checkAddr(req.Addr, true); err != nil {
		return transport.JoinResponse{State: transport.JoinRefused, Reason: fmt.Sprintf("its address %q: %v", req.Addr, err)}
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	var ans transport.JoinResponse
	err := m.do(ctx, func(ctx context.Context) (err error) {
		ans, err = m.admit(ctx, from, req)
		return err
	})
	switch {
	case err == nil:
		return ans
	case errors.Is(err, ErrNotLeader):
		return transport.JoinResponse{State: transport.JoinMoved}
	}
	n.warnings.Warn(n.log, "join "+from.String(), "cannot take a node in yet", "server", from.String(), "reason", err)
	return transport.JoinResponse{State: transport.JoinLater, Reason: err.Error()}
}
