package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

const (
	workerCommand = "fleet-worker"
	// clientsPerWorker keeps a process, with three connections per client, within common descriptor limits.
	clientsPerWorker = 2500
	queueLength      = 50
	queueSpacing     = 100 * time.Millisecond // between two waiters for one key
	watchSpacing     = 2 * time.Millisecond   // between the watches of two clients
	fleetTimeout     = 10 * time.Minute       // of one step
)

// A fleetClient is one instance of a system's usual client, with a lease of 15 s. It waits for a key through failures.
type fleetClient struct {
	lock  func(ctx context.Context, key string) (lost <-chan struct{}, unlock func(context.Context) error, err error)
	watch func(ctx context.Context, key string) // until ctx ends
}

// FleetShare describes the clients of one worker.
type FleetShare struct {
	Etcd, Balanced    bool
	Endpoints         []string
	Files             secure.Files
	Clients, Parallel int
}

// Worker runs a share of the fleet in a process of its own. Its methods are called through net/rpc.
type Worker struct {
	FleetShare
	ctx        context.Context
	tls        *tls.Config
	clients    []fleetClient
	lost       []<-chan struct{}
	blockers   []func(context.Context) error // free the keys that the clients wait for, or end their watches
	waiters    sync.WaitGroup
	outOfOrder atomic.Int64
}

type pipes struct {
	io.Reader
	io.WriteCloser
}

func fleetWorker(ctx context.Context, _ []string, _, _ io.Writer) error {
	err := rpc.Register(&Worker{ctx: ctx})
	rpc.ServeConn(pipes{os.Stdin, os.Stdout})
	return err
}

// startWorker runs a Worker until stop is called.
func startWorker(ctx context.Context, prefix []string) (_ *rpc.Client, stop func(), _ error) {
	self, err := os.Executable()
	cmd := exec.CommandContext(ctx, prefix[0], append(prefix[1:], self, workerCommand)...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	if err := errors.Join(err, errIn, errOut, cmd.Start()); err != nil {
		return nil, nil, err
	}
	return rpc.NewClient(pipes{out, in}), func() { _, _ = cmd.Process.Kill(), cmd.Wait() }, nil
}

func (w *Worker) open(ctx context.Context) (fleetClient, error) {
	if w.Etcd {
		return w.openEtcd(ctx)
	}
	endpoints, options := w.Endpoints, []client.Option{client.WithTLS(w.tls)}
	if w.Balanced {
		endpoints = []string{balancerAddr}
		options = append(options, client.WithDialer(w.dialBalanced))
	}
	cl, err := client.Open(ctx, endpoints, options...)
	// Behind a load balancer, a starting fleet overloads the leader's handshake gate for longer than Open waits.
	for w.Balanced && errors.Is(err, client.ErrUnavailable) && pause(ctx, time.Second) == nil {
		cl, err = client.Open(ctx, endpoints, options...)
	}
	return fleetClient{func(ctx context.Context, key string) (<-chan struct{}, func(context.Context) error, error) {
		l, err := cl.Acquire(ctx, key, client.WithWait(time.Hour), client.WithRetry(), client.WithRenewalUntilRelease())
		if err != nil {
			return nil, nil, err
		}
		return l.Lost(), l.Release, nil
	}, func(ctx context.Context, key string) {
		for range cl.Watch(ctx, key) {
		}
	}}, err
}

// balancerAddr is never dialed. Its host is the one in the servers' certificate.
const balancerAddr = "127.0.0.1:1"

// dialBalanced acts as a TCP load balancer that takes no CPU. Redirects bypass it, as the manual requires.
func (w *Worker) dialBalanced(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	if addr != balancerAddr {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	for _, i := range rand.Perm(len(w.Endpoints)) {
		conn, err = new(net.Dialer).DialContext(ctx, network, w.Endpoints[i])
		if err == nil {
			break
		}
	}
	return conn, err
}

func (w *Worker) openEtcd(ctx context.Context) (fleetClient, error) {
	cl, err := clientv3.New(clientv3.Config{Endpoints: w.Endpoints, TLS: w.tls, Logger: zap.NewNop()})
	if err != nil {
		return fleetClient{}, err
	}
	ttl := concurrency.WithTTL(int(client.DefaultLease.Seconds()))
	session, err := concurrency.NewSession(cl, ttl)
	for err != nil && pause(ctx, time.Second) == nil {
		session, err = concurrency.NewSession(cl, ttl)
	}
	return fleetClient{func(ctx context.Context, key string) (<-chan struct{}, func(context.Context) error, error) {
		unlock, err := etcdCaller{session}.Lock(ctx, key)
		for err != nil && session.Ctx().Err() == nil && pause(ctx, time.Second) == nil { // as client.WithRetry does
			unlock, err = etcdCaller{session}.Lock(ctx, key)
		}
		return session.Done(), unlock, err
	}, func(ctx context.Context, key string) {
		for range cl.Watch(ctx, key, clientv3.WithPrefix()) {
		}
	}}, err
}

func workerKey(kind string, i int) string { return fmt.Sprint(kind, "-", os.Getpid(), "-", i) }

// each calls f for every client, so many at a time.
func (w *Worker) each(parallel int, f func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithTimeout(w.ctx, fleetTimeout)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i := range w.Clients {
		g.Go(func() error { return f(ctx, i) })
	}
	return g.Wait()
}

// Configure must be called first.
func (w *Worker) Configure(share FleetShare, _ *int) (err error) {
	w.FleetShare, w.clients, w.lost = share, make([]fleetClient, share.Clients), make([]<-chan struct{}, share.Clients)
	w.tls, err = secure.Caller(share.Files)
	return err
}

// parallelDials returns how many connections a worker opens at once before the events. Four in all workers together keep
// the servers' core busy. More can overload a holdfast node, which then serves the newest handshakes and starves the oldest.
func (w *Worker) parallelDials() int { return max(w.Parallel/16, 1) }

// Handshakes makes one TLS handshake per client with a server.
func (w *Worker) Handshakes(server int, _ *int) error {
	return w.each(w.parallelDials(), func(ctx context.Context, _ int) error {
		conn, err := (&tls.Dialer{Config: w.tls}).DialContext(ctx, "tcp", w.Endpoints[server])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Hold opens the clients, and has each acquire a key of its own.
func (w *Worker) Hold(int, *int) error {
	return w.each(w.parallelDials(), func(ctx context.Context, i int) (err error) {
		if w.clients[i], err = w.open(ctx); err == nil {
			w.lost[i], _, err = w.clients[i].lock(ctx, workerKey("own", i))
		}
		return err
	})
}

// Watch has each client watch a held key until Drain.
func (w *Worker) Watch(int, *int) (err error) {
	for i := 0; i < w.Clients && err == nil; i++ {
		ctx, cancel := context.WithCancel(w.ctx)
		w.blockers = append(w.blockers, func(ctx context.Context) error {
			cancel()
			return pause(ctx, watchSpacing)
		})
		w.waiters.Go(func() {
			if w.clients[i].watch(ctx, workerKey("own", i/queueLength)); ctx.Err() == nil {
				w.outOfOrder.Add(1)
			}
		})
		err = pause(w.ctx, watchSpacing)
	}
	return err
}

// Wait has the clients queue for keys that one more client holds.
func (w *Worker) Wait(int, *int) error {
	blocker, err := w.open(w.ctx)
	latest := make([]atomic.Int64, (w.Clients+queueLength-1)/queueLength) // the client that each key was last granted to
	for i := 0; i < len(latest) && err == nil; i++ {
		w.blockers = append(w.blockers, nil)
		_, w.blockers[i], err = blocker.lock(w.ctx, workerKey("queue", i))
	}
	for i := 0; i < w.Clients && err == nil; i++ {
		key, running := workerKey("queue", i%len(latest)), make(chan struct{})
		w.waiters.Go(func() {
			close(running)
			_, unlock, err := w.clients[i].lock(w.ctx, key)
			if err != nil || latest[i%len(latest)].Swap(int64(i)) > int64(i) {
				w.outOfOrder.Add(1)
			}
			if err == nil {
				_ = unlock(w.ctx)
			}
		})
		<-running // a busy process starts its goroutines in any order
		err = pause(w.ctx, queueSpacing/time.Duration(len(latest)))
	}
	return err
}

// Serve returns once every client has acquired another key.
func (w *Worker) Serve(int, *int) error {
	return w.each(-1, func(ctx context.Context, i int) error {
		_, unlock, err := w.clients[i].lock(ctx, workerKey("again", i))
		if err == nil {
			go func() { _ = unlock(w.ctx) }()
		}
		return err
	})
}

// Lost counts the locks that were lost since the last call.
func (w *Worker) Lost(_ int, lost *int) error {
	for i, signal := range w.lost {
		select {
		case <-signal:
			*lost, w.lost[i] = *lost+1, nil
		default:
		}
	}
	return nil
}

// Held counts the clients' own keys that holdfast still has a grant for. Each key has only one client.
func (w *Worker) Held(_ int, held *int) error {
	cl, err := client.Open(w.ctx, w.Endpoints, client.WithTLS(w.tls))
	if err != nil {
		return err
	}
	defer cl.Close()
	var count atomic.Int64
	err = w.each(w.Parallel, func(ctx context.Context, i int) error {
		state, err := cl.Query(ctx, workerKey("own", i))
		if state.Token != 0 {
			count.Add(1)
		}
		return err
	})
	*held = int(count.Load())
	return err
}

// Drain lets the queues run, and counts the waiters that failed or were passed by a later one.
func (w *Worker) Drain(_ int, outOfOrder *int) error {
	for _, unlock := range w.blockers {
		_ = unlock(w.ctx) // a lost lock frees its key too
	}
	w.waiters.Wait()
	w.blockers, *outOfOrder = nil, int(w.outOfOrder.Swap(0))
	return nil
}
