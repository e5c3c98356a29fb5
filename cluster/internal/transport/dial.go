package transport

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// forwardDialTimeout bounds connecting to the leader to forward a request. It is short because that node may
// be about to lose its leadership.
const forwardDialTimeout = time.Second

// Dial implements raft.StreamLayer. The address names the server that must answer. An address set by
// SetMoved is tried first, and dropped if it fails.
func (s *Stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	to, hostport, err := serverid.ParseAddress(address)
	if err != nil {
		return nil, err
	}

	if movedTo, ok := s.moved.Load(to); ok && movedTo != hostport {
		c, err := s.dialRaft(to, movedTo.(string), timeout)
		if err == nil {
			return c, nil
		}
		s.moved.CompareAndDelete(to, movedTo) // unless SetMoved has recorded another address during the dial
	}
	return s.dialRaft(to, hostport, timeout)
}

// SetMoved records that a server answers at another address than the configuration says.
func (s *Stream) SetMoved(server serverid.Name, hostport string) { s.moved.Store(server, hostport) }

// ClearMoved records that a server answers at its configured address.
func (s *Stream) ClearMoved(server serverid.Name) { s.moved.Delete(server) }

func (s *Stream) dialRaft(to serverid.Name, hostport string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, handshakeTimeout))
	defer cancel()
	c, _, err := s.connect(ctx, purposeRaft, to, hostport)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Time{}) // raft sets its own for each RPC
	return c, nil
}

// connect dials and runs the calling side of the handshake. The returned connection has ctx's deadline.
func (s *Stream) connect(ctx context.Context, p purpose, to serverid.Name, hostport string) (net.Conn, *welcome, error) {
	return s.resolveAndConnect(ctx, p, to, hostport, false)
}

// resolveAndConnect is connect, with the choice of asking for pings after a probe.
func (s *Stream) resolveAndConnect(ctx context.Context, p purpose, to serverid.Name, hostport string, pings bool) (net.Conn, *welcome, error) {
	hostport, err := s.routes.resolve(ctx, to.Node, hostport)
	if err != nil {
		return nil, nil, err
	}
	h := &hello{purpose: p, cluster: s.cfg.ClusterID(), name: s.cfg.ClusterName, from: s.cfg.Self, to: to, pings: pings}
	return s.dialAndHandshake(ctx, hostport, h)
}

// dialAndHandshake dials hostport, runs TLS and sends h. It tells the Dialer whether the expected node answered,
// because a cached IP address may have passed to another host.
func (s *Stream) dialAndHandshake(ctx context.Context, hostport string, h *hello) (net.Conn, *welcome, error) {
	if s.isClosed() {
		return nil, nil, errClosed
	}

	raw, err := s.cfg.Dialer.Dial(ctx, hostport)
	if err != nil {
		return nil, nil, err
	}
	tracked, err := s.track(raw)
	if err != nil {
		_ = raw.Close()
		return nil, nil, err
	}
	// Check after track: a concurrent Isolate then either closes the connection or is seen here.
	if h.purpose == purposeRaft && s.isolated.Load() {
		_ = tracked.Close()
		return nil, nil, errIsolated
	}
	if deadline, ok := ctx.Deadline(); ok {
		_ = tracked.SetDeadline(deadline)
	}

	c, err := s.dialTLS(ctx, tracked, hostport)
	if err != nil {
		_ = tracked.Close()
		s.cfg.Dialer.Invalidate(hostport)
		if !h.pings { // a Pinger's first attempts time out on any slow link
			s.warn("tls "+hostport, "TLS handshake with a peer failed", "peer", h.to.Node, "addr", hostport, "reason", err)
		}
		return nil, nil, err
	}

	w, err := s.sendHello(c, h)
	if err != nil {
		_ = c.Close()
		s.cfg.Dialer.Invalidate(hostport)
		if r, ok := errors.AsType[*refusal](err); ok {
			s.warn("refused by "+hostport, "a peer refused this node", "peer", h.to.Node, "addr", hostport, "reason", r.reason)
		}
		return nil, nil, err
	}

	s.cfg.Dialer.Remember(hostport, raw.RemoteAddr().String())
	return c, w, nil
}

// sendHello sends the hello and checks the welcome: the dialer verifies the identities too.
func (s *Stream) sendHello(c net.Conn, h *hello) (*welcome, error) {
	out := bytes.NewBuffer(h.encode())
	if h.purpose == purposeProbe {
		req := probeRequest{HTTPAddr: s.cfg.HTTPAddr, Pings: h.pings, Namespace: s.cfg.Namespace}
		_ = writeControl(out, req)
	}
	if _, err := out.WriteTo(c); err != nil {
		return nil, err
	}

	body, err := readHandshake(c)
	if v, ok := errors.AsType[versionError](err); ok {
		return nil, &refusal{code: refusedVersion, reason: v.Error()}
	}
	if err != nil {
		return nil, err
	}
	w, err := decodeWelcome(body)
	if err != nil {
		return nil, err
	}

	own := s.cfg.ClusterID()
	otherNode := w.server.Node != h.to.Node
	otherIncarnation := h.to.Incarnation != anyIncarnation && w.server.Incarnation != h.to.Incarnation
	otherCluster := own.Known() && w.cluster.Known() && own != w.cluster
	isInquiry := h.from == inquirer
	switch {
	case w.code != welcomeOK:
		return nil, &refusal{code: w.code, reason: w.reason}
	case otherNode || otherIncarnation:
		return nil, &refusal{code: refusedServer, reason: fmt.Sprintf("%s answered instead of %s", w.server, h.to)}
	case otherCluster && !isInquiry:
		return nil, &refusal{code: refusedID, reason: fmt.Sprintf("it belongs to cluster ID %s, not %s", w.cluster, own)}
	}
	if err := checkNamespace(s.cfg.Namespace, &w); err != nil {
		return nil, err
	}
	return &w, nil
}

// Probe asks the node at hostport to describe itself. Any incarnation of it may answer.
func (s *Stream) Probe(ctx context.Context, node, hostport string) (resp ProbeResponse, err error) {
	c, w, err := s.connect(ctx, purposeProbe, serverid.Name{Node: node}, hostport)
	if err != nil {
		return resp, err
	}
	resp, err = readProbeResponse(c, w)
	if err != nil {
		return resp, err
	}

	s.cfg.Handler.Advertised(w.server, resp.HTTPAddr)
	return resp, nil
}

// inquirer is the sender of an inquiry. No peer list has it, so a node answers it and records nothing about a member.
var inquirer = serverid.Name{Node: "holdfast.inquiry"}

// Inquire is a Probe that changes nothing on either side. It names neither this server nor its cluster ID, so a node of
// any cluster of the same name answers. With TLS, both still need node certificates.
func (s *Stream) Inquire(ctx context.Context, node, hostport string) (ProbeResponse, error) {
	// This bypasses s.routes, which itself depends on inquiries.
	h := &hello{purpose: purposeProbe, name: s.cfg.ClusterName, from: inquirer, to: serverid.Name{Node: node}}
	c, w, err := s.dialAndHandshake(ctx, hostport, h)
	if err != nil {
		return ProbeResponse{}, err
	}
	return readProbeResponse(c, w)
}

// readProbeResponse reads the answer to a probe, and closes the connection.
func readProbeResponse(c net.Conn, w *welcome) (resp ProbeResponse, err error) {
	defer c.Close()
	if err := readControl(c, &resp); err != nil {
		return resp, err
	}
	resp.Server = w.server
	resp.Cluster = cmp.Or(w.cluster, resp.Cluster) // either may be unknown; see ProbeResponse.Cluster
	return resp, nil
}

// Join asks the leader to add or promote this node.
func (s *Stream) Join(ctx context.Context, leader serverid.Name, hostport string, req JoinRequest) (resp JoinResponse, err error) {
	c, _, err := s.connect(ctx, purposeJoin, leader, hostport)
	if err != nil {
		return resp, err
	}
	defer c.Close()

	if err := writeControl(c, req); err != nil {
		return resp, err
	}
	err = readControl(c, &resp)
	return resp, err
}

// Forward sends an operator's request to the leader. sent reports whether any of it may have been sent.
func (s *Stream) Forward(ctx context.Context, leader serverid.Name, hostport string, req json.RawMessage) (resp ForwardResponse, sent bool, err error) {
	dialCtx, cancel := context.WithTimeout(ctx, forwardDialTimeout)
	defer cancel()
	c, _, err := s.connect(dialCtx, purposeForward, leader, hostport)
	if err != nil {
		return resp, false, err
	}
	defer c.Close()

	// Replace the short deadline of the dial. If ctx has none, the zero time removes it.
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline)
	if err := writeControl(c, req); err != nil {
		return resp, true, err
	}
	err = json.NewDecoder(io.LimitReader(c, maxForwardResponse)).Decode(&resp)
	return resp, true, err
}
