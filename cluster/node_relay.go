package cluster

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// RelayFunc handles an operator's request that another member has forwarded. The request and the response
// are opaque to this package.
type RelayFunc func(ctx context.Context, from string, request json.RawMessage) json.RawMessage

// OnRelay sets the handler for forwarded requests.
func (n *Node) OnRelay(f RelayFunc) { n.forwardHandler.Store(&f) }

// Relay forwards an operator's request to the leader. It uses the peer port, because the leader's admin
// port may listen on loopback only. ErrNotLeader means that the request was not handled. After any other
// error its outcome is unknown.
func (n *Node) Relay(ctx context.Context, request json.RawMessage) (json.RawMessage, error) {
	if n.replica.Raft() == nil {
		return nil, ErrNotLeader
	}
	addr, _ := n.replica.Leader()
	name, hostport, err := serverid.ParseAddress(addr)
	if err != nil || name == n.id.Self {
		return nil, fmt.Errorf("%w: no leader is known", ErrNotLeader)
	}

	resp, sent, err := n.stream.Forward(ctx, name, hostport, request)
	switch {
	case err != nil && !sent:
		return nil, fmt.Errorf("%w: forward request to leader %s: %s", ErrNotLeader, name.Node, peers.ShortErr(err))
	case err != nil:
		return nil, fmt.Errorf("leader %s did not answer the forwarded request: %s", name.Node, peers.ShortErr(err))
	case resp.Refused != "":
		return nil, fmt.Errorf("%w: leader %s rejected the forwarded request: %s", ErrNotLeader, name.Node, resp.Refused)
	}
	return resp.Answer, nil
}

// RelayTo forwards a read to any other member. It fails with ErrRefused if there is no such member.
func (n *Node) RelayTo(ctx context.Context, node string, request json.RawMessage) (json.RawMessage, error) {
	failure := fmt.Errorf("%w: %s is not a member", ErrRefused, node)
	for _, s := range n.replica.Servers() { // a node that is being replaced is listed twice
		name, peer, err := peers.FromServer(s)
		if err != nil || name.Node != node {
			continue
		}

		resp, _, err := n.stream.Forward(ctx, name, peer.Addr, request)
		switch {
		case err != nil:
			failure = fmt.Errorf("%s does not reach %s at %s: %s", n.cfg.NodeID, node, peer.Addr, peers.ShortErr(err))
		case resp.Refused != "":
			failure = fmt.Errorf("%s rejected the relayed request: %s", node, resp.Refused)
		default:
			return resp.Answer, nil
		}
	}
	return nil, failure
}
