package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// MaxMembers bounds the size of a cluster: more voters only make each commit slower.
const MaxMembers = 9

// Package cluster exports and describes these errors.
var (
	ErrNotLeader = errors.New("not the leader")
	ErrRefused   = failover.ErrRefused
)

// Config is what a Changer needs of its node.
type Config struct {
	Self        serverid.Name
	Listed      map[string]string // the peer list, by node ID
	JoinTimeout time.Duration     // limit for one step of a change
	// HeartbeatTimeout is the silence that the operator accepts from a working node.
	HeartbeatTimeout time.Duration

	Replica     *replica.Replica
	Prober      *peers.Prober
	EverMembers *peers.EverMembers
	Stream      *transport.Stream
	Dialer      *tcp.Dialer // the one that Stream uses

	Log      *slog.Logger
	Warnings *logging.Limiter
}

// Changer changes the configuration. It exists only on a leader, from its Takeover until leadership
// ends. A single loop makes one change at a time.
type Changer struct {
	cfg   Config
	ctx   context.Context // ends with the leader's term
	calls chan func()     // the changes that wait for the loop

	mu      sync.Mutex
	pending map[string]PendingJoiner // guarded by mu; by node ID; rejected and still retrying

	// removed holds the servers that this leader has removed. A join request that such a server sent
	// before it knew that it was a member may still arrive, and must not add it again. Only the loop uses
	// it.
	removed map[raft.ServerID]bool
	// clones holds the run IDs of processes that ran on a copy of a data directory while the original was
	// running. Only the loop uses it.
	clones []uint64
}

// NewChanger returns the Changer of one term, with which ctx ends.
func NewChanger(ctx context.Context, cfg Config) *Changer {
	return &Changer{cfg: cfg, ctx: ctx, calls: make(chan func()), pending: map[string]PendingJoiner{}, removed: map[raft.ServerID]bool{}}
}

// Run is the loop that makes the changes.
func (m *Changer) Run() {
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
func (m *Changer) do(ctx context.Context, f func(context.Context) error) error {
	res := make(chan error, 1)
	call := func() {
		ctx, cancel := context.WithTimeout(ctx, m.cfg.JoinTimeout)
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

// conf returns the committed configuration and its index, on which the next change must be conditional.
func (m *Changer) conf() (raft.Configuration, uint64, error) {
	conf, index := m.cfg.Replica.Applier().CommittedConf()
	if index == 0 {
		return conf, 0, errors.New("the leader does not know its configuration yet")
	}
	return conf, index, nil
}

// configure adds or updates a server, provided that the configuration is still the one at index.
func (m *Changer) configure(ctx context.Context, s raft.Server, index uint64) error {
	return m.cfg.Replica.ChangeConfiguration(ctx, func(r *raft.Raft) raft.Future {
		if s.Suffrage == raft.Voter {
			return r.AddVoter(s.ID, s.Address, index, m.cfg.JoinTimeout)
		}
		return r.AddNonvoter(s.ID, s.Address, index, m.cfg.JoinTimeout)
	})
}

// add adds a server as a non-voter. The server must answer a probe at addr.
func (m *Changer) add(ctx context.Context, server serverid.Name, addr string, conf raft.Configuration, index uint64) error {
	if n := countOtherMembers(conf, server.Node); n >= MaxMembers {
		return fmt.Errorf("%w: the cluster already has the maximum of %d members (more only slow down commits): remove one first", ErrRefused, n)
	}
	if _, err := m.probeAs(ctx, server, addr); err != nil {
		return err
	}

	m.cfg.Log.Info("adding a non-voter", "server", server.String(), "addr", addr)
	if err := m.configure(ctx, raft.Server{Suffrage: raft.Nonvoter, ID: server.ID(), Address: server.At(addr)}, index); err != nil {
		return fmt.Errorf("add %s: %w", server, err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.pending, server.Node)
	return nil
}

// catchUpTime is how long a non-voter may take to receive what is committed now, and still count as caught up.
const catchUpTime = time.Second

// checkCaughtUp verifies that a non-voter reaches the present commit index soon (Raft thesis, 4.2.1). Under load, a
// distant node never reaches the index that is current when its answer arrives.
func (m *Changer) checkCaughtUp(ctx context.Context, s raft.Server) error {
	name, peer, err := peers.FromServer(s)
	if err != nil {
		return err
	}

	commit := m.cfg.Replica.CommitIndex()
	term := m.cfg.Replica.Term()
	sleep.Until(ctx, catchUpTime, func() bool { return m.cfg.Replica.Transport().MatchIndex(s.ID, term) >= commit })

	// The match index shows only what the server has stored. The probe shows what it has applied.
	resp, err := m.cfg.Stream.Probe(ctx, name.Node, peer.Addr)
	if err != nil {
		return fmt.Errorf("%w: %s does not answer at %s: %s", ErrRefused, name.Node, peer.Addr, peers.ShortErr(err))
	}
	if resp.Server != name || resp.Applied+replica.InFlight < commit {
		return fmt.Errorf("%w: %s is at entry %d of %d: it is promoted when it has caught up", ErrRefused, name.Node, resp.Applied, commit)
	}
	return nil
}

// promote makes a non-voter a voter. The caller has checked that it has caught up.
func (m *Changer) promote(ctx context.Context, s raft.Server, index uint64) error {
	m.cfg.Log.Info("promoting a non-voter that has caught up", "server", string(s.ID))
	if err := m.configure(ctx, raft.Server{Suffrage: raft.Voter, ID: s.ID, Address: s.Address}, index); err != nil {
		return fmt.Errorf("promote %s: %w", s.ID, err)
	}
	return nil
}

// retire removes the incarnation that a node had before it lost its disk. The successor is already a
// member but stays a non-voter until then, so a node ID never has two votes.
func (m *Changer) retire(ctx context.Context, old raft.Server, successor serverid.Name, conf raft.Configuration, index uint64) error {
	if err := m.checkQuorumWithout(ctx, old, conf); err != nil {
		return err
	}
	m.cfg.Log.Warn("removing the old identity of a node that lost its data directory", "old", string(old.ID), "new", successor.String())
	return m.remove(ctx, old, index)
}

// remove takes a server out of the configuration. The caller has checked that a quorum remains.
func (m *Changer) remove(ctx context.Context, s raft.Server, index uint64) error {
	m.removed[s.ID] = true
	err := m.cfg.Replica.ChangeConfiguration(ctx, func(r *raft.Raft) raft.Future {
		return r.RemoveServer(s.ID, index, m.cfg.JoinTimeout)
	})
	if err != nil {
		return fmt.Errorf("remove %s: %w", s.ID, err)
	}
	return nil
}

// probeAs probes hostport and verifies that the expected server answers.
func (m *Changer) probeAs(ctx context.Context, want serverid.Name, hostport string) (transport.ProbeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.ProbeTimeout)
	defer cancel()

	resp, err := m.cfg.Stream.Probe(ctx, want.Node, hostport)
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
func (m *Changer) checkQuorumWithout(ctx context.Context, leaving raft.Server, conf raft.Configuration) error {
	if leaving.Suffrage != raft.Voter {
		return nil
	}

	remaining := 0
	caughtUp := 0
	commit := m.cfg.Replica.Raft().CommitIndex() // read before probing, or the voters would appear to lag
	var ask []peers.Peer
	expected := map[string]serverid.Name{}
	for _, s := range conf.Servers {
		if s.Suffrage != raft.Voter || s.ID == leaving.ID {
			continue
		}
		remaining++
		if s.ID == m.cfg.Self.ID() {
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

	// A refusal is final, so a voter that is slow but that Raft can rely on gets the time to answer. A dead one uses
	// all of that time, so half of the step's limit is kept for the removal itself.
	timeout := max(peers.ProbeTimeout, min(m.cfg.HeartbeatTimeout, m.cfg.JoinTimeout/2))
	for _, p := range peers.Concurrently(ctx, timeout, ask, m.cfg.Prober.One) {
		answered := p.Err == nil && p.Resp.Server == expected[p.Peer.ID] // another incarnation does not have its vote
		if answered && p.Resp.LastIndex+replica.InFlight >= commit {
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
