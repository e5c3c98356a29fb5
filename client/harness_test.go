package client

import (
	"context"
	"errors"
	"hash/crc32"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// network is a set of scripted nodes that a client reaches through a custom dialer.
type network struct {
	t     *testing.T
	mu    sync.Mutex
	nodes map[string]*node
	dials map[string]int
}

// prod is the cluster to which a node belongs unless the test changes that.
var prod = identity{name: "prod", id: [16]byte{1}}

// node is one address. Each connection to it is a peer that the test controls.
type node struct {
	accept      chan *peer
	blackHole   bool // connections are never established
	delay       time.Duration
	identity    identity // presented in the welcome
	process     uint64   // the node number in the answer to a probe
	version1    bool     // it refuses a version 2 hello
	revision    uint8    // in its welcome; 0 stands for wire.RevisionRuns
	pongsProbes bool     // it answers a probe like any other ping
}

func newNetwork(t *testing.T, addrs ...string) *network {
	w := &network{t: t, nodes: map[string]*node{}, dials: map[string]int{}}
	for _, a := range addrs {
		w.add(a)
	}
	return w
}

// add starts a node. A node added after Open is not one of the client's endpoints.
func (w *network) add(addr string) {
	w.mu.Lock()
	w.nodes[addr] = &node{accept: make(chan *peer, 64), identity: prod, process: uint64(crc32.ChecksumIEEE([]byte(addr)))}
	w.mu.Unlock()
}

// set changes a node.
func (w *network) set(addr string, f func(n *node)) {
	w.mu.Lock()
	f(w.nodes[addr])
	w.mu.Unlock()
}

func (w *network) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	w.mu.Lock()
	var n node
	if at := w.nodes[addr]; at != nil {
		n = *at
	}
	w.dials[addr]++
	w.mu.Unlock()
	if n.accept == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	if n.blackHole {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if n.delay > 0 {
		select {
		case <-time.After(n.delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	ours, theirs := net.Pipe()
	p := &peer{t: w.t, conn: theirs, addr: addr, node: n, requests: wire.NewRequestReader2(theirs)}
	if n.version1 {
		p.requests = wire.NewRequestReader(theirs)
	}
	n.accept <- p
	return ours, nil
}

func (w *network) remove(addr string) {
	w.mu.Lock()
	delete(w.nodes, addr)
	w.mu.Unlock()
}

func (w *network) dialled(addr string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dials[addr]
}

// next accepts the next connection to addr.
func (w *network) next(addr string) *peer {
	w.t.Helper()
	w.mu.Lock()
	accept := w.nodes[addr].accept
	w.mu.Unlock()
	select {
	case p := <-accept:
		return p
	case <-time.After(time.Minute):
		w.t.Fatalf("no connection to %s", addr)
		return nil
	}
}

// leader accepts the next connection to addr and completes the handshake as the leader.
func (w *network) leader(addr string) *peer {
	w.t.Helper()
	p := w.next(addr)
	ping := p.expect(wire.OpPing)
	p.reply(wire.Reply{Op: wire.OpPong, Owner: ping.Owner})
	return p
}

// bubble runs a test in virtual time.
func bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

func testClock() func() time.Duration {
	start := time.Now()
	return func() time.Duration { return time.Since(start) + time.Hour }
}

// opening calls Open in the background, so that the test can act as the servers.
func (w *network) opening(opts ...Option) <-chan *Client {
	ch := make(chan *Client, 1)
	var endpoints []string
	for a := range w.nodes {
		endpoints = append(endpoints, a)
	}
	go func() {
		cl, err := Open(context.Background(), endpoints, append([]Option{WithDialer(w.dial), WithLabel(""), withClock(testClock())}, opts...)...)
		if err != nil {
			w.t.Errorf("Open: %v", err)
		}
		ch <- cl
	}()
	return ch
}

// open returns a client and its only session, with the node "a:1". Discovery has finished by then, so it
// does not reach a node that the test changes afterwards.
func (w *network) open(opts ...Option) (*Client, *peer) {
	w.t.Helper()
	ch := w.opening(opts...)
	p := w.leader("a:1")
	ping := p.expect(wire.OpPing)
	p.reply(wire.Reply{Op: wire.OpPong, Owner: ping.Owner})
	cl := <-ch
	if cl == nil {
		w.t.FailNow()
	}
	w.t.Cleanup(cl.Close)
	synctest.Wait()
	return cl, p
}

// acquireResult is the result of a background Acquire.
type acquireResult struct {
	lock *Lock
	err  error
}

func acquire(ctx context.Context, cl *Client, key string, opts ...AcquireOption) <-chan acquireResult {
	ch := make(chan acquireResult, 1)
	go func() {
		l, err := cl.Acquire(ctx, key, opts...)
		ch <- acquireResult{l, err}
	}()
	return ch
}

func background(f func() error) <-chan error {
	ch := make(chan error, 1)
	go func() { ch <- f() }()
	return ch
}

func wantErr(t *testing.T, err error, kinds ...error) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error, want %v", kinds)
	}
	for _, k := range kinds {
		if !errors.Is(err, k) {
			t.Fatalf("error %v, want %v", err, k)
		}
	}
	var e *Error
	if !errors.As(err, &e) {
		t.Fatalf("error %v is not an *Error", err)
	}
}

// wantOnlyIndeterminate checks that err matches ErrIndeterminate and no definite error.
func wantOnlyIndeterminate(t *testing.T, err error) {
	t.Helper()
	wantErr(t, err, ErrIndeterminate)
	for _, definite := range []error{ErrTimeout, ErrBusy, ErrRefused, ErrUnavailable, ErrClosed, ErrNotHeld, ErrWrongCluster, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, definite) {
			t.Errorf("%v matches %v too", err, definite)
		}
	}
}

// mustAcquire acquires key, with the peer granting the given token.
func (p *peer) mustAcquire(cl *Client, key string, token uint64, opts ...AcquireOption) *Lock {
	p.t.Helper()
	got := acquire(context.Background(), cl, key, opts...)
	p.grant(p.expect(wire.OpAcquire), token)
	r := <-got
	if r.err != nil {
		p.t.Fatal(r.err)
	}
	return r.lock
}
