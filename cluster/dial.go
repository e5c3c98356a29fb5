package cluster

import (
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

// Dial implements raft.StreamLayer. The address names the server that must answer. One that was not
// there, and was elsewhere, is called where it was: should all nodes get new addresses
// at once, nobody leads until they have found each other, and raft knows but the old ones.
func (s *peerStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	to, hostport, err := serverid.ParseAddress(address)
	if err != nil {
		return nil, err
	}
	if at, ok := s.found.Load(to); ok && at != hostport {
		if c, err := s.dialAt(to, at.(string), timeout); err == nil {
			return c, nil
		}
		s.found.CompareAndDelete(to, at)
	}
	return s.dialAt(to, hostport, timeout)
}

func (s *peerStream) dialAt(to serverid.Name, hostport string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, handshakeTimeout))
	defer cancel()
	c, _, err := s.connect(ctx, purposeRaft, to, hostport)
	if err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Time{})
	return c, nil
}

// connect dials, resolving the name anew, and runs the calling side of the
// handshake. The connection it returns still has ctx's deadline set.
func (s *peerStream) connect(ctx context.Context, p purpose, to serverid.Name, hostport string) (net.Conn, *welcome, error) {
	if s.isClosed() {
		return nil, nil, errClosed
	}
	raw, err := s.places.Dial(ctx, hostport)
	if err != nil {
		return nil, nil, err
	}
	bare, err := s.track(raw, p == purposeRaft)
	if err != nil {
		_ = raw.Close()
		return nil, nil, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		_ = bare.SetDeadline(deadline)
	}
	c, err := s.dialTLS(ctx, bare, hostport)
	if err != nil {
		_ = bare.Close()
		s.places.Invalidate(hostport)
		s.warn("tls "+hostport, "no TLS with a peer", "peer", to.Node, "addr", hostport, "reason", err)
		return nil, nil, err
	}
	h := hello{purpose: p, cluster: s.id.ClusterID(), name: s.id.ClusterName, from: s.id.Self, to: to}
	w, err := s.greet(c, &h)
	if err != nil {
		_ = c.Close()
		s.places.Invalidate(hostport)
		if r := (*refusal)(nil); errors.As(err, &r) {
			s.warn("refused by "+hostport, "a peer refused this node", "peer", to.Node, "addr", hostport, "reason", r.reason)
		}
		return nil, nil, err
	}
	s.places.Remember(hostport, raw.RemoteAddr().String())
	return c, w, nil
}

// greet sends the hello, reads the welcome and checks it: the two sides must
// agree on who they are, not only the accepting one.
func (s *peerStream) greet(c net.Conn, h *hello) (*welcome, error) {
	if _, err := c.Write(h.encode()); err != nil {
		return nil, err
	}
	body, err := readHandshake(c)
	if err != nil {
		if v := versionError(0); errors.As(err, &v) {
			return nil, &refusal{code: refusedVersion, reason: v.Error()}
		}
		return nil, err
	}
	w, err := decodeWelcome(body)
	if err != nil {
		return nil, err
	}
	own := s.id.ClusterID()
	switch {
	case w.code != welcomeOK:
		return nil, &refusal{code: w.code, reason: w.reason}
	case w.server.Node != h.to.Node || h.to.Incarnation != 0 && w.server.Incarnation != h.to.Incarnation:
		return nil, &refusal{code: refusedServer, reason: fmt.Sprintf("%s answered, not %s", w.server, h.to)}
	case own.Known() && w.cluster.Known() && own != w.cluster:
		return nil, &refusal{code: refusedID, reason: fmt.Sprintf("it is a node of cluster id %s, not %s", w.cluster, own)}
	}
	return &w, nil
}

// probePeer asks the node at hostport what it is. Any incarnation may answer.
func (s *peerStream) probePeer(ctx context.Context, node, hostport string) (ans probeAnswer, err error) {
	c, w, err := s.connect(ctx, purposeProbe, serverid.Name{Node: node}, hostport)
	if err != nil {
		return ans, err
	}
	defer c.Close()
	if err := readControl(c, &ans); err != nil {
		return ans, err
	}
	ans.server = w.server
	return ans, nil
}

// requestJoin asks the leader to take this node in.
func (s *peerStream) requestJoin(ctx context.Context, leader serverid.Name, hostport string, req joinRequest) (ans joinAnswer, err error) {
	c, _, err := s.connect(ctx, purposeJoin, leader, hostport)
	if err != nil {
		return ans, err
	}
	defer c.Close()
	if err := writeControl(c, req); err != nil {
		return ans, err
	}
	return ans, readControl(c, &ans)
}

// requestRelay hands an operator's request to the leader. It says whether any of it
// may have been sent.
func (s *peerStream) requestRelay(ctx context.Context, leader serverid.Name, hostport string, req json.RawMessage) (ans relayAnswer, sent bool, err error) {
	greeting, cancel := context.WithTimeout(ctx, probeTimeout) // it may be about to lose its office
	defer cancel()
	c, _, err := s.connect(greeting, purposeRelay, leader, hostport)
	if err != nil {
		return ans, false, err
	}
	defer c.Close()
	end, _ := ctx.Deadline()
	_ = c.SetDeadline(end)
	if err := writeControl(c, req); err != nil {
		return ans, true, err
	}
	return ans, true, readControl(c, &ans)
}

// writeControl and readControl move one bounded JSON line: probes and joins are
// rare and small.
func writeControl(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = w.Write(append(b, '\n'))
	return err
}

func readControl(r io.Reader, v any) error {
	return json.NewDecoder(io.LimitReader(r, maxControl)).Decode(v)
}
