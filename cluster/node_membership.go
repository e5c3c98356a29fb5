package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/membership"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// InFlight is how many log entries (128) a node may lag and still count as caught up, also for promotion
// to voter. That many entries can be in flight to a healthy follower.
const InFlight = replica.InFlight

// Errors of the membership operations. Both mean that the call changed nothing, or made only partial
// progress that a retry completes.
var (
	// ErrNotLeader means that another node is the leader, or none is. Retry on the leader.
	ErrNotLeader = membership.ErrNotLeader
	// ErrRefused means that the change is unsafe or invalid. The wrapping error gives the reason.
	ErrRefused = membership.ErrRefused
)

// changerFor returns the leader's membership loop, for an operator's request that concerns the given node.
func (n *Node) changerFor(node string) (*membership.Changer, error) {
	if !serverid.ValidName(node) {
		return nil, fmt.Errorf("%w: %q is not a valid node ID", ErrRefused, node)
	}
	m := n.membership.Load()
	if m == nil {
		return nil, ErrNotLeader
	}
	return m, nil
}

// AddMember adds a running node as a non-voter, which is promoted once it has caught up. If addr is empty,
// the node must be asking to join, as it does when started with this cluster in its peer list. Adding an
// existing member does nothing.
func (n *Node) AddMember(ctx context.Context, node, addr string) error {
	m, err := n.changerFor(node)
	if err != nil {
		return err
	}
	return m.AddMember(ctx, node, addr)
}

// ReplaceMember replaces a node's lost data directory with its new, empty one. It is needed when the
// leader cannot verify that the old one is gone, usually because the node has moved; the caller asserts
// that it is. The old incarnation never votes again, even if it returns. If the member already runs at addr, the call
// does nothing, so it can be repeated.
func (n *Node) ReplaceMember(ctx context.Context, node, addr string) error {
	m, err := n.changerFor(node)
	if err != nil {
		return err
	}
	return m.ReplaceMember(ctx, node, addr)
}

// PromoteMember makes a non-voter that has caught up a voter. A running node requests this automatically.
func (n *Node) PromoteMember(ctx context.Context, node string) error {
	m, err := n.changerFor(node)
	if err != nil {
		return err
	}
	return m.PromoteMember(ctx, node)
}

// RemoveMember removes a node, running or not, provided that the remaining voters keep a quorum. A leader
// that is asked to remove itself transfers leadership and returns ErrNotLeader, so that the caller retries
// on the new leader. Removing a non-member does nothing.
func (n *Node) RemoveMember(ctx context.Context, node string) error {
	m, err := n.changerFor(node)
	if err != nil {
		return err
	}
	removesSelf, err := m.RemoveMember(ctx, node)
	if err != nil || !removesSelf {
		return err
	}

	if err := n.transfers.ToNode(ctx, ""); err != nil {
		return fmt.Errorf("transfer leadership before removing %s: %w", node, err)
	}
	return fmt.Errorf("%w: this node has transferred leadership so that it can be removed", ErrNotLeader)
}

// HandOver transfers leadership to the named node or, if node is empty, to a caught-up, reachable
// voter. It does nothing if the named node is already the leader.
func (n *Node) HandOver(ctx context.Context, node string) error {
	if !n.leading.Load() {
		return ErrNotLeader
	}
	if node == n.cfg.NodeID {
		return nil
	}

	if err := n.transfers.ToNode(ctx, node); err != nil {
		return err
	}

	// The target can lose the election that deposed this node, even to this node.
	var leader raft.ServerID
	sleep.Until(ctx, 3*n.cfg.PeerTimeout, func() bool {
		_, leader = n.replica.Leader()
		return leader != ""
	})

	stillLeads := leader == n.id.Self.ID()
	otherNodeWon := node != "" && serverid.NodeOf(leader) != node
	switch {
	case leader == "":
		return fmt.Errorf("%w: this node has stepped down, but knows no new leader yet: see 'holdfast status'", fsm.ErrUnknown)
	case stillLeads || otherNodeWon:
		return fmt.Errorf("the target did not win the election, and %s is the leader: try again",
			serverid.NodeOf(leader))
	}
	return nil
}
