package transport

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
)

// RaftState is what a Transport reads of its node's Raft state. The methods do not block. They run outside
// raft's main loop: docs/internals/raft-workarounds.md says why each use is free of races.
type RaftState interface {
	// Term returns the current term.
	Term() uint64
	// CommitIndex returns the highest index known to be committed.
	CommitIndex() uint64
	// Members returns the size of the latest configuration.
	Members() int
	// Voters returns how many of them vote.
	Voters() int
	// VoteTime returns how long a peer with a working disk needs to save a vote, and otherwise 0.
	VoteTime(peer raft.ServerID) time.Duration
	// SuspendElectionTimeout keeps the current election from timing out, or ends that.
	SuspendElectionTimeout(suspend bool)
	// IsCandidate reports whether the node is campaigning.
	IsCandidate() bool
	// Leads reports whether the node is the leader and the peer is in its configuration.
	Leads(peer raft.ServerID) bool
	// VotesUnder reports whether the node is a voter that follows the given leader.
	VotesUnder(leader raft.ServerID) bool
	// SuspectedLeader returns the node's leader if the heartbeat timeout has expired, otherwise "".
	SuspectedLeader() raft.ServerAddress
	// VoterID returns the candidate's ID if it is a known voter, otherwise that of any voter.
	VoterID(candidate []byte) []byte
}

// LocalLog is what a Transport needs of its node's log and snapshots.
type LocalLog interface {
	// SnapshotIndex returns the last index that a local snapshot covers.
	SnapshotIndex() uint64
	// HasEntry reports whether the log or a snapshot holds a committed entry and all before it.
	HasEntry(index, term uint64) bool
	// ExtendBatch appends the entries that follow a batch that raft has cut short, until it has more than the given number of bytes.
	ExtendBatch(batch []*raft.Log, bytes int) []*raft.Log
	// WaitDurable returns once the log is durable up to index. It fails if that will never happen or stop closes.
	WaitDurable(index uint64, stop <-chan struct{}) error
	// WithoutOwnSnapshot runs f while the node takes no snapshot, or not at all if stop closes first.
	WithoutOwnSnapshot(stop <-chan struct{}, f func())
	// TrackReceive wraps an incoming snapshot so that reading it counts as progress of raft's main loop.
	TrackReceive(io.Reader) io.Reader
	// CheckConfiguration is called after each RPC that may have changed the configuration, before the next.
	CheckConfiguration()
}

// Timeouts are the timeouts of a Transport.
type Timeouts struct {
	Heartbeat time.Duration // raft's HeartbeatTimeout
	RPC       time.Duration // I/O deadline of one RPC
}

// Transport implements raft.Transport and raft.WithPreVote. Closing it closes the Stream.
type Transport struct {
	*raft.NetworkTransport // receives RPCs; those of this node go through pools

	// Sending, if a test sets it, sees each AppendEntries after its batch has been sized.
	Sending func(*raft.AppendEntriesRequest)

	state       RaftState
	log         LocalLog
	pools       pools
	appends     stepDownFilter
	heartbeater *heartbeater
	ballot      ballot

	interval     time.Duration // between heartbeats
	rpcTimeout   time.Duration
	stallTimeout time.Duration // for one read of an incoming snapshot
	disconnect   func(raft.ServerID)
	done         <-chan struct{} // closed when the node stops

	incoming   chan raft.RPC         // to raft's main loop
	responses  chan raft.RPCResponse // from raft's main loop
	heartbeats chan raft.RPC         // received, and not yet seen by raft
	local      chan raft.RPC         // from this node itself

	stepDowns chan struct{} // see StepDowns

	leaderCommit  atomic.Uint64
	lastAppend    atomicTime
	lastHeartbeat atomicTime
	lastPreVote   atomicTime

	mu    sync.Mutex
	peers map[raft.ServerID]*follower // guarded by mu, including the values
}

// snapshotBytesPerTimeout extends the RPC timeout of InstallSnapshot once per this many bytes.
const snapshotBytesPerTimeout = 32 << 10

// New returns a Transport over s.
func New(s *Stream, timeouts Timeouts, state RaftState, log LocalLog) *Transport {
	logger := logging.NewRaftLogger(s.cfg.Logger)
	networkOver := func(layer raft.StreamLayer) *raft.NetworkTransport {
		network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: layer, MaxPool: pooledConns, Timeout: timeouts.RPC, Logger: logger,
		})
		network.TimeoutScale = snapshotBytesPerTimeout
		return network
	}

	t := wrap(networkOver(s), timeouts, s.done, state, log)
	t.pools.open = func() *raft.NetworkTransport { return networkOver(dialOnly{s}) }
	t.disconnect = s.disconnect
	t.heartbeater.onAnswer = t.recordRPC
	t.heartbeater.maxInFlight = func() int { return heartbeatsWithin(s.cfg.MaxConns, state.Members()) }
	return t
}

// wrap returns a Transport over network, without the parts that need a Stream.
func wrap(network *raft.NetworkTransport, timeouts Timeouts, done <-chan struct{}, state RaftState, log LocalLog) *Transport {
	t := &Transport{
		NetworkTransport: network,
		state:            state,
		log:              log,
		ballot:           ballot{state: state},

		interval:     heartbeatInterval(timeouts.Heartbeat),
		rpcTimeout:   timeouts.RPC,
		stallTimeout: 5 * timeouts.RPC,
		done:         done,

		incoming:   make(chan raft.RPC),
		responses:  make(chan raft.RPCResponse, 1),
		heartbeats: make(chan raft.RPC, 1),
		local:      make(chan raft.RPC),
		stepDowns:  make(chan struct{}, 1),
		peers:      make(map[raft.ServerID]*follower),
	}
	t.pools.open = func() *raft.NetworkTransport { return network }
	t.pools.byAddress = make(map[raft.ServerAddress]*raft.NetworkTransport)
	t.appends.network = &t.pools
	t.heartbeater = newHeartbeater(&t.appends, timeouts.Heartbeat, done)
	return t
}

// errDeposed rejects a request built in an earlier term. Raft reads the log and the snapshots for a request
// without a lock, so a deposed leader may have read its successor's data into it. A node raises its term
// before it changes its log, so a request of the current term is consistent.
var errDeposed = errors.New("this node is no longer the leader")

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if IsHeartbeat(req) {
		err := t.heartbeater.send(id, target, req, resp)
		if errors.Is(err, errDeposed) { // this node has stepped down, which says nothing about the peer
			return err
		}
		t.setReachable(id, err == nil)
		if err == nil {
			t.handleAnswer(id, req.Term, resp.Term)
		}
		return err
	}

	// Size the batch in bytes. Extend it only if it follows what the peer has acknowledged: any other may be rejected.
	limit := t.batchLimit(id)
	if len(req.Entries) > 0 && t.MatchIndex(id, req.Term) == req.PrevLogEntry {
		req.Entries = t.log.ExtendBatch(req.Entries, limit)
	}
	// This check must follow the last read of the log; see errDeposed.
	if req.Term < t.state.Term() {
		return errDeposed
	}
	truncated := truncateEntries(req, limit)

	sent := time.Now()
	if t.Sending != nil {
		t.Sending(req)
	}
	err := t.appends.AppendEntries(id, target, req, resp)
	t.adaptBatchLimit(id, len(req.Entries), truncated, time.Since(sent), err)

	batchTimedOut := err != nil && len(req.Entries) > 0 && time.Since(sent) >= t.rpcTimeout
	if batchTimedOut && !t.Unreachable(id) {
		// Heartbeats pass and entries do not. A request without entries keeps raft's backoff from growing, and tells the
		// follower that it is behind.
		req.Entries = nil
		err = t.appends.AppendEntries(id, target, req, resp)
	}
	if err == nil {
		t.handleAnswer(id, req.Term, resp.Term)
	}
	if err != nil || !resp.Success {
		return t.holdUntilReachable(id, err)
	}

	last := req.PrevLogEntry + uint64(len(req.Entries))
	t.recordMatch(id, req.Term, last)
	t.recordRPC(id, time.Since(sent))
	if len(req.Entries) > 0 {
		// Raft counts the leader's copy toward the quorum before its fsync has finished. It must not learn of the
		// follower's copy until then, or it could commit entries that are not durable on a quorum.
		err = t.log.WaitDurable(last, t.done)
		t.throttle(req)
	}
	return err
}

// AppendEntriesPipeline implements raft.Transport. One request at a time is cheaper: entries accumulate for
// the next while it is in flight, and a pipeline passes every response through two more goroutines.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// InstallSnapshot implements raft.Transport.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if req.Term < t.state.Term() || t.SteppedDown(req.Term) {
		return errDeposed
	}

	err := t.pools.to(target).InstallSnapshot(id, target, req, resp, data)
	if err == nil {
		t.handleAnswer(id, req.Term, resp.Term)
	}
	return t.holdUntilReachable(id, err)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.ballot.abstains() {
		return nil // not granted
	}

	t.ballot.beginPreVote(req)
	err := t.retryStaleConns(func() error { return t.pools.to(target).RequestPreVote(id, target, req, resp) })
	resp.Granted = err == nil && resp.Granted && t.ballot.countPreVote(id, req)

	if resp.Granted {
		// countPreVote may have suspended the election timeout, which raft's main loop learns from a channel. If this
		// response were ready too, its select would pick at random. It must see the suspension first, or the old timer
		// expires while it saves its vote.
		time.Sleep(time.Millisecond)
	}
	return err
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.ballot.beginVote(req)
	ask := func() error { return t.pools.to(target).RequestVote(id, target, req, resp) }
	err := t.retryStaleConns(ask)
	if err != nil && t.ballot.awaits(id, req.Term) {
		// The ask again rule: the voter's fsyncs may outlast one RPC, and it repeats a vote that it has saved.
		err = ask()
	}

	t.ballot.countVote(id, req.Term, err == nil && resp.Granted)
	return err
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.retryStaleConns(func() error { return t.pools.to(target).TimeoutNow(id, target, req, resp) })
}

// retryStaleConns retries an RPC that fails immediately, once per pooled connection. After a peer restarts,
// every pooled connection to it is dead. Raft sends each vote request only once, so without the retry a dead
// connection would cost a whole election round.
func (t *Transport) retryStaleConns(rpc func() error) (err error) {
	for range pooledConns + 1 {
		start := time.Now()
		err = rpc()
		if err == nil || time.Since(start) > t.interval { // a dead pooled connection fails faster than that
			return err
		}
	}
	return err
}
