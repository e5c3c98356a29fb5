package transport

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

var (
	errFenced = errors.New("this node has failed")
	errClosed = errors.New("the peer transport is closed")

	errIsolated = errors.New("this node takes no part in Raft, because another cluster has superseded its own")
)

// Config configures a Stream. All fields but Namespace, Peers and TLS are required.
type Config struct {
	Self        serverid.Name
	ClusterName string
	ClusterID   func() serverid.ClusterID // zero while it is unknown
	Addr        string                    // host:port at which peers dial this node
	// Namespace keeps the node from peers that state another one.
	Namespace string
	// HTTPAddr is the address of the node's HTTP API, which its probes carry; it may be empty.
	HTTPAddr string
	// Peers is the operator's peer list: host:port by node ID, including this node.
	Peers map[string]string

	Listener net.Listener // closed by Stream.Close
	Dialer   *tcp.Dialer
	TLS      *secure.Port // nil = plain TCP
	MaxConns int          // in both directions together

	Handler Handler
	// Ping returns the response to a peer's [Pinger.Ping]. It must not block.
	Ping   func(req json.RawMessage) any
	Logger *slog.Logger
}

// Stream is the raft.StreamLayer: TCP, optionally TLS, and a handshake on every connection. Accept returns
// only connections whose cluster and server have been checked.
type Stream struct {
	reserved atomic.Int32 // see Reserve

	cfg        Config
	logLimiter logging.Limiter
	routes     routes

	isolated atomic.Bool // see Isolate

	claim       atomic.Pointer[Claim]
	moved       sync.Map            // serverid.Name -> host:port, for servers not at their configured address
	ready       chan net.Conn       // Raft connections that have finished the handshake
	handshaking secure.PendingConns // connections that have not
	disconnects chan struct{}       // see Disconnects
	done        chan struct{}       // closed by Close
	wg          sync.WaitGroup

	mu     sync.Mutex
	conns  map[*peerConn]struct{} // guarded by mu
	closed bool                   // guarded by mu
	fenced bool                   // guarded by mu
}

// NewStream returns a Stream that can dial at once and accepts after Start.
func NewStream(cfg Config) *Stream {
	s := &Stream{
		cfg:         cfg,
		ready:       make(chan net.Conn),
		disconnects: make(chan struct{}, 1),
		done:        make(chan struct{}),
		conns:       make(map[*peerConn]struct{}),
	}
	s.routes = routes{listed: cfg.Peers, inquire: s.Inquire, warn: s.warn}
	return s
}

// Start begins to accept connections.
func (s *Stream) Start() { s.wg.Go(s.acceptLoop) }

// Claim records that a member of an existing cluster takes this node for one of its members.
type Claim struct {
	By      serverid.Name
	Cluster serverid.ClusterID
}

// Claim returns the first claim received while this node had no cluster ID, or nil.
func (s *Stream) Claim() *Claim { return s.claim.Load() }

// Accept implements net.Listener.
func (s *Stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.ready:
		return c, nil
	case <-s.done:
		return nil, errClosed
	}
}

// Addr implements net.Listener. Raft uses it as the local server address.
func (s *Stream) Addr() net.Addr { return streamAddr(s.cfg.Self.At(s.cfg.Addr)) }

type streamAddr raft.ServerAddress

func (streamAddr) Network() string  { return "tcp" }
func (a streamAddr) String() string { return string(a) }

// Close stops accepting and closes every connection. It is idempotent.
func (s *Stream) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	close(s.done)
	s.mu.Unlock()

	err := s.cfg.Listener.Close()
	s.cfg.Dialer.CancelLookups()
	s.closeConns(anyConn)
	return err
}

// Wait returns once the Stream is closed and no Handler method is running.
func (s *Stream) Wait() { s.wg.Wait() }

func (s *Stream) isClosed() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// warn logs a warning. Those with the same key are rate-limited together.
func (s *Stream) warn(key, msg string, args ...any) {
	s.logLimiter.Warn(s.cfg.Logger, key, msg, args...)
}
