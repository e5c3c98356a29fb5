package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// membership changes the configuration. It exists only on a leader, from its Takeover until leadership
// ends. A single loop makes one change at a time.
type membership struct {
	n     *Node
	ctx   context.Context // ends with the leader's term
	calls chan func()     // the changes that wait for the loop

	mu      sync.Mutex
	pending map[string]pendingJoiner // guarded by mu; by node ID; rejected and still retrying

	// removed holds the servers that this leader has removed. A join request that such a server sent
	// before it knew that it was a member may still arrive, and must not add it again. Only the loop uses
	// it.
	removed map[raft.ServerID]bool
	// clones holds the run IDs of processes that ran on a copy of a data directory while the original was
	// running. Only the loop uses it.
	clones []uint64
}

// pendingJoiner is a node whose join request needs an operator's approval.
type pendingJoiner struct {
	server    serverid.Name
	addr      string
	wasMember bool      // it was removed
	at        time.Time // of its latest request
}

const (
	maxPendingJoiners = 32
	pendingJoinerTTL  = 5 * time.Second // a joiner retries several times per second
)

func newMembership(ctx context.Context, n *Node) *membership {
	return &membership{n: n, ctx: ctx, calls: make(chan func()), pending: map[string]pendingJoiner{}, removed: map[raft.ServerID]bool{}}
}

// run is the loop that makes the changes.
func (m *membership) run() {
	for {
		select {
		case <-m.ctx.Done():
			return
		case f := <-m.calls:
			f()
		}
	}
}

// do runs f in the loop and waits for it. ErrNotLeader means that leadership ended first, and f may have
// been interrupted.
func (m *membership) do(ctx context.Context, f func(context.Context) error) error {
	res := make(chan error, 1)
	call := func() {
		ctx, cancel := context.WithTimeout(ctx, m.n.cfg.JoinTimeout)
		defer cancel()
		stop := context.AfterFunc(m.ctx, cancel) // the end of the term interrupts f
		defer stop()
		res <- f(ctx)
	}

	select {
	case m.calls <- call:
	case <-m.ctx.Done():
		return ErrNotLeader
	case <-ctx.Done():
		return errors.New("the leader is busy with another change: try again")
	}

	select {
	case err := <-res:
		if m.ctx.Err() != nil && err != nil {
			return fmt.Errorf("%w: leadership was lost: %w", ErrNotLeader, err)
		}
		return err
	case <-m.ctx.Done():
		return ErrNotLeader
	}
}

// InFlight is how many log entries a node may lag and still count as caught up, also for promotion to
// voter. That many entries can be in flight to a healthy follower.
const InFlight = replica.InFlight

// findIncarnations finds a server in a configuration. It returns the server itself, or nil, and the other incarnations
// of the same node ID, which are its former data directories.
func findIncarnations(conf raft.Configuration, server serverid.Name) (own *raft.Server, others []raft.Server, err error) {
	for _, s := range conf.Servers {
		name, err := serverid.ParseID(s.ID)
		switch {
		case err != nil:
			return nil, nil, err
		case name == server:
			own = &s
		case name.Node == server.Node:
			others = append(others, s)
		}
	}
	return own, others, nil
}

// incarnationsOf returns all servers in a configuration that have the given node ID. There are several while the node
// is being replaced.
func incarnationsOf(conf raft.Configuration, node string) ([]raft.Server, error) {
	_, all, err := findIncarnations(conf, serverid.Name{Node: node}) // a name without an incarnation is no server's own
	return all, err
}

// conf returns the committed configuration and its index, on which the next change must be conditional.
func (m *membership) conf() (raft.Configuration, uint64, error) {
	conf, index := m.n.replica.Applier().CommittedConf()
	if index == 0 {
		return conf, 0, errors.New("the leader does not know its configuration yet")
	}
	return conf, index, nil
}

// configure adds or updates a server, provided that the configuration is still the one at index.
func (m *membership) configure(ctx context.Context, s raft.Server, index uint64) error {
	return m.n.replica.ChangeConfiguration(ctx, func(r *raft.Raft) raft.Future {
		if s.Suffrage == raft.Voter {
			return r.AddVoter(s.ID, s.Address, index, m.n.cfg.JoinTimeout)
		}
		return r.AddNonvoter(s.ID, s.Address, index, m.n.cfg.JoinTimeout)
	})
}

// admit takes the next step of a join: it adds the server as a non-voter, removes its previous
// incarnation, or promotes it. Each change is conditional on the configuration index that it was decided
// on.
func (m *membership) admit(ctx context.Context, from serverid.Name, req transport.JoinRequest) (transport.JoinResponse, error) {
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

	// The server is not in the configuration. See "Membership" in doc.go for who may join without an operator.
	_, listed := m.n.cfg.peer(from.Node)
	req.Member = req.Member || m.removed[from.ID()]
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

// recordPending remembers a rejected joiner so that operators can list it.
func (m *membership) recordPending(from serverid.Name, req transport.JoinRequest) {
	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	for id, p := range m.pending {
		if now.Sub(p.at) > pendingJoinerTTL {
			delete(m.pending, id)
		}
	}

	if _, known := m.pending[from.Node]; known || len(m.pending) < maxPendingJoiners {
		m.pending[from.Node] = pendingJoiner{server: from, addr: req.Addr, wasMember: req.Member, at: now}
	}
}

// pendingJoiners returns the nodes that are waiting for an operator's approval, sorted by ID.
func (m *membership) pendingJoiners() (list []pendingJoiner) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.pending {
		if time.Since(a.at) <= pendingJoinerTTL {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b pendingJoiner) int { return serverid.Compare(a.server, b.server) })
	return list
}

// add adds a server as a non-voter. The server must answer a probe at addr.
func (m *membership) add(ctx context.Context, server serverid.Name, addr string, conf raft.Configuration, index uint64) error {
	if n := countOtherMembers(conf, server.Node); n >= maxPeers {
		return fmt.Errorf("%w: the cluster already has the maximum of %d members (more only slow down commits): remove one first", ErrRefused, n)
	}
	if _, err := m.probeAs(ctx, server, addr); err != nil {
		return err
	}
	// The probe has carried the server's protocol version.
	if err := m.checkAdmissible(server.ID()); err != nil {
		return err
	}

	m.n.log.Info("adding a non-voter", "server", server.String(), "addr", addr)
	if err := m.configure(ctx, raft.Server{Suffrage: raft.Nonvoter, ID: server.ID(), Address: server.At(addr)}, index); err != nil {
		return fmt.Errorf("add %s: %w", server, err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.pending, server.Node)
	return nil
}

// checkAdmissible refuses a server that could not apply the log. The server must have reported.
func (m *membership) checkAdmissible(server raft.ServerID) error {
	if m.n.table.Extended() && m.n.protocols.Of(server).Version < peers.ProtocolExtended {
		return fmt.Errorf("%w: node %s runs an older release that cannot read this cluster's data, "+
			"because features of protocol version 2 have been used: upgrade that node",
			ErrRefused, serverid.NodeOf(server))
	}
	return nil
}

// countOtherMembers counts the members except the incarnations of node, so that a node that lost its disk
// can rejoin a full cluster.
func countOtherMembers(conf raft.Configuration, node string) (n int) {
	for _, s := range conf.Servers {
		if name, _, err := peers.FromServer(s); err != nil || name.Node != node {
			n++
		}
	}
	return n
}

// advance takes the next step for a server that is already in the configuration: it updates a changed
// address, removes the previous incarnation, or promotes the server once it has caught up.
func (m *membership) advance(ctx context.Context, s raft.Server, old []raft.Server, from serverid.Name, req transport.JoinRequest, conf raft.Configuration, index uint64) (transport.JoinResponse, error) {
	r := m.n.replica.Raft()
	addr := from.At(req.Addr)
	switch {
	case s.Address != addr:
		atNewAddr, err := m.probeAs(ctx, from, req.Addr)
		if err == nil {
			err = m.checkMoved(ctx, from, s, req.Addr, atNewAddr.Run)
		}
		if err != nil {
			return transport.JoinResponse{}, err
		}

		m.n.log.Info("updating a member's address", "server", from.String(), "addr", req.Addr)
		if err := m.configure(ctx, raft.Server{Suffrage: s.Suffrage, ID: s.ID, Address: addr}, index); err != nil {
			return transport.JoinResponse{}, fmt.Errorf("change the address of %s: %w", from, err)
		}
	case s.Suffrage == raft.Voter: // the join is complete
	case len(old) > 0: // before the promotion, so that the node ID never has two votes
		return transport.JoinResponse{State: transport.JoinNonvoter}, m.retire(ctx, old[0], from, conf, index)
	case req.Applied+InFlight >= r.CommitIndex() || m.checkCaughtUp(ctx, s) == nil:
		return transport.JoinResponse{State: transport.JoinVoter}, m.promote(ctx, s, index)
	}

	if s.Suffrage == raft.Voter {
		return transport.JoinResponse{State: transport.JoinVoter}, nil
	}
	return transport.JoinResponse{State: transport.JoinNonvoter}, nil
}

// catchUpTime is how long a non-voter may take to receive what is committed now, and still count as caught up.
const catchUpTime = time.Second

// checkCaughtUp verifies that a non-voter reaches the present commit index soon (Raft thesis, 4.2.1). Under load, a
// distant node never reaches the index that is current when its answer arrives.
func (m *membership) checkCaughtUp(ctx context.Context, s raft.Server) error {
	name, peer, err := peers.FromServer(s)
	if err != nil {
		return err
	}

	commit := m.n.replica.CommitIndex()
	term := m.n.replica.Term()
	sleep.Until(ctx, catchUpTime, func() bool { return m.n.transport.MatchIndex(s.ID, term) >= commit })

	// The match index shows only what the server has stored. The probe shows what it has applied.
	resp, err := m.n.stream.Probe(ctx, name.Node, peer.Addr)
	if err != nil {
		return fmt.Errorf("%w: %s does not answer at %s: %s", ErrRefused, name.Node, peer.Addr, peers.ShortErr(err))
	}
	if resp.Server != name || resp.Applied+InFlight < commit {
		return fmt.Errorf("%w: %s is at entry %d of %d: it is promoted when it has caught up", ErrRefused, name.Node, resp.Applied, commit)
	}
	return nil
}

// promote makes a non-voter a voter. The caller has checked that it has caught up.
func (m *membership) promote(ctx context.Context, s raft.Server, index uint64) error {
	// The first extended operation may have been in flight when the server was added.
	if err := m.checkAdmissible(s.ID); err != nil {
		return err
	}

	m.n.log.Info("promoting a non-voter that has caught up", "server", string(s.ID))
	if err := m.configure(ctx, raft.Server{Suffrage: raft.Voter, ID: s.ID, Address: s.Address}, index); err != nil {
		return fmt.Errorf("promote %s: %w", s.ID, err)
	}
	return nil
}

// retire removes the incarnation that a node had before it lost its disk. The successor is already a
// member but stays a non-voter until then, so a node ID never has two votes.
func (m *membership) retire(ctx context.Context, old raft.Server, successor serverid.Name, conf raft.Configuration, index uint64) error {
	if err := m.checkQuorumWithout(ctx, old, conf); err != nil {
		return err
	}
	m.n.log.Warn("removing the old identity of a node that lost its data directory", "old", string(old.ID), "new", successor.String())
	return m.remove(ctx, old, index)
}

// remove takes a server out of the configuration. The caller has checked that a quorum remains.
func (m *membership) remove(ctx context.Context, s raft.Server, index uint64) error {
	m.removed[s.ID] = true
	err := m.n.replica.ChangeConfiguration(ctx, func(r *raft.Raft) raft.Future { return r.RemoveServer(s.ID, index, m.n.cfg.JoinTimeout) })
	if err != nil {
		return fmt.Errorf("remove %s: %w", s.ID, err)
	}
	return nil
}

// checkReplaced verifies that an old incarnation is gone: its configured address must answer as its
// successor. That shows that the old disk is no longer in use, so no running member is removed.
func (m *membership) checkReplaced(ctx context.Context, old raft.Server, successor serverid.Name) error {
	name, peer, err := peers.FromServer(old)
	if err != nil {
		return err
	}
	if _, err := m.probeAs(ctx, successor, peer.Addr); err != nil {
		return fmt.Errorf("%s is still a member and is not known to be gone: %w; if it is gone, run 'holdfast member replace %s'", name, err, name.Node)
	}
	return nil
}

// probeAs probes hostport and verifies that the expected server answers.
func (m *membership) probeAs(ctx context.Context, want serverid.Name, hostport string) (transport.ProbeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()

	resp, err := m.n.stream.Probe(ctx, want.Node, hostport)
	if err != nil {
		return resp, fmt.Errorf("%s does not answer as %s: %s", hostport, want, peers.ShortErr(err))
	}
	if resp.Server != want {
		return resp, fmt.Errorf("%s answers as %s, not as %s", hostport, resp.Server, want)
	}
	return resp, nil
}

// checkQuorumWithout refuses a removal unless the voters that are reachable and caught up form a majority
// of the remaining voters. A voter that still needs a snapshot does not count, because every commit would
// wait for it.
func (m *membership) checkQuorumWithout(ctx context.Context, leaving raft.Server, conf raft.Configuration) error {
	if leaving.Suffrage != raft.Voter {
		return nil
	}

	remaining := 0
	caughtUp := 0
	commit := m.n.replica.Raft().CommitIndex() // read before probing, or the voters would appear to lag
	var ask []peers.Peer
	expected := map[string]serverid.Name{}
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter || s.ID == leaving.ID {
			continue
		}
		remaining++
		if s.ID == m.n.id.Self.ID() {
			caughtUp++
			continue
		}
		name, peer, err := peers.FromServer(s)
		if err != nil {
			return err
		}
		ask = append(ask, peer)
		expected[peer.ID] = name
	}

	for _, p := range m.n.prober.Each(ctx, ask) {
		answered := p.Err == nil && p.Resp.Server == expected[p.Peer.ID] // another incarnation does not have its vote
		if answered && p.Resp.LastIndex+InFlight >= commit {
			caughtUp++
		}
	}

	if remaining == 0 {
		return fmt.Errorf("%w: %s is the last voter and cannot be removed", ErrRefused, leaving.ID)
	}
	if need := remaining/2 + 1; caughtUp < need {
		return fmt.Errorf("%w: removing %s would lose the quorum: of the %d other voters %d answer and have caught up, %d are needed", ErrRefused, leaving.ID, remaining, caughtUp, need)
	}
	return nil
}
