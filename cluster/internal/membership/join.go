package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// Join takes the next step for a server that asks to join, and tells it how far it has come.
func (m *Changer) Join(ctx context.Context, from serverid.Name, req transport.JoinRequest) transport.JoinResponse {
	if err := peers.CheckAddr(req.Addr, true); err != nil {
		return transport.JoinResponse{State: transport.JoinRefused, Reason: fmt.Sprintf("invalid peer address %q: %v", req.Addr, err)}
	}

	ctx, cancel := context.WithTimeout(ctx, m.cfg.JoinTimeout)
	defer cancel()
	var resp transport.JoinResponse
	err := m.do(ctx, func(ctx context.Context) (err error) {
		resp, err = m.admit(ctx, from, req)
		return err
	})

	switch {
	case err == nil:
		return resp
	case errors.Is(err, ErrNotLeader):
		return transport.JoinResponse{State: transport.JoinMoved}
	}

	m.cfg.Warnings.Warn(m.cfg.Log, "join "+from.String(), "cannot add the node yet", "server", from.String(), "reason", err)
	return transport.JoinResponse{State: transport.JoinLater, Reason: err.Error()}
}

// admit takes the next step of a join: it adds the server as a non-voter, removes its previous
// incarnation, or promotes it. Each change is conditional on the configuration index that it was decided
// on.
func (m *Changer) admit(ctx context.Context, from serverid.Name, req transport.JoinRequest) (transport.JoinResponse, error) {
	conf, index, err := m.conf()
	if err != nil {
		return transport.JoinResponse{}, err
	}

	own, old, err := findIncarnations(conf, from)
	if err != nil {
		return transport.JoinResponse{}, err
	}
	if own != nil {
		return m.advance(ctx, *own, old, from, req, conf, index)
	}

	// The server is not in the configuration. See "Joining" in doc.go for who may join without an operator.
	_, listed := m.cfg.Listed[from.Node]
	req.Member = req.Member || m.removed[from.ID()]
	if !req.Member && len(old) == 0 { // an empty data directory does not know that its node was removed
		req.Member = m.wasMember(ctx, from.Node)
	}
	switch {
	case req.Member: // it was removed on purpose: by an operator, or for its successor
		m.recordPending(from, req)
		return transport.JoinResponse{State: transport.JoinRemoved}, nil
	case !listed && len(old) == 0:
		m.recordPending(from, req)
		return transport.JoinResponse{State: transport.JoinRefused, Reason: fmt.Sprintf("node %s is neither a member nor in the peer list of the leader: add it with 'holdfast member add %s'", from.Node, from.Node)}, nil
	}

	for _, s := range old {
		if err := m.checkReplaced(ctx, s, from); err != nil {
			m.recordPending(from, req)
			return transport.JoinResponse{}, err
		}
		if err := m.checkQuorumWithout(ctx, s, conf); err != nil {
			return transport.JoinResponse{}, err
		}
	}
	return transport.JoinResponse{State: transport.JoinNonvoter}, m.add(ctx, from, req.Addr, conf, index)
}

// wasMember reports whether a node ID that is not in the configuration has been in it before.
func (m *Changer) wasMember(ctx context.Context, node string) bool {
	// This leader may have received a snapshot in place of the node's whole membership, and not have probed since. An
	// unlisted node needs an operator anyway, so its requests do not cost a round of probes each.
	_, listed := m.cfg.Listed[node]
	if listed && !m.cfg.EverMembers.Contains(node) {
		m.cfg.Prober.OtherVoters(ctx, func(raft.ServerID) bool { return true }) // the answers are merged into EverMembers
	}
	return m.cfg.EverMembers.Contains(node)
}

// advance takes the next step for a server that is already in the configuration: it updates a changed
// address, removes the previous incarnation, or promotes the server once it has caught up.
func (m *Changer) advance(ctx context.Context, s raft.Server, old []raft.Server, from serverid.Name, req transport.JoinRequest, conf raft.Configuration, index uint64) (transport.JoinResponse, error) {
	r := m.cfg.Replica.Raft()
	addr := from.At(req.Addr)
	switch {
	case s.Address != addr:
		atNewAddr, err := m.probeAs(ctx, from, req.Addr)
		if err == nil {
			err = m.CheckMoved(ctx, from, s, req.Addr, atNewAddr.Run)
		}
		if err != nil {
			return transport.JoinResponse{}, err
		}

		m.cfg.Log.Info("updating a member's address", "server", from.String(), "addr", req.Addr)
		if err := m.configure(ctx, raft.Server{Suffrage: s.Suffrage, ID: s.ID, Address: addr}, index); err != nil {
			return transport.JoinResponse{}, fmt.Errorf("change the address of %s: %w", from, err)
		}
	case s.Suffrage == raft.Voter: // the join is complete
	case len(old) > 0: // before the promotion, so that the node ID never has two votes
		return transport.JoinResponse{State: transport.JoinNonvoter}, m.retire(ctx, old[0], from, conf, index)
	case req.Applied+replica.InFlight >= r.CommitIndex() || m.checkCaughtUp(ctx, s) == nil:
		return transport.JoinResponse{State: transport.JoinVoter}, m.promote(ctx, s, index)
	}

	if s.Suffrage == raft.Voter {
		return transport.JoinResponse{State: transport.JoinVoter}, nil
	}
	return transport.JoinResponse{State: transport.JoinNonvoter}, nil
}

// checkReplaced verifies that an old incarnation is gone: its configured address must answer as its
// successor. That shows that the old disk is no longer in use, so no running member is removed.
func (m *Changer) checkReplaced(ctx context.Context, old raft.Server, successor serverid.Name) error {
	name, peer, err := peers.FromServer(old)
	if err != nil {
		return err
	}
	if _, err := m.probeAs(ctx, successor, peer.Addr); err != nil {
		return fmt.Errorf("%s is still a member and is not known to be gone: %w; if it is gone, run 'holdfast member replace %s'", name, err, name.Node)
	}
	return nil
}

// PendingJoiner is a node whose join request needs an operator's approval.
type PendingJoiner struct {
	Server    serverid.Name
	Addr      string
	WasMember bool      // it was removed
	at        time.Time // of its latest request
}

const (
	maxPendingJoiners = 32
	pendingJoinerTTL  = 5 * time.Second // a joiner retries several times per second
)

// recordPending remembers a rejected joiner so that operators can list it.
func (m *Changer) recordPending(from serverid.Name, req transport.JoinRequest) {
	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	for id, p := range m.pending {
		if now.Sub(p.at) > pendingJoinerTTL {
			delete(m.pending, id)
		}
	}

	if _, known := m.pending[from.Node]; known || len(m.pending) < maxPendingJoiners {
		m.pending[from.Node] = PendingJoiner{Server: from, Addr: req.Addr, WasMember: req.Member, at: now}
	}
}

// PendingJoiners returns the nodes that are waiting for an operator's approval, sorted by ID.
func (m *Changer) PendingJoiners() (list []PendingJoiner) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.pending {
		if time.Since(a.at) <= pendingJoinerTTL {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b PendingJoiner) int { return serverid.Compare(a.Server, b.Server) })
	return list
}
