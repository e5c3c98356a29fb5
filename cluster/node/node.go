// Package node assembles one whole node from its parts: Raft and the lock table, the client front end, the
// HTTP API and the admin server. It leaves to its caller all that belongs to a process: settings, ports,
// signals and exit codes.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/httpapi"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// Config configures the parts of a node.
type Config struct {
	Cluster  cluster.Config
	FrontEnd frontend.Config // also the limits, TLS settings and access rules of the HTTP API
	// Admin may be zero. Open sets its Node, Clients, Monitor, Locks and Registry, and takes its Version, Addr,
	// Access, Issuers and PlainSecrets from the other parts. The node runs the reloader in Files, if there is one.
	Admin admin.Config
	// Prefixes are the key prefixes that have metrics of their own.
	Prefixes []holds.Prefix
	// MeasureDisk, if not nil, replaces advisory.MeasureDisk.
	MeasureDisk func(dir string) advisory.Disk
	// SamplePeriod, if not 0, replaces replicacheck.Period.
	SamplePeriod time.Duration
}

// Listeners are a node's ports, except the peer port, which is in cluster.Config. A nil listener turns its
// service off.
type Listeners struct {
	Client, Admin, HTTP net.Listener
}

// Close closes all listeners.
func (ln Listeners) Close() {
	for _, l := range []net.Listener{ln.Client, ln.Admin, ln.HTTP} {
		if l != nil {
			_ = l.Close()
		}
	}
}

// Node is one whole node. Call Open, Start, and then Stop or Kill; a Node is not reused.
type Node struct {
	Cluster  *cluster.Node
	FrontEnd *frontend.Server
	Admin    *admin.Server
	HTTP     *httpapi.Server

	cfg       Config
	monitored *monitoredMember
	failed    chan error
	stopping  atomic.Bool     // from here on, a listener that ends is no failure
	ctx       context.Context // ends when the node has stopped
	cancel    context.CancelFunc
}

// Open opens the data directory and the peer port. The node sends and answers nothing until Start.
func Open(cfg Config) (*Node, error) {
	member, err := cluster.Open(cfg.Cluster)
	if err != nil {
		return nil, err
	}
	n := &Node{Cluster: member, cfg: cfg, failed: make(chan error, 1)}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	monitored := newMonitoredMember(member, &n.cfg, func() int { return n.FrontEnd.Stats().Sessions })
	n.FrontEnd = frontend.New(cfg.FrontEnd, member.Table(), monitored)
	n.monitored = monitored
	web := cfg.Admin
	web.Node = member
	web.Monitor = monitored
	web.Clients = n.FrontEnd
	web.Locks = member.Table()
	web.Registry = prometheus.NewRegistry()
	web.Version = cfg.Cluster.Version
	web.Addr = cfg.Cluster.AdvertiseAdminAddr
	web.Access = cfg.FrontEnd.Access
	web.Issuers = secure.Issuers{Peer: cfg.Cluster.PeerTLS, Client: cfg.FrontEnd.TLS}
	web.PlainSecrets = cfg.FrontEnd.PlainSecrets
	web.Registry.MustRegister(&prefixCollector{
		prefixes: cfg.Prefixes, table: member.Table(), ages: monitored.Ages, frontEnd: n.FrontEnd, ready: member.Ready,
	})
	n.HTTP = httpapi.New(httpapi.Config{
		Node: member, Clients: n.FrontEnd, Limits: cfg.FrontEnd, Addr: cfg.Cluster.AdvertiseHTTPAddr, Registry: web.Registry,
	})
	if n.Admin, err = admin.New(web); err != nil {
		_ = n.Kill()
		return nil, fmt.Errorf("start the admin server: %w", err)
	}
	monitored.OnRelay(n.Admin.Relayed)
	member.OnReadyDelay(n.Admin.CheckReadyDelay)
	return n, nil
}

// Start serves on the listeners, which the node closes when it stops, and bootstraps, joins or rejoins the
// cluster in the background. If it fails, the node has been stopped.
func (n *Node) Start(ln Listeners) error {
	if files := n.cfg.Admin.Files; files != nil {
		go files.Run(n.ctx)
	}
	n.monitored.start(n.ctx, &n.cfg)
	n.serve(n.FrontEnd.Serve, ln.Client)
	n.serve(n.Admin.Serve, ln.Admin)
	n.serve(n.HTTP.Serve, ln.HTTP)
	go func() {
		select {
		case err := <-n.Cluster.Failed():
			n.fail(err)
		case <-n.ctx.Done():
		}
	}()
	if err := n.Cluster.Start(n.FrontEnd); err != nil {
		_ = n.Kill()
		return fmt.Errorf("start the node: %w", err)
	}
	return nil
}

func (n *Node) serve(serve func(net.Listener) error, ln net.Listener) {
	if ln == nil {
		return
	}
	go func() {
		defer ln.Close() // also if the node stopped before this goroutine ran
		if err := serve(ln); !n.stopping.Load() {
			n.fail(fmt.Errorf("serve on %s: %w", ln.Addr(), err))
		}
	}()
}

func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// Replicas returns the result of the node's last comparison with the other members.
func (n *Node) Replicas() replicacheck.Result { return n.monitored.Replicas() }

// Failed delivers an error when the storage, the state machine or a listener has failed. A process must then
// exit; any other caller calls Kill.
func (n *Node) Failed() <-chan error { return n.failed }

// Stop shuts down within grace, in the order that disturbs clients least: stop accepting sessions, transfer
// leadership, redirect waiters to the new leader, close the files.
func (n *Node) Stop(grace time.Duration) error {
	n.stopping.Store(true)
	defer n.cancel()
	begin := time.Now()
	until := func(share float64) (context.Context, context.CancelFunc) {
		return context.WithDeadline(context.Background(), begin.Add(time.Duration(share*float64(grace))))
	}
	n.FrontEnd.Close()
	n.HTTP.Close()
	transfer, cancel := until(0.4)
	defer cancel()
	_ = n.Cluster.TransferLeadership(transfer) // the node logs failures; a single node has no transfer target
	drain, cancel := until(0.7)
	defer cancel()
	errDrain := n.drain(drain)
	rest, cancel := until(0.95)
	defer cancel()
	return errors.Join(errDrain, n.Cluster.Shutdown(rest), n.Admin.Close())
}

// Kill stops the node without a leadership transfer and without waiting for its clients. The error names what
// did not stop.
func (n *Node) Kill() error {
	n.stopping.Store(true)
	n.cancel()
	if n.Admin != nil {
		_ = n.Admin.Close()
	}
	err := n.Cluster.Kill()
	_ = n.drain(n.ctx) // reports only that the context has ended
	return err
}

// drain closes the connections of both lock APIs once their requests are answered, or when ctx ends.
func (n *Node) drain(ctx context.Context) error {
	errHTTP := make(chan error, 1)
	go func() { errHTTP <- n.HTTP.Shutdown(ctx) }() // the front end answers its waiters
	return errors.Join(n.FrontEnd.Shutdown(ctx), <-errHTTP)
}
