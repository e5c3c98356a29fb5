package virtual

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/verify"
	"github.com/holdfast-lock/holdfast/wire"
)

// ClientHost is the machine from which all clients connect. To put a Go client on another one, pass it
// client.WithDialer(c.Net.Host(name).Dial).
const ClientHost = "client"

// Label is the label of the sessions that Node.Dial2 opens.
const Label = "web1/test/1"

// Endpoints returns the client addresses of all nodes.
func (c *Cluster) Endpoints() (list []string) {
	for _, n := range c.Nodes {
		list = append(list, n.Client)
	}
	return list
}

// ClientClock is the clock of the Go clients.
func ClientClock() time.Duration { return time.Since(bubble.Start) + time.Hour }

// Options returns the options that a Go client needs in this cluster, followed by the given ones.
func (c *Cluster) Options(more ...client.Option) []client.Option {
	options := []client.Option{
		clienthook.WithClock(ClientClock).(client.Option),
		client.WithDialer(c.Net.Host(ClientHost).Dial),
		client.WithLogger(nil), // or each job that outlives its lock on purpose would print warnings
	}
	if c.pki != nil {
		options = append(options, client.WithTLS(c.pki.caller))
	}
	return append(options, more...)
}

// Client opens a Go client, which is closed at the end of the test.
func (c *Cluster) Client(options ...client.Option) *client.Client {
	c.t.Helper()
	return c.ClientOf(c.Endpoints(), options...)
}

// ClientOf is Client with other endpoints.
func (c *Cluster) ClientOf(endpoints []string, options ...client.Option) *client.Client {
	c.t.Helper()
	cl, err := client.Open(c.t.Context(), endpoints, c.Options(options...)...)
	check(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// Dial connects to any port, with TLS if the cluster has it.
func (c *Cluster) Dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := c.Net.Host(ClientHost).Dial(ctx, "tcp", addr)
	if err != nil || c.pki == nil {
		return conn, err
	}
	config := c.pki.caller.Clone()
	config.ServerName, _, _ = net.SplitHostPort(addr)
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return secured, nil
}

// Workload returns a workload for loadtest.Record that reaches this cluster and has four HTTP clients. The
// caller adds the other clients and the keys, for example with loadtest.Mixed.
func (c *Cluster) Workload(seed uint64) verify.Workload {
	w := verify.Workload{Endpoints: c.Endpoints(), Names: map[string]string{}, Seed: seed, Dial: c.Dial, HTTPClients: 4}
	w.DialHTTP = c.Dial
	for _, n := range c.Nodes {
		w.HTTPEndpoints = append(w.HTTPEndpoints, n.HTTP)
		w.Names[n.Client], w.Names[n.HTTP] = n.ID, n.ID
	}
	return w
}

// Dial opens a session for raw frames of protocol version 1.
func (n *Node) Dial() *clustertest.Conn {
	n.c.t.Helper()
	return n.session(false)
}

// Dial2 opens a session for raw frames of protocol version 2, and returns it with the reply to its hello.
func (n *Node) Dial2() (*clustertest.Conn, clustertest.Reply) {
	n.c.t.Helper()
	conn := n.session(true)
	conn.Send(wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: 1, Text: []byte(Label)})
	return conn, conn.Expect(wire.OpWelcome, 1)
}

func (n *Node) session(version2 bool) *clustertest.Conn {
	n.c.t.Helper()
	conn, err := n.c.Dial(context.Background(), n.Client)
	check(n.c.t, err)
	return clustertest.NewConn(n.c.t, conn, version2)
}
