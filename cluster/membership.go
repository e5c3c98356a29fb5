package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// membership changes the configuration. It exists only on a leader, from
// its Takeover on, and ends with the leadership; one loop does one change at a time.
type membership struct {
	n     *Node
	ctx   context.Context
	calls chan func()

	mu     sync.Mutex
	asking map[string]asker // guarded by mu; by node id; turned away, and still asking

	// removed is who this leader has taken out; only the loop uses it. They may have asked to be
	// taken in before that, when they did not know yet that they were members.
	removed map[raft.ServerID]bool
	// copies is the processes, by their random numbers, that ran beside their original; only the loop uses it.
	copies []uint64
}

// asker is a node that asks to be taken in and needs an operator's word.
type asker struct {
	server serverid.Name
	addr   string
	member bool // it was removed
	at     time.Time
}

const (
	maxAskers  = 32
	askerFresh = 5 * time.Second // askers ask several times a second
)

func newMembership(ctx context.Context, n *Node) *membership {
	return &membership{n: n, ctx: ctx, calls: make(chan func()), asking: map[string]asker{}, removed: map[raft.ServerID]bool{}}
}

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

// do runs f in the loop and waits for it. ErrNotLeader says that leadership ended
// first: f may have been cut short.
func (m *membership) do(ctx context.Context, f func(context.Context) error) error {
	res := make(chan error, 1)
	call := func() {
		ctx, cancel := context.WithTimeout(ctx, m.n.cfg.JoinTimeout)
		defer cancel()
		defer context.AfterFunc(m.ctx, cancel)()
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
			return fmt.Errorf("%w any more: %w", ErrNotLeader, err)
		}
		return err
	case <-m.ctx.Done():
		return ErrNotLeader
	}
}

// InFlight is how many log entries a node may be behind and still count as having caught up,
// also for its vote: those are on their way anyway.
const InFlight = 128

// identities finds a node in a configuration: the server itself, and others of
// the same node id, which are data directories that it had before.
func identities(conf raft.Configuration, of serverid.Name) (own *raft.Server, others []raft.Server, err error) {
	for _, s := range conf.Servers {
		name, err := serverid.ParseID(s.ID)
		switch {
		case err != nil:
			return nil, nil, err
		case name == of:
			own = &s
		case name.Node == of.Node:
			others = append(others, s)
		}
	}
	return own, others, nil
}

func (m *membership) conf() (raft.Configuration, uint64, error) {
	conf, index := m.n.replica.committedConf()
	if index == 0 {
		return conf, 0, errors.New("the leader does not know its configuration yet")
	}
	return conf, index, nil
}

// configure adds or updates a server, provided that the configuration is still the one at index.
func (m *membership) configure(ctx context.Context, s raft.Server, index uint64) error {
	return m.commit(ctx, func(r *raft.Raft) raft.Future {
		if s.Suffrage == raft.Voter {
			return r.AddVoter(s.ID, s.Address, index, m.n.cfg.JoinTimeout)
		}
		return r.AddNonvoter(s.ID, s.Address, index, m.n.cfg.JoinTimeout)
	})
}

// commit makes one configuration change and waits for it, unless leadership is being transferred.
func (m *membership) commit(ctx context.Context, change func(*raft.Raft) raft.Future) error {
	if err := m.n.appends.enter(); err != nil {
		return err
	}
	defer m.n.appends.leave()
	return m.n.wait(ctx, change(m.n.raft.Load()))
}

// admit takes the next step for one server: add it, retire the identity it had
// before, promote it. Each change is conditional on the configuration it was
// decided on.
func (m *membership) admit(ctx context.Context, from serverid.Name, req transport.JoinRequest) (transport.JoinResponse, error) {
	conf, index, err := m.conf()
	if err != nil {
		return transport.JoinResponse{}, err
	}
	own, old, err := identities(conf, from)
	if err != nil {
		return transport.JoinResponse{}, err
	}
	if own != nil {
		return m.advance(ctx, *own, old, from, req, conf, index)
	}
	_, listed := m.n.cfg.peer(from.Node)
	req.Member = req.Member || m.removed[from.ID()]
	switch {
	case req.Member: // only an operator, or its own successor, takes a server out
		m.ask(from, req)
		return transport.JoinResponse{State: transport.JoinRemoved}, nil
	case !listed && len(old) == 0:
		m.ask(from, req)
		return transport.JoinResponse{State: transport.JoinRefused, Reason: fmt.Sprintf("node %s is neither a member nor in the peer list of the leader: 'holdfast member add %s' takes it in", from.Node, from.Node)}, nil
	}
	for _, s := range old {
		if err := m.gone(ctx, s, from); err != nil {
			m.ask(from, req)
			return transport.JoinResponse{}, err
		}
		if err := m.keepsQuorum(ctx, s, conf); err != nil {
			return transport.JoinResponse{}, err
		}
	}
	return transport.JoinResponse{State: transport.JoinNonvoter}, m.add(ctx, from, req.Addr, conf, index)
}

// ask remembers who was turned away, for the operator to see.
func (m *membership) ask(from serverid.Name, req transport.JoinRequest) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for id, a := range m.asking {
		if now.Sub(a.at) > askerFresh {
			delete(m.asking, id)
		}
	}
	if _, known := m.asking[from.Node]; known || len(m.asking) < maxAskers {
		m.asking[from.Node] = asker{server: from, addr: req.Addr, member: req.Member, at: now}
	}
}

// askers are the nodes that wait for an operator's word now, by id.
func (m *membership) askers() (list []asker) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.asking {
		if time.Since(a.at) <= askerFresh {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, func(a, b asker) int { return serverid.Compare(a.server, b.server) })
	return list
}

// add takes a server in as non-voter. It must answer where it says it is.
func (m *membership) add(ctx context.Context, who serverid.Name, addr string, conf raft.Configuration, index uint64) error {
	if n := others(conf, who.Node); n >= maxPeers {
		return fmt.Errorf("%w: the cluster has %d members already, and more only make each commit slower: remove one first", ErrRefused, n)
	}
	if _, err := m.answersAs(ctx, who, addr); err != nil {
		return err
	}
	m.n.log.Info("taking a node in as non-voter", "server", who.String(), "addr", addr)
	if err := m.configure(ctx, raft.Server{Suffrage: raft.Nonvoter, ID: who.ID(), Address: who.At(addr)}, index); err != nil {
		return fmt.Errorf("add %s: %w", who, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.asking, who.Node)
	return nil
}

// others counts the members but a node's own identities: one that has lost its disk is to have its place again.
func others(conf raft.Configuration, node string) (n int) {
	for _, s := range conf.Servers {
		if name, _, err := serverPeer(s); err != nil || name.Node != node {
			n++
		}
	}
	return n
}

// advance deals with a server that is in the configuration: a changed address is
// taken over, its former identity removed, and when it has caught up it gets its vote.
func (m *membership) advance(ctx context.Context, s raft.Server, old []raft.Server, from serverid.Name, req transport.JoinRequest, conf raft.Configuration, index uint64) (transport.JoinResponse, error) {
	r, addr := m.n.raft.Load(), from.At(req.Addr)
	switch {
	case s.Address != addr:
		now, err := m.answersAs(ctx, from, req.Addr)
		if err == nil {
			err = m.left(ctx, from, s, req.Addr, now.Run)
		}
		if err != nil {
			return transport.JoinResponse{}, err
		}
		m.n.log.Info("a node has a new address", "server", from.String(), "addr", req.Addr)
		if err := m.configure(ctx, raft.Server{Suffrage: s.Suffrage, ID: s.ID, Address: addr}, index); err != nil {
			return transport.JoinResponse{}, fmt.Errorf("change the address of %s: %w", from, err)
		}
	case s.Suffrage == raft.Voter:
	case len(old) > 0:
		return transport.JoinResponse{State: transport.JoinNonvoter}, m.retire(ctx, old[0], from, conf, index)
	case req.Applied+InFlight >= r.CommitIndex():
		return transport.JoinResponse{State: transport.JoinVoter}, m.promote(ctx, s, index)
	}
	if s.Suffrage == raft.Voter {
		return transport.JoinResponse{State: transport.JoinVoter}, nil
	}
	return transport.JoinResponse{State: transport.JoinNonvoter}, nil
}

// left checks that a server which runs at to is no longer where it was: a data directory that was copied
// makes two processes with one vote, and each would take the address from the other for ever.
// A process that was found out stays out while this node leads: it asks until the other is slow
// once, and it lacks what that one has acknowledged since.
func (m *membership) left(ctx context.Context, who serverid.Name, from raft.Server, to string, run uint64) error {
	_, peer, err := serverPeer(from)
	if err != nil {
		return err
	}
	if was, err := m.answersAs(ctx, who, peer.Addr); err == nil && was.Run != run {
		// A leader has all that is committed, whatever it was copied from.
		if who != m.n.id.Self && run != 0 && !slices.Contains(m.copies, run) {
			m.copies = append(m.copies[max(len(m.copies)+1-maxAskers, 0):], run)
		}
		return fmt.Errorf("%w: two processes run with copies of one data directory of %s, at %s and at %s: stop the one that was started by mistake, and remove its directory", ErrRefused, who.Node, peer.Addr, to)
	}
	if slices.Contains(m.copies, run) {
		return fmt.Errorf("%w: the process at %s has a copy of the data directory of %s, and the one at %s has gone on since: stop it; if the other is gone for good, start it with a new, empty directory and run 'holdfast member replace %s'", ErrRefused, to, who.Node, peer.Addr, who.Node)
	}
	return nil
}

// correctOwnAddress has the configuration say where this node is, if it has come from elsewhere.
func (n *Node) correctOwnAddress(ctx context.Context, own raft.Server) (problem string) {
	m, addr := n.member.Load(), n.id.Self.At(n.addr)
	switch {
	case own.Address == addr:
		return ""
	case m == nil: // the leader has found it, but who leads next may not
		return n.leftOut(ctx, n.probeAll(ctx), true)
	}
	err := m.do(ctx, func(ctx context.Context) error {
		_, index, err := m.conf()
		if err != nil {
			return err
		}
		if err := m.left(ctx, n.id.Self, own, n.addr, n.run); err != nil {
			return err
		}
		n.log.Info("this node leads, and has a new address", "addr", n.addr)
		return m.configure(ctx, raft.Server{Suffrage: raft.Voter, ID: own.ID, Address: addr}, index)
	})
	if err != nil {
		return fmt.Sprintf("its new address to be known to the others (%v)", err)
	}
	return ""
}

func (m *membership) promote(ctx context.Context, s raft.Server, index uint64) error {
	m.n.log.Info("giving a node its vote: it has caught up", "server", string(s.ID))
	if err := m.configure(ctx, raft.Server{Suffrage: raft.Voter, ID: s.ID, Address: s.Address}, index); err != nil {
		return fmt.Errorf("promote %s: %w", s.ID, err)
	}
	return nil
}

// retire removes the identity that a node had before it lost its disk. The new one
// is a member already, but has no vote while the old one has: a node id never has two.
func (m *membership) retire(ctx context.Context, old raft.Server, successor serverid.Name, conf raft.Configuration, index uint64) error {
	if err := m.keepsQuorum(ctx, old, conf); err != nil {
		return err
	}
	m.n.log.Warn("removing the old identity of a node that lost its data directory", "old", string(old.ID), "new", successor.String())
	return m.remove(ctx, old, index)
}

func (m *membership) remove(ctx context.Context, s raft.Server, index uint64) error {
	m.removed[s.ID] = true
	if err := m.commit(ctx, func(r *raft.Raft) raft.Future { return r.RemoveServer(s.ID, index, m.n.cfg.JoinTimeout) }); err != nil {
		return fmt.Errorf("remove %s: %w", s.ID, err)
	}
	return nil
}

// gone checks that an old identity is no more: the address configured for it must
// answer as its successor. Then the old disk is no longer there, and nothing live
// is removed.
func (m *membership) gone(ctx context.Context, old raft.Server, successor serverid.Name) error {
	name, peer, err := serverPeer(old)
	if err != nil {
		return err
	}
	if _, err := m.answersAs(ctx, successor, peer.Addr); err != nil {
		return fmt.Errorf("%s is still a member and is not known to be gone: %w; if it is, 'holdfast member replace %s'", name, err, name.Node)
	}
	return nil
}

// answersAs checks who answers at an address.
func (m *membership) answersAs(ctx context.Context, want serverid.Name, hostport string) (transport.ProbeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	ans, err := m.n.stream.Probe(ctx, want.Node, hostport)
	if err != nil {
		return ans, fmt.Errorf("%s does not answer as %s: %s", hostport, want, shortErr(err))
	}
	if ans.Server != want {
		return ans, fmt.Errorf("%s answers as %s, not as %s", hostport, ans.Server, want)
	}
	return ans, nil
}

// keepsQuorum refuses a removal after which the voters that answer now, and have the log, would be
// no majority of the rest. One that still needs a snapshot would keep all others waiting for it.
func (m *membership) keepsQuorum(ctx context.Context, gone raft.Server, conf raft.Configuration) error {
	if gone.Suffrage != raft.Voter {
		return nil
	}
	voters, alive, commit := 0, 0, m.n.raft.Load().CommitIndex()
	var ask []Peer
	want := map[string]serverid.Name{}
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter || s.ID == gone.ID {
			continue
		}
		voters++
		if s.ID == m.n.id.Self.ID() {
			alive++
			continue
		}
		name, peer, err := serverPeer(s)
		if err != nil {
			return err
		}
		ask, want[peer.ID] = append(ask, peer), name
	}
	for _, p := range m.n.probeEach(ctx, ask) {
		if p.err == nil && p.ans.Server == want[p.peer.ID] && p.ans.LastIndex+InFlight >= commit {
			alive++
		}
	}
	if voters == 0 {
		return fmt.Errorf("%w: %s is the last voter: without it there is no cluster", ErrRefused, gone.ID)
	}
	if need := voters/2 + 1; alive < need {
		return fmt.Errorf("%w: removing %s would lose the quorum: of the %d other voters %d answer and have caught up, %d are needed", ErrRefused, gone.ID, voters, alive, need)
	}
	return nil
}
