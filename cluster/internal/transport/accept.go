package transport

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

const (
	handshakeTimeout = 5 * time.Second
	// maxHandshaking bounds the connections that have not finished their handshake.
	maxHandshaking        = 64
	maxHandshakingPerHost = maxHandshaking / 4
)

func (s *Stream) acceptLoop() {
	for {
		c, err := s.cfg.Listener.Accept()
		if err != nil {
			if s.isClosed() {
				return
			}
			s.warn("accept", "failed to accept a peer connection", "error", err)
			select {
			case <-s.done:
				return
			case <-time.After(50 * time.Millisecond): // out of file descriptors: wait for others to close
			}
			continue
		}

		// Close the oldest connection instead of the new one, so that idle connections cannot keep a peer out.
		total, sameHost := s.handshaking.Enter(c)
		if sameHost > maxHandshakingPerHost {
			s.warn("handshakes from one host", "too many unfinished peer handshakes from one address, closing the oldest",
				"from", c.RemoteAddr().String())
			_ = s.handshaking.OldestLike(c).Close()
		} else if total > maxHandshaking {
			s.warn("handshakes", "too many unfinished peer handshakes, closing the oldest", "limit", maxHandshaking)
			_ = s.handshaking.Oldest().Close()
		}

		s.wg.Go(func() { s.serve(c) })
	}
}

// serve runs the accepting side of the handshake and dispatches the connection.
func (s *Stream) serve(raw net.Conn) {
	endHandshake := func() { s.handshaking.Leave(raw) }
	defer endHandshake()

	tracked, err := s.track(raw)
	if err != nil {
		s.warn("track", "closing a peer connection", "from", raw.RemoteAddr().String(), "reason", err)
		_ = raw.Close()
		return
	}
	_ = tracked.SetDeadline(time.Now().Add(handshakeTimeout))

	c, err := s.acceptTLS(tracked)
	if err != nil {
		s.rejectInvalid(tracked, err)
		return
	}
	body, err := readHandshake(c)
	var h hello
	if err == nil {
		h, err = decodeHello(body)
	}
	if err != nil {
		s.rejectInvalid(c, err)
		return
	}

	s.recordClaim(c, &h)
	code, reason := s.checkHello(&h)
	if code == welcomeOK {
		code, reason = s.verifyPeer(c, &h)
	}
	if code == welcomeOK {
		reason = namespaceStatement(s.cfg.Namespace)
	}

	w := welcome{code: code, cluster: s.cfg.ClusterID(), server: s.cfg.Self, reason: reason}
	if code != welcomeOK {
		s.logRefusal(c, h.from, &w)
	}
	if _, err := c.Write(w.encode()); err != nil || code != welcomeOK {
		closeGracefully(c)
		return
	}

	// A Raft connection may stay idle in the dialer's pool, so it gets no deadline. Any other still has a request to
	// send, and counts as handshaking meanwhile.
	if h.purpose == purposeRaft {
		tracked.from.Store(&h.from)
		_ = c.SetDeadline(time.Time{})
		endHandshake()
	}
	s.dispatch(c, &h, endHandshake)
}

// recordClaim records a [Claim] if this node has no cluster ID and a member of an existing cluster calls it. It runs
// before the hello is checked: a node that lost its disk has a new incarnation, so the hellos of its former cluster
// are refused.
func (s *Stream) recordClaim(c net.Conn, h *hello) {
	takenForMember := h.purpose == purposeRaft && h.name == s.cfg.ClusterName && h.to.Node == s.cfg.Self.Node
	if takenForMember && s.fromNode(c) && h.cluster.Known() && !s.cfg.ClusterID().Known() {
		s.claim.CompareAndSwap(nil, &Claim{By: h.from, Cluster: h.cluster})
	}
}

// dispatch hands a connection to whatever its hello asks for. endHandshake is called once a control request has
// been read; until then the connection counts as handshaking.
func (s *Stream) dispatch(c net.Conn, h *hello, endHandshake func()) {
	switch h.purpose {
	case purposeRaft:
		select {
		case s.ready <- c:
		case <-s.done:
			_ = c.Close()
		}
	case purposeProbe:
		s.serveProbe(c, h.from, endHandshake)
	case purposeJoin:
		serveControl(s, c, endHandshake, func(ctx context.Context, req JoinRequest) JoinResponse {
			if err := s.verifyAddr(c, req.Addr); err != nil {
				return JoinResponse{State: JoinRefused, Reason: err.Error()}
			}
			return s.cfg.Handler.Join(ctx, h.from, req)
		})
	case purposeForward:
		serveControl(s, c, endHandshake, func(ctx context.Context, req json.RawMessage) ForwardResponse {
			return s.cfg.Handler.Forward(ctx, h.from, req)
		})
	}
}

// serveProbe describes this node, records what the prober says about itself, and then serves its pings, if any.
func (s *Stream) serveProbe(c net.Conn, from serverid.Name, endHandshake func()) {
	defer closeGracefully(c)

	resp := s.cfg.Handler.Probe()
	resp.Peers = s.cfg.Peers
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	if writeControl(c, resp) != nil {
		return
	}

	var req probeRequest
	in := newControlReader(c)
	if in.read(&req) != nil {
		return
	}
	if namespacesDiffer(s.cfg.Namespace, req.Namespace) {
		return // a copy has a member's name, and its HTTP address would replace the member's
	}
	s.cfg.Handler.Advertised(from, req.HTTPAddr)

	if req.Pings {
		endHandshake()
		s.servePings(c, in)
	}
}

// logRefusal warns of a refused peer. Warnings are rate-limited by key, so each listed node and code gets its own.
func (s *Stream) logRefusal(c net.Conn, from serverid.Name, w *welcome) {
	key := "refused an unlisted node" // it can claim any name, so the name must not be part of the key
	if listed, _ := s.cfg.Handler.Hosts(from.Node); len(listed) > 0 {
		key = fmt.Sprint("refused ", from.Node, w.code)
	}
	s.warn(key, "refused a peer", "peer", from.String(), "from", c.RemoteAddr().String(), "reason", w.reason)
}

// rejectInvalid closes a connection that did not begin with a valid hello.
func (s *Stream) rejectInvalid(c net.Conn, err error) {
	version, otherVersion := errors.AsType[versionError](err)
	otherProtocol := errors.Is(err, errHandshake) || errors.As(err, new(tls.RecordHeaderError))
	switch {
	case otherVersion:
		reason := fmt.Sprintf("this node speaks peer protocol version %d, not %d", handshakeVersion, byte(version))
		w := welcome{code: refusedVersion, server: s.cfg.Self, reason: reason}
		_, _ = c.Write(w.encode())
		closeGracefully(c)
	case otherProtocol:
		// Most likely a client was given the wrong port, so tell it in its own protocol.
		notice := &wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Text: []byte(tcp.PeerPortNotice)}
		b, _ := wire.AppendReply(nil, notice)
		_, _ = c.Write(b)
		closeGracefully(c)
	default:
		_ = c.Close()
	}

	// A health check connects and hangs up, which is no reason for a warning.
	if !secure.IsHangup(err) && !s.isClosed() {
		s.warn("invalid", "closed a connection to the peer port: invalid handshake",
			"from", c.RemoteAddr().String(), "error", err)
	}
}

// serveControl reads one request, calls endHandshake, and writes the response of handle.
func serveControl[Req, Resp any](s *Stream, c net.Conn, endHandshake func(), handle func(context.Context, Req) Resp) {
	var req Req
	if err := readControl(c, &req); err != nil {
		_ = c.Close()
		return
	}
	endHandshake()

	// The handler's context ends when the Stream is closed.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	}()

	respond(c, handle(ctx, req))
}

// respond writes a control response and closes the connection. It sets a new deadline, because the handler may have
// outlasted that of the handshake.
func respond(c net.Conn, v any) {
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	_ = writeControl(c, v)
	closeGracefully(c)
}

// closeGracefully half-closes and drains the connection, so that a reset does not discard what was sent.
func closeGracefully(c net.Conn) {
	if h, ok := c.(interface{ CloseWrite() error }); ok && h.CloseWrite() == nil {
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.CopyN(io.Discard, c, maxControl)
	}
	_ = c.Close()
}
