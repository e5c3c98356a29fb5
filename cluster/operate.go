package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// What an operator's change can meet. Both mean that nothing was changed by the
// call, or only what asking again completes.
var (
	// ErrNotLeader: another node leads, or none; ask that one.
	ErrNotLeader = errors.New("this node does not lead")
	// ErrRefused: the change would do harm or makes no sense; the text says why.
	ErrRefused = errors.New("refused")
)

// change runs one operator's change in the leader's membership loop.
func (n *Node) change(ctx context.Context, node string, f func(context.Context, *membership, raft.Configuration, uint64) error) error {
	if !serverid.ValidName(node) {
		return fmt.Errorf("%w: %q is no node id", ErrRefused, node)
	}
	m := n.member.Load()
	if m == nil {
		return ErrNotLeader
	}
	return m.do(ctx, func(ctx context.Context) error {
		conf, index, err := m.conf()
		if err != nil {
			return err
		}
		return f(ctx, m, conf, index)
	})
}

// AddMember takes a running node in, as non-voter; it gets its vote when it has
// caught up. Without an address, the node has to be asking by itself, as one does
// that was started with this cluster in its peer list. It does nothing for a
// member.
func (n *Node) AddMember(ctx context.Context, node, addr string) error {
	return n.change(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		who, addr, missing := m.find(ctx, node, addr)
		if missing != nil {
			if _, members, err := identities(conf, serverid.Name{Node: node}); err != nil || len(members) > 0 {
				return err // a member need not answer
			}
			return missing
		}
		own, members, err := identities(conf, who)
		switch {
		case err != nil:
			return err
		case own != nil:
			return nil
		case len(members) > 0:
			return fmt.Errorf("%w: %s is a member with another data directory; if that is lost, 'holdfast member replace %s'", ErrRefused, node, node)
		}
		return m.add(ctx, who, addr, conf, index)
	})
}

// find says which data directory a node has now, and where it answers.
func (m *membership) find(ctx context.Context, node, addr string) (serverid.Name, string, error) {
	if addr == "" {
		for _, a := range m.askers() {
			if a.server.Node == node {
				return a.server, a.addr, nil
			}
		}
		return serverid.Name{}, "", fmt.Errorf("%w: no node %s asks to be taken in: start it with the members and itself in --peers, or give its peer address", ErrRefused, node)
	}
	if err := checkAddr(addr, true); err != nil {
		return serverid.Name{}, "", fmt.Errorf("%w: peer address %q: %w", ErrRefused, addr, err)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ans, err := m.n.stream.Probe(ctx, node, addr)
	if err != nil {
		return serverid.Name{}, "", fmt.Errorf("%w: no node %s answers at %s: %s", ErrRefused, node, addr, shortErr(err))
	}
	return ans.Server, addr, nil
}

// ReplaceMember puts a node's new, empty data directory in the place of the one it
// lost, where the leader cannot see by itself that the old one is gone: because
// the node has moved, above all. Who calls it vouches for that. The old identity
// never votes again, also if it comes back.
func (n *Node) ReplaceMember(ctx context.Context, node, addr string) error {
	return n.change(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		_, members, err := identities(conf, serverid.Name{Node: node})
		if err != nil {
			return err
		}
		if len(members) == 0 {
			return fmt.Errorf("%w: %s is no member: 'holdfast member add %s' takes a new node in", ErrRefused, node, node)
		}
		for i, old := range slices.Backward(members) { // the latest successor first
			name, peer, err := serverPeer(old)
			if err != nil {
				return err
			}
			_, err = m.answersAs(ctx, name, peer.Addr)
			switch {
			case err == nil && i > 0:
				return nil // under way: advance does the rest
			case err == nil || old.ID == n.id.Self.ID():
				return fmt.Errorf("%w: %s runs, with its data, at %s: there is nothing to replace", ErrRefused, name, peer.Addr)
			}
		}
		who, addr, err := m.find(ctx, node, addr)
		if err != nil {
			return err
		}
		return m.replace(ctx, members, who, addr, conf, index)
	})
}

// replace takes a server in, and the identities that its node had before out.
func (m *membership) replace(ctx context.Context, lost []raft.Server, who serverid.Name, addr string, conf raft.Configuration, index uint64) error {
	for _, old := range lost {
		if old.ID == who.ID() { // raft would take it for itself, and out with the one that is to go
			return fmt.Errorf("%w: %s runs, with its data, at %s: there is nothing to replace; name that address in its --peers and start it again", ErrRefused, who, addr)
		}
		if err := m.keepsQuorum(ctx, old, conf); err != nil {
			return err
		}
	}
	if err := m.add(ctx, who, addr, conf, index); err != nil {
		return err
	}
	for _, old := range lost {
		conf, index, err := m.conf()
		if err != nil {
			return err
		}
		if err := m.retire(ctx, old, who, conf, index); err != nil {
			return err
		}
	}
	return nil
}

// PromoteMember gives a non-voter that has caught up its vote. Nodes that run ask
// for that by themselves.
func (n *Node) PromoteMember(ctx context.Context, node string) error {
	return n.change(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		_, members, err := identities(conf, serverid.Name{Node: node})
		switch {
		case err != nil:
			return err
		case len(members) == 0:
			return fmt.Errorf("%w: %s is no member: 'holdfast member add %s' takes it in", ErrRefused, node, node)
		case len(members) > 1:
			return fmt.Errorf("%w: the old identity of %s is not removed yet: 'holdfast member replace %s'", ErrRefused, node, node)
		case members[0].Suffrage == raft.Voter:
			return nil
		}
		_, peer, err := serverPeer(members[0])
		if err != nil {
			return err
		}
		ans, err := m.n.stream.Probe(ctx, node, peer.Addr)
		if err != nil {
			return fmt.Errorf("%w: %s does not answer at %s: %s", ErrRefused, node, peer.Addr, shortErr(err))
		}
		if commit := n.raft.Load().CommitIndex(); ans.Server.ID() != members[0].ID || ans.Applied+InFlight < commit {
			return fmt.Errorf("%w: %s is at entry %d of %d: it gets its vote when it has caught up", ErrRefused, node, ans.Applied, commit)
		}
		return m.promote(ctx, members[0], index)
	})
}

// RemoveMember takes a node out of the cluster, running or not, if the rest keeps
// a quorum. A leader that is to be removed hands over and returns ErrNotLeader: the
// next one can do it. It does nothing for a node that is no member.
func (n *Node) RemoveMember(ctx context.Context, node string) error {
	self := false
	err := n.change(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		_, members, err := identities(conf, serverid.Name{Node: node})
		if err != nil {
			return err
		}
		for _, s := range members {
			if err := m.keepsQuorum(ctx, s, conf); err != nil {
				return err
			}
			if s.ID == n.id.Self.ID() {
				self = true
				return nil
			}
			n.log.Warn("removing a member", "server", string(s.ID))
			if err := m.remove(ctx, s, index); err != nil {
				return err
			}
			if conf, index, err = m.conf(); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || !self {
		return err
	}
	if err := n.handOver(ctx, ""); err != nil {
		return fmt.Errorf("%s leads, and could not hand over before it is removed: %w", node, err)
	}
	return fmt.Errorf("%w any more: it has handed over, to be removed", ErrNotLeader)
}

// HandOver makes another node lead: the one named, or the most caught-up that
// answers. It does nothing if the one named leads already.
func (n *Node) HandOver(ctx context.Context, node string) error {
	if !n.leading.Load() {
		return ErrNotLeader
	}
	if node == n.cfg.NodeID {
		return nil
	}
	return n.handOver(ctx, node)
}
