package cluster

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// RelayFunc answers an operator's request that another member has passed on. What
// the two say is theirs alone.
type RelayFunc func(ctx context.Context, from string, request json.RawMessage) json.RawMessage

// OnRelay sets who answers what members pass on.
func (n *Node) OnRelay(f RelayFunc) { n.onRelay.Store(&f) }

// Relay passes an operator's request on to the leader over the peer port: its admin
// port may listen on its own machine only. ErrNotLeader says that nothing was passed
// on; after any other error it is not known what became of the request.
func (n *Node) Relay(ctx context.Context, request json.RawMessage) (json.RawMessage, error) {
	r := n.raft.Load()
	if r == nil {
		return nil, ErrNotLeader
	}
	addr, _ := r.LeaderWithID()
	name, hostport, err := serverid.ParseAddress(addr)
	if err != nil || name == n.id.Self {
		return nil, fmt.Errorf("%w, and knows no other that does", ErrNotLeader)
	}
	ans, sent, err := n.stream.Forward(ctx, name, hostport, request)
	switch {
	case err != nil && !sent:
		return nil, fmt.Errorf("%w; %s, which does, cannot be asked: %s", ErrNotLeader, name.Node, shortErr(err))
	case err != nil:
		return nil, fmt.Errorf("%s, the leader, did not answer: %s", name.Node, shortErr(err))
	case ans.Refused != "":
		return nil, fmt.Errorf("%w; %s, which does, turned the request away: %s", ErrNotLeader, name.Node, ans.Refused)
	}
	return ans.Answer, nil
}

func (n *Node) answerRelay(ctx context.Context, from serverid.Name, request json.RawMessage) transport.ForwardResponse {
	f := n.onRelay.Load()
	if f == nil {
		return transport.ForwardResponse{Refused: "it takes no requests from other nodes"}
	}
	// A node does not become a member by its own word.
	conf, _ := n.replica.committedConf()
	if own, _, err := identities(conf, from); err != nil || own == nil {
		return transport.ForwardResponse{Refused: fmt.Sprintf("%s is no member: ask one", from.Node)}
	}
	return transport.ForwardResponse{Answer: (*f)(ctx, from.Node, request)}
}
