package failover

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// Config holds a node's settings. Those without a comment are described in cluster.Config.
type Config struct {
	Self   serverid.Name
	Place  int    // of this node in the peer list, from 0
	MaxLag uint64 // how many entries a voter may lack and still count as up to date

	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration
	PeerTimeout      time.Duration
	LeaderHandover   bool
}

// Env is all that the rules know of their node, and all that they can do to it.
type Env struct {
	Config
	Log       *slog.Logger
	Raft      Raft
	Transport Transport
	Stream    Stream
	Peers     PeerMonitor
	Prober    Prober
	Appends   AppendGate

	LatestFsync  func() (took, idle time.Duration)
	LastTakeover func() (node string)    // whose Takeover was applied last
	TimeoutNow   func(raft.Server) error // sends that RPC, and waits for the response
	NoticeLoss   func()                  // returns when the front end knows of a lost leadership
	NewEpoch     func()                  // makes a leader commit another Takeover
	Spawn        func(func()) bool       // starts a goroutine, unless the node is stopping
}

// Raft is the state of the node's replica. A leader that has stepped down counts as deposed, even while Raft's main
// loop waits for the disk and does not know that. No method blocks.
type Raft interface {
	Term() uint64
	// Deposed reports whether this node no longer leads in the given term.
	Deposed(term uint64) bool
	// Leader returns empty strings if there is none.
	Leader() (raft.ServerAddress, raft.ServerID)
	// VotesUnder reports whether this node is a voter that follows the given leader.
	VotesUnder(leader raft.ServerID) bool
	Servers() []raft.Server
	Voters() int
	LastIndex() uint64
	CommitIndex() uint64
	// Instance returns nil before the node has started.
	Instance() Instance
}

// Instance is the part of a [raft.Raft] that shows and sets its own timers.
type Instance interface {
	State() raft.RaftState
	LastContact() time.Time
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
	ReloadableConfig() raft.ReloadableConfig
	ReloadConfig(raft.ReloadableConfig) error
}

// Transport is a part of a [transport.Transport].
type Transport interface {
	MatchIndex(id raft.ServerID, term uint64) uint64
	Unreachable(raft.ServerID) bool
	LastAnswer(raft.ServerID) time.Time
	LastHeartbeat() time.Time
	LastPreVote() time.Time

	StepDown(term uint64)
	Abstain(time.Duration)
	Campaign(leader raft.ServerID)
	EndCandidacy()
}

// Stream is a part of a [transport.Stream].
type Stream interface {
	Disconnects() <-chan struct{}
	ConnectedFrom(raft.ServerID) bool
	Probe(ctx context.Context, node, hostport string) (transport.ProbeResponse, error)
}

// A PeerMonitor pings the other voters in the background. No method waits for them.
type PeerMonitor interface {
	// Links returns a copy of the links to all other voters.
	Links() []Link
	PingNow()
	// Announce sends them the description of a handover.
	Announce(text string)
}

// A Prober asks the voters for their current state.
type Prober interface {
	// Answer returns what this node answers to a probe.
	Answer() transport.ProbeResponse
	// OtherVoters probes those that include selects, and returns those that answer.
	OtherVoters(ctx context.Context, include func(raft.ServerID) bool) []Voter
}

// A Voter is another voting member, with its answer to a probe.
type Voter struct {
	raft.Server
	Answer transport.ProbeResponse
}

// An AppendGate admits a leader's new log entries.
type AppendGate interface {
	// Idle reports whether no entry is in flight.
	Idle() bool
	SetPaused(bool)
}

// reachable reports whether a peer has answered this node's last heartbeat.
func (e *Env) reachable(peer raft.ServerID) bool { return !e.Transport.Unreachable(peer) }
