package failover

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// A node's defaults.
const (
	heartbeatTimeout = 250 * time.Millisecond
	electionTimeout  = heartbeatTimeout
	peerTimeout      = 2 * time.Second
	maxLag           = 128
)

// The state in which a test begins.
const (
	firstTerm = 7
	lastIndex = 1000
)

// fakeNode is the whole Env of n1, which at first leads the healthy voters n2 and n3. It has no locks: a test that
// starts a goroutine calls synctest.Wait before it touches the node again.
type fakeNode struct {
	env    *Env
	n2, n3 *fakePeer

	leader        raft.Server
	configuration []raft.Server // nil for all three as voters
	instance      fakeInstance
	inFlight      bool // an entry is not committed yet
	lastHeartbeat time.Time
	lastPreVote   time.Time

	// What the rules have done.
	actions       []string
	abstainFor    time.Duration
	appendsPaused bool
	pings         int
	announced     []string
}

// fakePeer is another voter.
type fakePeer struct {
	raft.Server
	answer       transport.ProbeResponse
	probeErr     error
	connected    bool // to n1
	noHeartbeats bool
	noPings      bool
	lastAnswer   time.Time
}

func nameOf(node string) serverid.Name { return serverid.Name{Node: node, Incarnation: 1} }

func server(node string) raft.Server {
	return raft.Server{ID: nameOf(node).ID(), Address: nameOf(node).At(node + ":7421")}
}

// healthyState is that of a voter that reaches n1 and one more node.
func healthyState() quorum.State {
	return quorum.State{Links: map[string]quorum.Link{"n1": {}, "third": {}}}
}

func newPeer(node string) *fakePeer {
	return &fakePeer{Server: server(node), answer: transport.ProbeResponse{
		Server: nameOf(node), Term: firstTerm, LastIndex: lastIndex, Applied: lastIndex, State: new(healthyState()),
	}}
}

func newNode() *fakeNode {
	n := &fakeNode{n2: newPeer("n2"), n3: newPeer("n3"), leader: server("n1")}
	n.instance.config = raft.ReloadableConfig{HeartbeatTimeout: heartbeatTimeout, ElectionTimeout: electionTimeout}
	n.env = &Env{
		Config: Config{
			Self: nameOf("n1"), MaxLag: maxLag, LeaderHandover: true,
			HeartbeatTimeout: heartbeatTimeout, ElectionTimeout: electionTimeout, PeerTimeout: peerTimeout,
		},
		Log:  slog.New(slog.DiscardHandler),
		Raft: n, Transport: n, Stream: n, Peers: n, Prober: n, Appends: n,
		LatestFsync:  func() (took, idle time.Duration) { return 0, 0 },
		LastTakeover: func() string { return serverid.NodeOf(n.leader.ID) },
		TimeoutNow:   n.elect,
		NoticeLoss:   func() {},
		NewEpoch:     func() { n.record("new epoch") },
		Spawn: func(f func()) bool {
			go f()
			synctest.Wait()
			return true
		},
	}
	return n
}

// simulate runs a subtest on a new node, in virtual time.
func simulate(t *testing.T, name string, test func(*testing.T, *fakeNode)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newNode()) })
	})
}

func (n *fakeNode) record(action string) { n.actions = append(n.actions, action) }

// expect checks the actions since its last call.
func (n *fakeNode) expect(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(n.actions, want) {
		t.Errorf("actions: %q, want %q", n.actions, want)
	}
	n.actions = nil
}

// elect is a TimeoutNow that succeeds, unless new entries could leave the target behind.
func (n *fakeNode) elect(to raft.Server) error {
	if n.appendsPaused {
		n.record("elect " + serverid.NodeOf(to.ID))
		n.leader = to
	}
	return nil
}

func (n *fakeNode) peers() []*fakePeer {
	return slices.DeleteFunc([]*fakePeer{n.n2, n.n3}, func(p *fakePeer) bool { return p == nil })
}

func (n *fakeNode) peer(id raft.ServerID) *fakePeer {
	if id == n.n2.ID {
		return n.n2
	}
	return n.n3
}

func (n *fakeNode) Term() uint64                                { return firstTerm }
func (n *fakeNode) Deposed(uint64) bool                         { return n.leader != server("n1") }
func (n *fakeNode) Leader() (raft.ServerAddress, raft.ServerID) { return n.leader.Address, n.leader.ID }
func (n *fakeNode) VotesUnder(id raft.ServerID) bool            { return id == n.leader.ID }
func (n *fakeNode) Voters() int                                 { return 1 + len(n.peers()) }
func (n *fakeNode) LastIndex() uint64                           { return lastIndex }
func (n *fakeNode) CommitIndex() uint64                         { return lastIndex }
func (n *fakeNode) Instance() Instance                          { return &n.instance }

func (n *fakeNode) Servers() []raft.Server {
	if n.configuration != nil {
		return n.configuration
	}
	return []raft.Server{server("n1"), n.n2.Server, n.n3.Server}
}

func (n *fakeNode) MatchIndex(id raft.ServerID, _ uint64) uint64 { return n.peer(id).answer.LastIndex }
func (n *fakeNode) Unreachable(id raft.ServerID) bool            { return n.peer(id).noHeartbeats }
func (n *fakeNode) LastAnswer(id raft.ServerID) time.Time        { return n.peer(id).lastAnswer }
func (n *fakeNode) LastHeartbeat() time.Time                     { return n.lastHeartbeat }
func (n *fakeNode) LastPreVote() time.Time                       { return n.lastPreVote }
func (n *fakeNode) Abstain(d time.Duration)                      { n.abstainFor = d }
func (n *fakeNode) Campaign(raft.ServerID)                       { n.record("campaign") }
func (n *fakeNode) EndCandidacy()                                { n.record("end candidacy") }

func (n *fakeNode) StepDown(uint64) {
	n.record("step down")
	n.leader = raft.Server{}
}

func (n *fakeNode) Disconnects() <-chan struct{}        { return nil }
func (n *fakeNode) ConnectedFrom(id raft.ServerID) bool { return n.peer(id).connected }

func (n *fakeNode) Probe(ctx context.Context, node, _ string) (transport.ProbeResponse, error) {
	if ctx.Err() != nil {
		return transport.ProbeResponse{}, ctx.Err()
	}
	p := n.peer(server(node).ID)
	return p.answer, p.probeErr
}

func (n *fakeNode) PingNow()             { n.pings++ }
func (n *fakeNode) Announce(text string) { n.announced = append(n.announced, text) }

func (n *fakeNode) Links() (links []Link) {
	for _, p := range n.peers() {
		link := Link{Server: p.Server, Node: p.answer.Server.Node, State: *p.answer.State, Reports: true}
		if !p.noPings {
			link.Answered = time.Now()
		}
		links = append(links, link)
	}
	return links
}

func (n *fakeNode) Answer() transport.ProbeResponse {
	return transport.ProbeResponse{LastIndex: lastIndex}
}

func (n *fakeNode) OtherVoters(_ context.Context, include func(raft.ServerID) bool) (voters []Voter) {
	for _, p := range n.peers() {
		if include(p.ID) && p.probeErr == nil {
			voters = append(voters, Voter{p.Server, p.answer})
		}
	}
	return voters
}

func (n *fakeNode) Idle() bool            { return !n.inFlight }
func (n *fakeNode) SetPaused(paused bool) { n.appendsPaused = paused }

// fakeInstance is a follower of n2, unless a test sets another state.
type fakeInstance struct {
	state       raft.RaftState
	lastContact time.Time
	config      raft.ReloadableConfig
	checks      int // of the heartbeat timeout
}

func (r *fakeInstance) State() raft.RaftState                   { return r.state }
func (r *fakeInstance) LastContact() time.Time                  { return r.lastContact }
func (r *fakeInstance) ReloadableConfig() raft.ReloadableConfig { return r.config }

func (r *fakeInstance) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	return server("n2").Address, server("n2").ID
}

func (r *fakeInstance) ReloadConfig(c raft.ReloadableConfig) error {
	if c.HeartbeatTimeout < r.config.HeartbeatTimeout {
		r.checks++
	}
	r.config = c
	return nil
}
