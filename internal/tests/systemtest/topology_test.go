package systemtest

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// A topology is the way in which a client reaches the nodes. Behind a balancer, it cannot reach them directly.
type topology string

const (
	allEndpoints  topology = "all endpoints"
	oneName       topology = "one name"
	leaderCheck   topology = "leader check"
	roundRobin    topology = "round robin"
	twoRoundRobin topology = "two round robins"
)

var topologies = []topology{allEndpoints, oneName, leaderCheck, roundRobin, twoRoundRobin}

// An accessNetwork lies between clients and a cluster of three. It has DNS, load balancers and a NAT.
type accessNetwork struct {
	c *Cluster
	// spread replaces that in every view, which is all that a client sees of a fleet.
	spread       time.Duration
	failedChecks [3]atomic.Int64 // consecutive leader checks, by node
	natRestarts  atomic.Int64    // the NAT silently drops the connections from before the latest one
}

// The last byte of an IP address is the index of a node, or balancerIP.
const balancerIP = 100

func newAccessNetwork(ctx context.Context, t *testing.T, c *Cluster, spread time.Duration) *accessNetwork {
	w := &accessNetwork{c: c, spread: spread}
	for i, n := range c.Nodes {
		done := make(chan struct{})
		t.Cleanup(func() { <-done })
		go func() {
			defer close(done)
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				if w.leads(ctx, n) {
					w.failedChecks[i].Store(0)
				} else {
					w.failedChecks[i].Add(1)
				}
			}
		}()
	}
	return w
}

// leads is the health check of the shipped HAProxy configuration.
func (w *accessNetwork) leads(ctx context.Context, n *Node) bool {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	conn, err := w.c.Net.Host("balancer").Dial(ctx, "tcp", n.Admin)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(conn, "GET /v1/leader HTTP/1.0\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	return err == nil && response.StatusCode == http.StatusOK
}

func (w *accessNetwork) resolve(_ context.Context, host string) (ips []net.IPAddr, _ error) {
	for i, n := range w.c.Nodes {
		if host == n.Host || host == "nodes" {
			ips = append(ips, net.IPAddr{IP: net.IPv4(192, 0, 2, byte(i))})
		}
	}
	if host == "balancer" {
		ips = append(ips, net.IPAddr{IP: net.IPv4(192, 0, 2, balancerIP)})
	}
	return ips, nil
}

// route returns the node that gets a connection to addr, or nil. turn is the position of the round robin.
func (w *accessNetwork) route(via topology, addr string, turn *atomic.Int64) *Node {
	host, _, _ := net.SplitHostPort(addr)
	index := net.ParseIP(host).To4()[3]
	if via == allEndpoints || via == oneName {
		return w.c.Nodes[index]
	}
	if index != balancerIP {
		return nil
	}
	for range w.c.Nodes {
		i := int(turn.Add(1)) % len(w.c.Nodes)
		if via != leaderCheck || w.failedChecks[i].Load() < 2 {
			return w.c.Nodes[i]
		}
	}
	return nil
}

// open connects a client, whose round robin begins at the given position.
func (w *accessNetwork) open(ctx context.Context, via topology, position int) (*client.Client, error) {
	var turn atomic.Int64
	turn.Store(int64(position))
	dialer := tcp.NewDialer(time.Second)
	dialer.Resolve = w.resolve
	dialer.Connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
		n := w.route(via, addr, &turn)
		if n == nil {
			return nil, errors.New("no route to a node")
		}
		conn, err := w.c.Net.Host(ClientHost).Dial(ctx, network, n.Client)
		if err != nil {
			return nil, err
		}
		return &accessConn{Conn: conn, w: w, natRestarts: w.natRestarts.Load(), replies: wire.NewReplyReader2(conn)}, nil
	}
	endpoints := []string{"balancer:1"}
	switch via {
	case allEndpoints:
		endpoints = w.c.Endpoints()
	case oneName:
		endpoints = []string{"nodes"}
	case twoRoundRobin:
		endpoints = append(endpoints, "balancer:2")
	}
	return client.Open(ctx, endpoints, w.c.Options(clienthook.WithNetwork(dialer).(client.Option))...)
}

// An accessConn is a client's connection through an accessNetwork.
type accessConn struct {
	net.Conn
	w           *accessNetwork
	natRestarts int64
	replies     *wire.ReplyReader
	unread      bytes.Buffer
}

func (c *accessConn) dropped() bool { return c.natRestarts != c.w.natRestarts.Load() }

func (c *accessConn) Write(p []byte) (int, error) {
	if c.dropped() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *accessConn) Read(p []byte) (int, error) {
	for c.unread.Len() == 0 {
		var reply wire.Reply
		if err := c.replies.Read(&reply); err != nil {
			return 0, err
		}
		reply.SpreadMS = uint32(c.w.spread.Milliseconds())
		frame, err := wire.AppendReply(nil, &reply)
		if err != nil {
			return 0, err
		}
		if !c.dropped() {
			c.unread.Write(frame)
		}
	}
	return c.unread.Read(p)
}
