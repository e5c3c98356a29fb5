package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const (
	handshakeTimeout = 5 * time.Second
	maxUnproven      = 64       // connections that have not finished their handshake
	maxControl       = 64 << 10 // bytes of a probe's or join's message

	nameTime = 100 * time.Millisecond // for name servers, before a peer is looked for where it was last
)

var (
	errFenced = errors.New("this node takes no part any more")
	errMuted  = errors.New("this node is giving up leadership")
	errClosed = errors.New("peer layer is closed")
)

// peerStream is the raft.StreamLayer: TCP with a handshake on each connection.
// Everything that reaches Accept has proven which cluster and server it is of.
// With TLS, which lies beneath that handshake, the certificates prove it (vouch.go).
type peerStream struct {
	id     *identity
	addr   raft.ServerAddress // our own, as raft knows it
	ln     net.Listener
	log    *slog.Logger
	limit  logging.Limiter
	places *tcp.Dialer
	max    int // connections, both directions

	tls   *secure.Port                               // nil = plain TCP
	hosts func(node string) (listed, heard []string) // see Node.hostsOf

	// These answer the other purposes; set before serve.
	probe func() probeAnswer
	join  func(context.Context, serverid.Name, joinRequest) joinAnswer
	relay func(context.Context, serverid.Name, json.RawMessage) relayAnswer

	// claim is the first hello of a cluster's member that came while this node knew of
	// none; nil = none came.
	claim atomic.Pointer[hello]

	found    sync.Map      // servers that are not where the log has them, and where they are: serverName to host:port
	ready    chan net.Conn // proven raft connections
	unproven secure.Crowd  // whose handshake is in progress
	done     chan struct{} // closed by Close
	wg       sync.WaitGroup

	mu     sync.Mutex
	conns  map[*peerConn]struct{} // guarded by mu
	closed bool                   // guarded by mu
	fenced bool                   // guarded by mu
	muted  time.Time              // guarded by mu; no outgoing raft traffic before it
}

func newPeerStream(id *identity, addr raft.ServerAddress, ln net.Listener, maxConns int, log *slog.Logger) *peerStream {
	return &peerStream{
		id: id, addr: addr, ln: ln, log: log, max: maxConns, places: tcp.NewDialer(nameTime),
		hosts: func(string) (listed, heard []string) { return nil, nil },
		ready: make(chan net.Conn),
		done:  make(chan struct{}), conns: make(map[*peerConn]struct{}),
	}
}

// start begins to accept.
func (s *peerStream) start() {
	s.wg.Add(1)
	go s.acceptLoop()
}

func (s *peerStream) acceptLoop() {
	defer s.wg.Done()
	for {
		c, err := s.ln.Accept()
		if err != nil {
			if s.isClosed() {
				return
			}
			s.warn("accept", "cannot accept peer connections", "error", err)
			select {
			case <-s.done:
				return
			case <-time.After(50 * time.Millisecond): // out of descriptors: others must close first
			}
			continue
		}
		all, alike := s.unproven.Enter(c)
		if alike > maxUnproven/4 {
			s.warn("unproven from one", "too many peer connections without a handshake from one address, dropping the oldest", "from", c.RemoteAddr().String())
			_ = s.unproven.OldestLike(c).Close()
		} else if all > maxUnproven {
			s.warn("unproven", "too many peer connections without a handshake, dropping the oldest", "limit", maxUnproven)
			_ = s.unproven.Oldest().Close()
		}
		s.wg.Add(1)
		go s.serve(c)
	}
}

// serve runs the accepting side of the handshake and hands the connection on.
func (s *peerStream) serve(raw net.Conn) {
	defer s.wg.Done()
	release := func() { s.unproven.Leave(raw) }
	defer release()
	bare, err := s.track(raw, false)
	if err != nil {
		s.warn("track", "dropping a peer connection", "from", raw.RemoteAddr().String(), "reason", err)
		_ = raw.Close()
		return
	}
	_ = bare.SetDeadline(time.Now().Add(handshakeTimeout))
	c, err := s.acceptTLS(bare)
	if err != nil {
		s.rejectGarbage(bare, err)
		return
	}
	body, err := readHandshake(c)
	var h hello
	if err == nil {
		h, err = decodeHello(body)
	}
	if err != nil {
		s.rejectGarbage(c, err)
		return
	}
	if h.purpose == purposeRaft && s.fromNode(c) && h.cluster.Known() && h.name == s.id.ClusterName && h.to.Node == s.id.Self.Node && !s.id.ClusterID().Known() {
		s.claim.CompareAndSwap(nil, &h)
	}
	code, reason := s.judge(&h)
	if code == welcomeOK {
		code, reason = s.vouch(c, &h)
	}
	w := welcome{code: code, cluster: s.id.ClusterID(), server: s.id.Self, reason: reason}
	if code != welcomeOK && h.purpose != purposeRetired {
		s.noteRefusal(c, h.from, &w)
	}
	if _, err := c.Write(w.encode()); err != nil || code != welcomeOK {
		closeGently(c)
		return
	}
	if h.purpose == purposeRaft {
		bare.from.Store(&h.from)
		_ = c.SetDeadline(time.Time{})
		release()
	}
	s.handOn(c, &h, release)
}

// handOn gives a connection to what its hello asks for. came is called when its request has come.
func (s *peerStream) handOn(c net.Conn, h *hello, came func()) {
	switch h.purpose {
	case purposeRaft:
		select {
		case s.ready <- c:
		case <-s.done:
			_ = c.Close()
		}
	case purposeProbe:
		s.answer(c, s.probe())
	case purposeJoin:
		serveCall(s, c, came, func(ctx context.Context, req joinRequest) joinAnswer {
			if err := s.vouchAddr(c, req.Addr); err != nil {
				return joinAnswer{State: joinRefused, Reason: err.Error()}
			}
			return s.join(ctx, h.from, req)
		})
	case purposeRelay:
		serveCall(s, c, came, func(ctx context.Context, req json.RawMessage) relayAnswer { return s.relay(ctx, h.from, req) })
	}
}

func (s *peerStream) noteRefusal(c net.Conn, from serverid.Name, w *welcome) {
	key := "refused a stranger" // who can call itself anything, and would have a line for each name
	if hosts, _ := s.hosts(from.Node); len(hosts) > 0 {
		key = fmt.Sprint("refused ", from.Node, w.code)
	}
	s.warn(key, "refused a peer", "peer", from.String(), "from", c.RemoteAddr().String(), "reason", w.reason)
}

// rejectGarbage closes a connection that did not begin with a readable hello.
func (s *peerStream) rejectGarbage(c net.Conn, err error) {
	var v versionError
	if errors.As(err, &v) {
		w := welcome{code: refusedVersion, server: s.id.Self, reason: fmt.Sprintf("this node speaks peer protocol version %d, not %d", handshakeVersion, byte(v))}
		_, _ = c.Write(w.encode())
		closeGently(c)
	} else {
		_ = c.Close()
	}
	if !errors.Is(err, io.EOF) && !s.isClosed() { // a bare connect is a health check's habit
		s.warn("garbage", "dropped a connection to the peer port that is not of a peer", "from", c.RemoteAddr().String(), "error", err)
	}
}

// serveCall answers one request of a peer, and calls came when it has come. The context ends with the peer layer.
func serveCall[Q, A any](s *peerStream, c net.Conn, came func(), f func(context.Context, Q) A) {
	var req Q
	if err := readControl(c, &req); err != nil {
		_ = c.Close()
		return
	}
	came()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() { // ends with ctx
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	s.answer(c, f(ctx, req))
}

func (s *peerStream) answer(c net.Conn, v any) {
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	_ = writeControl(c, v)
	closeGently(c)
}

// closeGently lets the peer read what was sent before the connection goes.
func closeGently(c net.Conn) {
	if h, ok := c.(interface{ CloseWrite() error }); ok && h.CloseWrite() == nil {
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.CopyN(io.Discard, c, maxControl)
	}
	_ = c.Close()
}

// Accept implements net.Listener for raft: it returns proven connections only.
func (s *peerStream) Accept() (net.Conn, error) {
	select {
	case c := <-s.ready:
		return c, nil
	case <-s.done:
		return nil, errClosed
	}
}

// Addr implements net.Listener; raft takes it for the local server address.
func (s *peerStream) Addr() net.Addr { return streamAddr(s.addr) }

type streamAddr string

func (streamAddr) Network() string  { return "tcp" }
func (a streamAddr) String() string { return string(a) }

func (s *peerStream) isClosed() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// Close stops accepting and closes every connection.
func (s *peerStream) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	close(s.done)
	s.mu.Unlock()
	err := s.ln.Close()
	s.closeConns(all)
	return err
}

func (s *peerStream) warn(key, msg string, args ...any) {
	if ok, held := s.limit.Allow(key); ok {
		if held > 0 {
			args = append(args, "repeated", held)
		}
		s.log.Warn(msg, args...)
	}
}
