package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Errors of the membership operations. Both mean that the call changed nothing, or made only partial
// progress that a retry completes.
var (
	// ErrNotLeader means that another node is the leader, or none is. Retry on the leader.
	ErrNotLeader = errors.New("not the leader")
	// ErrRefused means that the change is unsafe or invalid. The wrapping error gives the reason.
	ErrRefused = failover.ErrRefused
)

// changeMembership runs one operator-requested change in the leader's membership loop.
func (n *Node) changeMembership(ctx context.Context, node string, f func(context.Context, *membership, raft.Configuration, uint64) error) error {
	if !serverid.ValidName(node) {
		return fmt.Errorf("%w: %q is not a valid node ID", ErrRefused, node)
	}
	m := n.membership.Load()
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

// AddMember adds a running node as a non-voter, which is promoted once it has caught up. If addr is empty,
// the node must be asking to join, as it does when started with this cluster in its peer list. Adding an
// existing member does nothing.
func (n *Node) AddMember(ctx context.Context, node, addr string) error {
	return n.changeMembership(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		server, addr, locateErr := m.locate(ctx, node, addr)
		if locateErr != nil {
			members, err := incarnationsOf(conf, node)
			if err != nil {
				return err
			}
			if len(members) > 0 {
				return nil // already a member, so it need not be reachable
			}
			return locateErr
		}

		own, others, err := findIncarnations(conf, server)
		switch {
		case err != nil:
			return err
		case own != nil:
			return nil
		case len(others) > 0:
			return fmt.Errorf("%w: %s is already a member with another data directory; if that is lost, run 'holdfast member replace %s'", ErrRefused, node, node)
		}
		return m.add(ctx, server, addr, conf, index)
	})
}

// locate returns a node's current incarnation and address, from the pending joiners if addr is empty.
func (m *membership) locate(ctx context.Context, node, addr string) (serverid.Name, string, error) {
	if addr == "" {
		for _, p := range m.pendingJoiners() {
			if p.server.Node == node {
				return p.server, p.addr, nil
			}
		}
		return serverid.Name{}, "", fmt.Errorf("%w: node %s has not asked to join: start it with the members and itself in --peers, or give its peer address", ErrRefused, node)
	}

	if err := peers.CheckAddr(addr, true); err != nil {
		return serverid.Name{}, "", fmt.Errorf("%w: peer address %q: %w", ErrRefused, addr, err)
	}

	// Resolve the name first, because a slow DNS lookup would use up the probe's timeout. The probe reports any error.
	_, _ = m.n.dialer.Addrs(ctx, addr)

	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()
	resp, err := m.n.stream.Probe(ctx, node, addr)
	if err != nil {
		return serverid.Name{}, "", fmt.Errorf("%w: node %s does not answer at %s: %s", ErrRefused, node, addr, peers.ShortErr(err))
	}
	return resp.Server, addr, nil
}

// ReplaceMember replaces a node's lost data directory with its new, empty one. It is needed when the
// leader cannot verify that the old one is gone, usually because the node has moved; the caller asserts
// that it is. The old incarnation never votes again, even if it returns. If the member already runs at addr, the call
// does nothing, so it can be repeated.
func (n *Node) ReplaceMember(ctx context.Context, node, addr string) error {
	return n.changeMembership(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		members, err := incarnationsOf(conf, node)
		if err != nil {
			return err
		}
		if len(members) == 0 {
			return fmt.Errorf("%w: %s is not a member: add a new node with 'holdfast member add %s'", ErrRefused, node, node)
		}

		for i, old := range slices.Backward(members) { // the latest successor first
			name, peer, err := peers.FromServer(old)
			if err != nil {
				return err
			}
			answer, err := m.probeAs(ctx, name, peer.Addr)
			running := err == nil
			isSuccessor := i > 0 // raft appends new servers to the configuration
			switch {
			case running && isSuccessor:
				return nil // the replacement is already in progress, and advance completes it
			case running && m.reachesProcess(ctx, addr, answer):
				return nil // an earlier call has replaced it, or it has rejoined by itself
			case running || old.ID == n.id.Self.ID():
				return fmt.Errorf("%w: %s is running with its data intact at %s: there is nothing to replace", ErrRefused, name, peer.Addr)
			}
		}

		server, addr, err := m.locate(ctx, node, addr)
		if err != nil {
			return err
		}
		return m.replace(ctx, members, server, addr, conf, index)
	})
}

// reachesProcess reports whether addr leads to the process that has given the answer. A comparison of addresses would miss
// another name for the same host, and one of identities would accept a copy of the data directory.
func (m *membership) reachesProcess(ctx context.Context, addr string, answer transport.ProbeResponse) bool {
	if peers.CheckAddr(addr, true) != nil {
		return false
	}
	found, err := m.probeAs(ctx, answer.Server, addr)
	return err == nil && found.Run == answer.Run
}

// replace adds a server and removes the previous incarnations of its node.
func (m *membership) replace(ctx context.Context, lost []raft.Server, server serverid.Name, addr string, conf raft.Configuration, index uint64) error {
	for _, old := range lost {
		if old.ID == server.ID() { // raft would treat both as one server, and the removal would drop it
			return fmt.Errorf("%w: %s is running with its data intact at %s: there is nothing to replace; put that address in its --peers and restart it", ErrRefused, server, addr)
		}
		if err := m.checkQuorumWithout(ctx, old, conf); err != nil {
			return err
		}
	}

	if err := m.add(ctx, server, addr, conf, index); err != nil {
		return err
	}

	for _, old := range lost {
		// Each change has given the configuration a new index.
		conf, index, err := m.conf()
		if err != nil {
			return err
		}
		if err := m.retire(ctx, old, server, conf, index); err != nil {
			return err
		}
	}
	return nil
}

// PromoteMember makes a non-voter that has caught up a voter. A running node requests this automatically.
func (n *Node) PromoteMember(ctx context.Context, node string) error {
	return n.changeMembership(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		members, err := incarnationsOf(conf, node)
		switch {
		case err != nil:
			return err
		case len(members) == 0:
			return fmt.Errorf("%w: %s is not a member: add it with 'holdfast member add %s'", ErrRefused, node, node)
		case len(members) > 1:
			return fmt.Errorf("%w: the old identity of %s has not been removed yet: run 'holdfast member replace %s'", ErrRefused, node, node)
		case members[0].Suffrage == raft.Voter:
			return nil
		}

		if err := m.checkCaughtUp(ctx, members[0]); err != nil {
			return err
		}
		return m.promote(ctx, members[0], index)
	})
}

// RemoveMember removes a node, running or not, provided that the remaining voters keep a quorum. A leader
// that is asked to remove itself transfers leadership and returns ErrNotLeader, so that the caller retries
// on the new leader. Removing a non-member does nothing.
func (n *Node) RemoveMember(ctx context.Context, node string) error {
	removesSelf := false
	err := n.changeMembership(ctx, node, func(ctx context.Context, m *membership, conf raft.Configuration, index uint64) error {
		members, err := incarnationsOf(conf, node)
		if err != nil {
			return err
		}

		for _, s := range members {
			if err := m.checkQuorumWithout(ctx, s, conf); err != nil {
				return err
			}
			if s.ID == n.id.Self.ID() {
				removesSelf = true
				return nil
			}

			n.log.Warn("removing a member", "server", string(s.ID))
			if err := m.remove(ctx, s, index); err != nil {
				return err
			}
			conf, index, err = m.conf() // the next removal is conditional on the new index
			if err != nil {
				return err
			}
		}
		return nil
	})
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
