package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
	"github.com/holdfast-lock/holdfast/cluster/internal/membership"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// FrontEnd serves clients on top of a Node. Its methods are called sequentially from one goroutine. They
// must return promptly, because no other leadership change is processed meanwhile.
type FrontEnd interface {
	// Lead begins a term. This node's Takeover is the log entry at index epoch and has been applied, as
	// has every earlier committed entry. base is the cluster clock that the Takeover returned; new entries
	// are timestamped from it.
	Lead(epoch uint64, base time.Duration)
	// Follow ends the term. It is called once per Lead.
	Follow()
}

// trackingFrontEnd is a FrontEnd that tracks client reachability. With any other, a leader cannot notice that its
// clients no longer reach it.
type trackingFrontEnd interface{ Audience() *audience.Tracker }

// Node is one member of the cluster. Open, Start, then Shutdown; a Node is not
// reused.
type Node struct {
	cfg   Config
	opt   options
	log   *slog.Logger
	id    *storage.Identity
	addr  string // the peer address that other nodes dial
	runID uint64 // random; distinguishes this process from one on a copy of its data directory
	table *fsm.Table

	replica replica.Replica
	store   *storage.Store // the replica's
	started time.Time

	dialer    *tcp.Dialer
	stream    *transport.Stream
	transport *transport.Transport
	warnings  logging.Limiter
	outbound  raft.Transport // transport, or a test's wrapper around it

	// Each part has its own state. See "Files" in doc.go.
	identity  *replica.IdentityWriter
	origin    *peers.OriginRecord
	members   *peers.EverMembers
	joiner    *joiner
	readiness *readiness
	replay    *replica.Replay
	shutdown  *gracefulShutdown
	discovery *discovery
	prober    *peers.Prober
	httpAddrs *peers.HTTPAddrs
	monitor   *peerMonitor
	health    *healthMeter
	lead      *leadership
	watchdog  *replica.Watchdog
	others    *otherClusters
	clients   *audience.Tracker // set by Start

	// The rules for leader changes.
	elections *failover.ElectionTimer
	crashes   *failover.CrashDetector
	transfers *failover.Transfers
	handovers *failover.Handovers
	watch     *leaderWatch

	notify chan bool // raft's leadership changes

	ctx    context.Context // ends with Shutdown
	cancel context.CancelFunc

	leading        atomic.Bool                        // between Lead and Follow
	membership     atomic.Pointer[membership.Changer] // nil unless leading
	forwardHandler atomic.Pointer[RelayFunc]          // nil = forwarded requests are rejected
	restoring      atomic.Bool                        // a call of Restore is in progress

	mu       sync.Mutex
	stopping bool           // guarded by mu: no new goroutines
	wg       sync.WaitGroup // this package's goroutines; Add under mu
	stopOnce sync.Once
	stopErr  error
}

// options are for this package's tests.
type options struct {
	hook    storage.Hook
	trans   func(*transport.Transport) raft.Transport // wraps outbound RPCs
	handler func(transport.Handler) transport.Handler // wraps the handler of peer requests

}

// Open validates the configuration, opens or creates the data directory, and listens on the peer port. The
// node sends and answers nothing until Start. Each error is one line that includes a remedy.
func Open(cfg Config) (*Node, error) { return open(cfg, options{}) }

func open(cfg Config, opt options) (_ *Node, err error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}

	ln := cfg.PeerListener // closed on any error, as is one that is created below
	defer func() {
		if err != nil && ln != nil {
			_ = ln.Close()
		}
	}()

	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.fillDerived()

	own, _ := cfg.peer(cfg.NodeID)
	n := &Node{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), addr: own.Addr, table: seeded.NewTable(),
		opt: opt, notify: make(chan bool, 64),
	}
	n.identity = replica.NewIdentityWriter(&n.replica)
	n.runID = rand.Uint64()
	n.health = &healthMeter{n: n}
	n.watchdog = replica.NewWatchdog(&n.replica)
	n.joiner = &joiner{n: n}
	n.readiness = &readiness{n: n}
	n.shutdown = &gracefulShutdown{n: n}
	n.replay = replica.NewReplay(&n.replica)
	n.others = &otherClusters{n: n, foreign: map[peers.Peer]foreignPeer{}}
	n.monitor = &peerMonitor{n: n, links: map[raft.ServerID]*link{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())

	err = n.replica.Open(n.ctx, replica.Config{
		Storage: storage.Options{
			Dir: cfg.DataDir, NodeID: cfg.NodeID, ClusterName: cfg.ClusterName, LogStore: cfg.LogStore,
			Retention: cfg.retention(), Timeout: cfg.StoreTimeout, Hook: n.storageHook(),
			NoPreallocation: cfg.Machine.NoPreallocation,
		},
		Table: n.table, Logger: n.log, Warnings: &n.warnings,
		ProposeTimeout: cfg.ProposeTimeout, HistoryBytes: cfg.HistoryBytes,
	})
	if err != nil {
		return nil, err
	}
	n.store = n.replica.Store()
	n.id = n.store.Identity
	defer func() {
		if err != nil {
			_ = n.store.Close()
		}
	}()

	n.origin, err = peers.LoadOriginRecord(n.store, n.log)
	if err != nil {
		return nil, err
	}
	n.members, err = peers.LoadEverMembers(n.store, n.cfg.peerAddrs(), n.log)
	if err != nil {
		return nil, err
	}
	n.httpAddrs = peers.NewHTTPAddrs(n.replica.Self(), cfg.AdvertiseHTTPAddr, n.replica.Servers)

	if ln == nil {
		ln, err = net.Listen("tcp", cfg.PeerAddr)
		if err != nil {
			return nil, fmt.Errorf("listen for peers: %w", err)
		}
	}
	n.openTransport(ln)
	n.prober = peers.NewProber(&n.replica, n.stream, n.origin, n.members, n.monitor.record)
	n.discovery = &discovery{cfg: &n.cfg, replica: &n.replica, stream: n.stream, prober: n.prober, others: n.others}
	n.others.loadMarker()

	n.assembleLeadership()
	n.replica.OpenStateMachine(n.noteApplied, n.members.NoteConfiguration)
	return n, nil
}

// noteApplied runs on raft's FSM goroutine after each batch of entries, and must be cheap.
func (n *Node) noteApplied() {
	n.identity.Signal()
	n.origin.NoteEpoch(n.table.Epoch())
	n.replay.Check()
}

// dnsFallbackDelay is how long a dial waits for DNS before it also tries the peer's last known address.
const dnsFallbackDelay = 100 * time.Millisecond

// openTransport sets up the peer port on ln. It accepts no connections before Start.
func (n *Node) openTransport(ln net.Listener) {
	var handler transport.Handler = peerHandler{n}
	if n.opt.handler != nil {
		handler = n.opt.handler(handler)
	}

	n.dialer = tcp.NewDialer(dnsFallbackDelay)
	if dial := n.cfg.Machine.Dial; dial != nil {
		n.dialer.Connect = dial
		n.dialer.Resolve = noResolver
	}

	n.stream = transport.NewStream(transport.Config{
		Self: n.id.Self, ClusterName: n.id.ClusterName, ClusterID: n.id.ClusterID, Addr: n.addr, Namespace: n.cfg.PeerNamespace,
		HTTPAddr: n.cfg.AdvertiseHTTPAddr, Peers: n.cfg.peerAddrs(),
		Listener: ln, Dialer: n.dialer, TLS: n.cfg.PeerTLS, MaxConns: n.cfg.MaxPeerConns,
		Handler: handler, Ping: peerHandler{n}.Ping, Logger: n.log,
	})

	timeouts := transport.Timeouts{Heartbeat: n.cfg.HeartbeatTimeout, RPC: n.cfg.PeerTimeout}
	localLog := replica.NewLocalLog(&n.replica, n.cfg.MaxAppendEntries, n.cfg.maxBatchEntries())
	n.transport = transport.New(n.stream, timeouts, raftState{n}, localLog)
	n.replica.Connect(n.stream, n.transport)
	n.outbound = n.transport
	if n.opt.trans != nil {
		n.outbound = n.opt.trans(n.transport)
	}
}

// assembleLeadership creates the parts that decide about leadership, and gives each what it needs of the node.
func (n *Node) assembleLeadership() {
	n.lead = newLeadership(n.ctx, &n.cfg, n.log, &n.replica, n)
	env := newFailoverEnv(n)
	n.elections = failover.NewElectionTimer(env)
	n.crashes = failover.NewCrashDetector(env)
	n.transfers = failover.NewTransfers(env)
	n.handovers = failover.NewHandovers(env, n.transfers)
	n.watch = &leaderWatch{ctx: n.ctx, env: env, replica: &n.replica, handovers: n.handovers, health: n.health, cpu: n.cpu()}
}

// sendTimeoutNow tells a server to campaign at once. Raft's own leadership transfer is not used, because it can block
// forever: see docs/internals/raft-workarounds.md.
func (n *Node) sendTimeoutNow(to raft.Server) error {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.replica.Self()), Addr: []byte(n.id.Self.At(n.addr))}
	return n.outbound.TimeoutNow(to.ID, to.Address, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
}

// elected implements termHost.
func (n *Node) elected(term uint64) {
	n.monitor.connect() // a new cluster has no links yet
	n.spawn(func() { n.watch.watchQuorum(term) })
	n.spawn(func() { n.watch.watchProgress(term, n.clients) })
}

// probeBeforeTakeover implements termHost.
func (n *Node) probeBeforeTakeover() <-chan struct{} { return n.others.probeBeforeTakeover() }

// beginServing implements termHost.
func (n *Node) beginServing(ctx context.Context) {
	m := n.newChanger(ctx)
	term := n.replica.Term()
	n.spawn(m.Run)
	n.spawn(func() {
		if pause := awaitLongPause(ctx, time.Now); pause > 0 {
			n.log.Warn("this process was paused, so it ends its term", "paused", pause.Round(time.Second))
			n.lead.requestNewTerm()
		}
	})
	if n.cfg.LeaderHandover {
		n.spawn(func() { n.watch.watchSpeed(ctx, term) })
	}

	n.membership.Store(m)
	n.leading.Store(true)
}

// watchTokens implements termHost.
func (n *Node) watchTokens(ctx context.Context) {
	n.spawn(func() { warnWhileTokensAreAhead(ctx, n.log, n.table.LastToken) })
}

// newChanger returns the membership loop for the term that ends with ctx.
func (n *Node) newChanger(ctx context.Context) *membership.Changer {
	return membership.NewChanger(ctx, membership.Config{
		Self: n.id.Self, Listed: n.cfg.peerAddrs(), JoinTimeout: n.cfg.JoinTimeout, HeartbeatTimeout: n.cfg.HeartbeatTimeout,
		Replica: &n.replica, Prober: n.prober, Stream: n.stream, Dialer: n.dialer,
		EverMembers: n.members, Log: n.log, Warnings: &n.warnings,
	})
}

// stopServing implements termHost.
func (n *Node) stopServing() {
	n.leading.Store(false)
	n.membership.Store(nil)
}

// Start runs the node. It bootstraps, joins or rejoins its cluster in the background, and calls f when
// leadership changes. Call it once. If it fails, the node has been shut down.
func (n *Node) Start(f FrontEnd) error {
	n.log.Info("starting", "server", n.id.Self.String(), "cluster", n.cfg.ClusterName, "cluster_id", n.id.ClusterID().String(),
		"peer_addr", n.addr, "had_state", n.replica.HadState())
	r, err := n.replica.StartRaft(n.raftConfig(), n.outbound)
	if err != nil {
		_ = n.Kill() // releases the files and the port; err is the error to report
		return err
	}

	n.clients = &audience.Tracker{}
	if tracking, ok := f.(trackingFrontEnd); ok {
		n.clients = tracking.Audience()
	}
	n.started = time.Now()
	n.replica.Publish(r) // before the peer port accepts connections, because the handlers of RPCs use it

	n.spawn(func() { n.lead.run(f, n.notify, n.transport.StepDowns(), n.replica.Failing()) })
	n.spawn(func() { n.transfers.Run(n.ctx) })
	n.stream.Start()

	n.spawn(func() { n.joiner.maintainMembership(n.ctx) })
	n.spawn(func() { n.identity.Run(n.ctx) })
	n.spawn(func() { n.origin.Run(n.ctx, n.prober.Leader) })
	n.spawn(func() { n.members.Run(n.ctx) })
	n.spawn(func() { n.watchdog.Run(n.ctx) })
	n.spawn(n.replica.Files().Run)
	n.spawn(func() { replica.NewCompactor(&n.replica).Run(n.ctx, n.cfg.compactionInterval()) })
	n.spawn(func() { n.elections.Run(n.ctx) })
	n.spawn(func() { n.crashes.Run(n.ctx) })
	n.spawn(n.monitor.run)
	return nil
}

// spawn runs f on a goroutine that Shutdown waits for. Once shutdown has begun it returns false instead.
func (n *Node) spawn(f func()) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopping {
		return false
	}
	n.wg.Go(f)
	return true
}

func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = n.id.Self.ID()

	c.HeartbeatTimeout = n.cfg.HeartbeatTimeout
	c.ElectionTimeout = n.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = n.cfg.LeaderLeaseTimeout
	c.CommitTimeout = n.cfg.CommitTimeout

	c.SnapshotInterval = n.cfg.SnapshotInterval
	c.SnapshotThreshold = n.cfg.SnapshotThreshold
	c.TrailingLogs = n.cfg.raftTrailingLogs()
	c.MaxAppendEntries = n.cfg.MaxAppendEntries

	c.BatchApplyCh = true
	c.ShutdownOnRemove = false // a removed node keeps running and reports that it was removed
	c.NotifyCh = n.notify
	c.Logger = logging.NewRaftLogger(n.log)
	c.NoLegacyTelemetry = true
	return c
}

// Propose appends one encoded entry to the log and takes ownership of entry. done is called exactly once,
// from another goroutine, within ProposeTimeout.
//
// A nil error means that the entry is committed and applied on this node, and the Result (which may be
// Stale) is its outcome. fsm.ErrNotExecuted means that it was not appended and never will be.
// fsm.ErrUnknown means that it may have been, or may yet be.
func (n *Node) Propose(entry []byte, done func(fsm.Result, error)) {
	if !n.leading.Load() {
		go done(fsm.Result{}, fmt.Errorf("%w: not the leader", fsm.ErrNotExecuted))
		return
	}
	n.replica.Propose(entry, done)
}

// Table returns the node's lock table, read-only for callers.
func (n *Node) Table() *fsm.Table { return n.table }

// OnEntry sets a function that is called after each entry has been applied to the lock table, with the time at which the
// leader appended it. It omits the entries that a starting node replays, after which the table has a state of the past.
// The next entry waits for f. Call OnEntry before Start.
func (n *Node) OnEntry(f func(appended time.Time)) {
	n.replica.OnEntry(func(appended time.Time) {
		if n.replay.Check() {
			f(appended)
		}
	})
}

// Failed delivers at most one error: the storage or the state machine has failed. The node has
// disconnected from its peers, and the process must exit. The error is withheld while files of the data
// directory are missing, because the lock table in memory may then be the last copy.
func (n *Node) Failed() <-chan error { return n.replica.Failed() }

// History returns the node's lock history for package admin, or nil if Config.HistoryBytes is 0.
func (n *Node) History() *history.Recorder { return n.replica.History() }
