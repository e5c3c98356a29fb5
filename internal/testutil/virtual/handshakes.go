package virtual

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/handshake"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// A HandshakeModel stands in for TLS on the client ports, where a fleet is too large for real cryptography. A handshake
// is one byte in each direction. Between them it passes the node's real handshake gate, and occupies a core for the
// time given to [Node.SetHandshakeTime]. It costs the client nothing. Clients connect with [Cluster.ModelledDialer].
type HandshakeModel struct {
	Cores int // of each node
	// SharedCore makes all nodes compute on the same core, as when they are measured on one small machine.
	SharedCore bool
	// Rejection is how long a connection that the gate rejects occupies a core. Handshakes queue behind that work.
	Rejection time.Duration
}

// Traffic counts what has passed the modelled client ports.
type Traffic struct {
	Connections int64 // that the nodes have accepted
	Handshakes  int64 // that the nodes have computed
	Writes      int64 // of both sides, after the handshake
}

// handshakes is the state of a cluster's HandshakeModel.
type handshakes struct {
	HandshakeModel
	core chan struct{} // held while a node computes on the shared core

	connections, computed, writes atomic.Int64
}

func newHandshakes(model HandshakeModel) *handshakes {
	return &handshakes{HandshakeModel: model, core: make(chan struct{}, 1)}
}

// Traffic returns the totals of a cluster that has a HandshakeModel.
func (c *Cluster) Traffic() Traffic {
	h := c.handshakes
	return Traffic{h.connections.Load(), h.computed.Load(), h.writes.Load()}
}

// OverloadedAt returns when the node's modelled client port was last overloaded since its start, or the zero time.
func (n *Node) OverloadedAt() time.Time { return n.gate.Load().OverloadedAt() }

// listener puts a new gate in front of a node's client port, and connects it to the given front end configuration.
func (h *handshakes) listener(n *Node, ln net.Listener, frontEnd *frontend.Config) net.Listener {
	gate := handshake.NewGate(n.Config.FrontEnd.Logger, h.Cores)
	gate.SetConnectionLimit(n.Config.FrontEnd.MaxSessions)
	frontEnd.OverloadedAt = gate.OverloadedAt
	n.gate.Store(gate)
	cores := h.core
	if !h.SharedCore {
		cores = make(chan struct{}, h.Cores)
	}
	return &modelledListener{Listener: ln, node: n, gate: gate, cores: cores}
}

type modelledListener struct {
	net.Listener
	node  *Node
	gate  *handshake.Gate
	cores chan struct{} // has an element for each busy core
}

// compute waits for a core, and occupies it for d. The gate leaves half the cores idle, but does not limit rejections.
func (l *modelledListener) compute(d time.Duration) {
	l.cores <- struct{}{}
	time.Sleep(d)
	<-l.cores
}

func (l *modelledListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.node.c.handshakes.connections.Add(1)
	return &modelledServer{Conn: raw.(bubble.Conn), listener: l}, nil
}

// modelledServer performs the handshake at its first read.
type modelledServer struct {
	bubble.Conn
	listener *modelledListener
	begun    bool
}

func (s *modelledServer) Read(p []byte) (int, error) {
	if !s.begun {
		s.begun = true
		if err := s.shakeHands(); err != nil {
			return 0, err
		}
	}
	return s.Conn.Read(p)
}

// shakeHands calls the gate's hooks in the order of crypto/tls.
func (s *modelledServer) shakeHands() error {
	var hello [1]byte
	if _, err := io.ReadFull(s.Conn, hello[:]); err != nil {
		return err
	}

	n := s.listener.node
	_, hooks := s.listener.gate.Admit(s.Conn, &tls.Config{}, handshake.Retries)
	if _, err := hooks.GetConfigForClient(nil); err != nil {
		s.listener.compute(n.c.handshakes.Rejection)
		return err
	}
	s.listener.compute(time.Duration(n.handshake.Load()))
	n.c.handshakes.computed.Add(1)
	if err := hooks.VerifyConnection(tls.ConnectionState{}); err != nil {
		return err
	}

	_, err := s.Conn.Write(hello[:])
	return err
}

func (s *modelledServer) Write(p []byte) (int, error) {
	s.listener.node.c.handshakes.writes.Add(1)
	return s.Conn.Write(p)
}

// ModelledDialer returns the dialer of a client on the given host, in a cluster that has a HandshakeModel.
func (c *Cluster) ModelledDialer(host string) func(ctx context.Context, network, addr string) (net.Conn, error) {
	from := c.Net.Host(host)
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		raw, err := from.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &modelledClient{Conn: raw, handshakes: c.handshakes}, nil
	}
}

// modelledClient performs the handshake at its first write, so that the client's own time limit applies to it.
type modelledClient struct {
	net.Conn
	handshakes *handshakes
	begun      bool
}

func (c *modelledClient) Write(p []byte) (int, error) {
	if !c.begun {
		c.begun = true
		var hello [1]byte
		if _, err := c.Conn.Write(hello[:]); err != nil {
			return 0, err
		}
		if _, err := io.ReadFull(c.Conn, hello[:]); err != nil {
			return 0, err
		}
	}
	c.handshakes.writes.Add(1)
	return c.Conn.Write(p)
}
