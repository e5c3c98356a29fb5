// Package cluster runs one replica of the lock table: raft with its stores, the
// peer transport, bootstrap, membership and leadership. See DESIGN.md.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// FrontEnd is what serves clients on top of a Node. Its methods are called in
// turn from one goroutine and must return soon: nothing else about leadership
// is noticed meanwhile.
type FrontEnd interface {
	// Lead begins a term: our Takeover is the log entry of index epoch and has been
	// applied, so everything committed earlier has been too. base is the cluster
	// clock that its Apply returned; entries are stamped from it on.
	Lead(epoch uint64, base time.Duration)
	// Follow ends the term. It is called once per Lead.
	Follow()
}

// Node is one member of the cluster. Open, Start, then Shutdown; a Node is not
// reused.
type Node struct {
	cfg   Config
	opt   options
	log   *slog.Logger
	id    *storage.Identity
	addr  string // our peer address as the others dial it
	table *fsm.Table

	store    *storage.Store
	replica  *replica
	run      uint64 // tells this process from one with a copy of its data directory
	hadState bool   // the data directory took part in a cluster before
	started  time.Time

	raft      atomic.Pointer[raft.Raft] // nil before Start
	dialer    *tcp.Dialer
	stream    *transport.Stream
	transport *transport.Transport
	warnings  logging.Limiter

	outbound     raft.Transport // transport, or a test's wrapper around it
	appends      appendGate
	transferring chan struct{} // held during a leadership transfer

	notify      chan bool             // raft's leadership changes
	lead        *leadership           // set by Start
	failed      chan error            // the one fatal error, for Failed
	failing     chan struct{}         // closed with it
	lastFailure atomic.Pointer[error] // set before failing is closed
	failOnce    sync.Once
	learntCh    chan struct{} // there is something new for node.json
	learnt      atomic.Int32  // what of it is there: the cluster's id, then membership

	ctx    context.Context // ends with Shutdown
	cancel context.CancelFunc

	leading   atomic.Bool                // between Lead and Follow
	member    atomic.Pointer[membership] // nil unless leading
	onRelay   atomic.Pointer[RelayFunc]  // nil = takes no operators' requests from other members
	waiting   atomic.Pointer[string]     // what forming or joining waits for, for Ready
	heard     sync.Map                   // node id -> []transport.ServerInfo: the members by the last answer of each node that is listed here
	removed   atomic.Bool                // the leader says that an operator removed this node
	resign    chan string                // reasons to give up leadership
	restoring atomic.Bool
	stuck     atomic.Bool  // see watchMainLoop
	upToDate  atomic.Bool  // see replayed
	evenSince atomic.Int64 // since when, in nanoseconds from started, this node has had all it knows of; 0 = it has not

	reloadMu sync.Mutex // see reloadConfig

	mu       sync.Mutex
	stopping bool           // guarded by mu: no new goroutines
	wg       sync.WaitGroup // our own goroutines; Add under mu
	stopOnce sync.Once
	stopErr  error
}

// options are for this package's tests.
type options struct {
	hook    storage.Hook
	trans   func(*transport.Transport) raft.Transport // around what raft sends
	handler func(transport.Handler) transport.Handler // around what answers peers
}

// Open checks the configuration and the data directory, creating it if need be,
// and listens on the peer port. It sends and answers nothing yet. Each error is
// one line that says what to do.
func Open(cfg Config) (*Node, error) { return open(cfg, options{}) }

func open(cfg Config, opt options) (_ *Node, err error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	ln := cfg.PeerListener
	defer func() {
		if err != nil && ln != nil {
			_ = ln.Close()
		}
	}()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.complete()
	own, _ := cfg.peer(cfg.NodeID)
	n := &Node{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), addr: own.Addr, run: rand.Uint64() | 1, table: seeded.NewTable(),
		opt: opt, notify: make(chan bool, 64), failed: make(chan error, 1), failing: make(chan struct{}), learntCh: make(chan struct{}, 1), resign: make(chan string, 1),
		transferring: make(chan struct{}, 1),
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.store, err = storage.Open(storage.Options{
		Dir: cfg.DataDir, NodeID: cfg.NodeID, ClusterName: cfg.ClusterName, LogStore: cfg.LogStore, Retention: cfg.retention(),
		Timeout: cfg.StoreTimeout, OnFail: n.fail, NeedsFollowers: n.needsOthers, IsCandidate: n.isCandidate,
		Hook: opt.hook, Logger: n.log,
	})
	if err != nil {
		return nil, err
	}
	n.id = n.store.Identity
	defer func() {
		if err != nil {
			_ = n.store.Close()
		}
	}()
	if err := checkNotDiverged(cfg.DataDir); err != nil {
		return nil, err
	}
	if n.hadState, err = n.store.HasState(); err != nil {
		return nil, err
	}
	if ln == nil {
		if ln, err = net.Listen("tcp", cfg.PeerAddr); err != nil {
			return nil, fmt.Errorf("listen for peers: %w", err)
		}
	}
	n.openTransport(ln)
	n.replica = &replica{
		BatchingFSM:  n.store.TrackFSM(&fsm.Adapter{Table: n.table, Fatal: n.fatalEntry}),
		self:         n.id.Self.ID(),
		applied:      n.noteIdentity,
		snapshotAt:   n.store.SetSnapshotIndex,
		snapshotting: make(chan struct{}, 1),
	}
	return n, nil
}

// Start runs the node: it forms, finds or rejoins its cluster in the background
// and calls f as leadership comes and goes. It is called once; where it fails,
// the node has been shut down.
func (n *Node) Start(f FrontEnd) error {
	n.log.Info("starting", "server", n.id.Self.String(), "cluster", n.cfg.ClusterName, "cluster_id", n.id.ClusterID().String(), "peer_addr", n.addr, "had_state", n.hadState)
	r, err := n.startRaft()
	if err != nil {
		_ = n.Kill() // frees the files and the port; the first error says enough
		return err
	}
	n.lead = newLeadership(n, f)
	n.started = time.Now()
	n.raft.Store(r)
	n.spawn(n.lead.run)
	n.spawn(n.resigning)
	n.stream.Start()
	n.spawn(func() { n.assemble(n.ctx) })
	n.spawn(n.keepIdentity)
	n.spawn(n.watchMainLoop)
	n.spawn(n.compactLog)
	n.spawn(n.noticeSilence)
	return nil
}

// spawn runs f on a goroutine that Shutdown waits for; not at all once that has begun.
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
	c.HeartbeatTimeout, c.ElectionTimeout = n.cfg.HeartbeatTimeout, n.cfg.ElectionTimeout
	c.LeaderLeaseTimeout, c.CommitTimeout = n.cfg.LeaderLeaseTimeout, n.cfg.CommitTimeout
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = n.cfg.SnapshotInterval, n.cfg.SnapshotThreshold, n.cfg.raftTrailingLogs()
	c.MaxAppendEntries = n.cfg.MaxAppendEntries
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false // a removed node says so and waits; it does not vanish
	c.NotifyCh = n.notify
	c.Logger = logging.NewRaftLogger(n.log)
	c.NoLegacyTelemetry = true
	return c
}

// startRaft calls raft.NewRaft on a goroutine of its own: a storage failure in it
// ends that goroutine, and a gap in the log makes it panic.
func (n *Node) startRaft() (*raft.Raft, error) {
	type outcome struct {
		r   *raft.Raft
		err error
	}
	res := make(chan outcome, 1)
	go func() {
		out := outcome{err: errors.New("storage failed")}
		defer func() {
			if p := recover(); p != nil {
				out = outcome{err: fmt.Errorf("data directory %s is damaged: %v; remove it and let the node rejoin the cluster", n.cfg.DataDir, p)}
			}
			res <- out
		}()
		started := n.store.AttachRaft()
		defer started()
		out.r, out.err = raft.NewRaft(n.raftConfig(), n.replica, n.store.Log, n.store.Stable, n.store.Snapshots, n.outbound)
	}()
	select {
	case out := <-res:
		if out.err != nil {
			if cause := n.failure(); cause != nil {
				return nil, cause
			}
			return nil, fmt.Errorf("start raft: %w", out.err)
		}
		return out.r, nil
	case <-n.failing:
		return nil, n.failure()
	}
}

// Table returns the node's lock table, read-only for callers.
func (n *Node) Table() *fsm.Table { return n.table }

// Failed delivers at most one error: the storage or the state machine failed,
// the node has left the cluster's traffic, and the process must exit.
func (n *Node) Failed() <-chan error { return n.failed }

// fail takes the node out for good. It does not block.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.lastFailure.Store(&err)
		close(n.failing)
		n.failed <- err
		if n.stream != nil {
			// Raft's heartbeats run on other goroutines than the one that failed: without
			// this a leader with a dead disk would stay leader.
			go n.stream.Fence()
		}
	})
}

// failure returns the fatal error, nil if there was none.
func (n *Node) failure() error {
	if p := n.lastFailure.Load(); p != nil {
		return *p
	}
	return nil
}

func (n *Node) hasFailed() bool { return n.failure() != nil }

// fatalEntry is called on raft's FSM goroutine for a log entry that this version
// cannot apply. The goroutine ends: no later entry may be applied over the gap.
func (n *Node) fatalEntry(err error) {
	n.fail(err)
	runtime.Goexit()
}

// known counts what the log has told of who this node is: the cluster's id, and
// that this data directory is a member.
func (n *Node) known() (count int32) {
	if n.table.ClusterID() != (serverid.ClusterID{}) {
		count++
		if n.replica.member.Load() {
			count++
		}
	}
	return count
}

// noteIdentity wakes keepIdentity when there is something new for it. It runs after
// each batch of entries and must cost nothing.
func (n *Node) noteIdentity() {
	if n.learnt.Load() == 2 || n.known() <= n.learnt.Load() {
		return
	}
	select {
	case n.learntCh <- struct{}{}:
	default:
	}
}

// keepIdentity writes the cluster's id, and that this data directory was a member,
// into node.json when they are first applied. It refuses a log that is of another
// cluster than the data directory.
func (n *Node) keepIdentity() {
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-n.learntCh:
		}
		known := n.known()
		cid := serverid.ClusterID(n.table.ClusterID())
		before := n.id.ClusterID()
		if err := n.store.Adopt(cid, known == 2); err != nil {
			n.fail(err)
			return
		}
		n.learnt.Store(known)
		if before != cid {
			n.log.Info("this node is of cluster", "cluster_id", cid.String())
		}
	}
}

// needsOthers says whether this node leads and is not the only one who votes.
func (n *Node) needsOthers() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader && n.voters() > 1
}
