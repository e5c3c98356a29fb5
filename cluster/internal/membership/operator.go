package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// change runs one operator-requested change in the loop, and gives it the committed configuration and its index.
func (m *Changer) change(ctx context.Context, f func(context.Context, raft.Configuration, uint64) error) error {
	return m.do(ctx, func(ctx context.Context) error {
		conf, index, err := m.conf()
		if err != nil {
			return err
		}
		return f(ctx, conf, index)
	})
}

// AddMember implements cluster.Node.AddMember.
func (m *Changer) AddMember(ctx context.Context, node, addr string) error {
	return m.change(ctx, func(ctx context.Context, conf raft.Configuration, index uint64) error {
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
func (m *Changer) locate(ctx context.Context, node, addr string) (serverid.Name, string, error) {
	if addr == "" {
		for _, p := range m.PendingJoiners() {
			if p.Server.Node == node {
				return p.Server, p.Addr, nil
			}
		}
		return serverid.Name{}, "", fmt.Errorf("%w: node %s has not asked to join: start it with the members and itself in --peers, or give its peer address", ErrRefused, node)
	}

	if err := peers.CheckAddr(addr, true); err != nil {
		return serverid.Name{}, "", fmt.Errorf("%w: peer address %q: %w", ErrRefused, addr, err)
	}

	// Resolve the name first, because a slow DNS lookup would use up the probe's timeout. The probe reports any error.
	_, _ = m.cfg.Dialer.Addrs(ctx, addr)

	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()
	resp, err := m.cfg.Stream.Probe(ctx, node, addr)
	if err != nil {
		return serverid.Name{}, "", fmt.Errorf("%w: node %s does not answer at %s: %s", ErrRefused, node, addr, peers.ShortErr(err))
	}
	return resp.Server, addr, nil
}

// ReplaceMember implements cluster.Node.ReplaceMember.
func (m *Changer) ReplaceMember(ctx context.Context, node, addr string) error {
	return m.change(ctx, func(ctx context.Context, conf raft.Configuration, index uint64) error {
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
			case running || old.ID == m.cfg.Self.ID():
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
func (m *Changer) reachesProcess(ctx context.Context, addr string, answer transport.ProbeResponse) bool {
	if peers.CheckAddr(addr, true) != nil {
		return false
	}
	found, err := m.probeAs(ctx, answer.Server, addr)
	return err == nil && found.Run == answer.Run
}

// replace adds a server and removes the previous incarnations of its node.
func (m *Changer) replace(ctx context.Context, lost []raft.Server, server serverid.Name, addr string, conf raft.Configuration, index uint64) error {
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

// PromoteMember implements cluster.Node.PromoteMember.
func (m *Changer) PromoteMember(ctx context.Context, node string) error {
	return m.change(ctx, func(ctx context.Context, conf raft.Configuration, index uint64) error {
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

// RemoveMember removes all incarnations of a node. It does not remove the leader itself, but reports that the removal
// would be safe: the caller must then transfer leadership.
func (m *Changer) RemoveMember(ctx context.Context, node string) (isLeader bool, _ error) {
	removesSelf := false
	err := m.change(ctx, func(ctx context.Context, conf raft.Configuration, index uint64) error {
		members, err := incarnationsOf(conf, node)
		if err != nil {
			return err
		}

		for _, s := range members {
			if err := m.checkQuorumWithout(ctx, s, conf); err != nil {
				return err
			}
			if s.ID == m.cfg.Self.ID() {
				removesSelf = true
				return nil
			}

			m.cfg.Log.Warn("removing a member", "server", string(s.ID))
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
	if err != nil {
		return false, err // the loop may still be running the change, so removesSelf must not be read
	}
	return removesSelf, nil
}
