package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}

const (
	// diskLatency is the duration of an fsync.
	diskLatency = time.Millisecond
	// prompt bounds a few fsyncs and round trips, and the polling for their effect.
	prompt = 20 * time.Millisecond
)

// simulate runs a test in virtual time, on a network of its own, and simulateSub a parallel subtest.
var simulate, simulateSub = bubble.Run, bubble.RunSub

var hostCount atomic.Uint32

// newAddr adds a host to the test's network and returns the address of its peer port.
func newAddr(t *testing.T) string {
	t.Helper()
	n := hostCount.Add(1)
	return bubble.Network(t).Host(fmt.Sprintf("127.%d.%d.%d", byte(n>>16), byte(n>>8), byte(n))).Name() + ":7421"
}

// newDialer returns a dialer for a test that plays a peer.
func newDialer(t *testing.T) *tcp.Dialer {
	d := tcp.NewDialer(time.Second)
	d.Connect, d.Resolve = bubble.Network(t).Host("test").Dial, noResolver
	return d
}

// eventually waits until cond holds.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	within(t, 20*time.Second, what, cond)
}

// within waits until cond holds, and fails the test after limit. It returns at most 1 ms or 1 % late.
func within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	err := waitfor.Virtual(limit, func() error {
		if !cond() {
			return errors.New(what)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// logBuffer captures a node's log for tests to inspect.
type logBuffer struct {
	mu  sync.Mutex
	buf strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *logBuffer) has(s string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Contains(b.buf.String(), s)
}

// tracker is a FrontEnd that records its calls and checks their order.
type tracker struct {
	mu      sync.Mutex
	leading bool
	terms   []leadTerm
	bad     string
}

type leadTerm struct {
	epoch uint64
	base  time.Duration
}

func (f *tracker) Lead(epoch uint64, base time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leading {
		f.bad = "Lead while leading"
	}
	if n := len(f.terms); n > 0 && f.terms[n-1].epoch >= epoch {
		f.bad = "epoch did not rise"
	}
	f.leading = true
	f.terms = append(f.terms, leadTerm{epoch, base})
}

func (f *tracker) Follow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.leading {
		f.bad = "Follow while following"
	}
	f.leading = false
}

func (f *tracker) current() (leadTerm, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.leading {
		return leadTerm{}, false
	}
	return f.terms[len(f.terms)-1], true
}

// raftTimeout is the default heartbeat timeout, election timeout and leader lease.
var raftTimeout = DefaultConfig().HeartbeatTimeout

// testNode is a node's configuration and data directory. It can be stopped, wiped and restarted.
type testNode struct {
	t     *testing.T
	cfg   Config
	opt   options
	n     *Node
	f     *tracker
	lines *logBuffer

	dialed func(net.Conn) net.Conn // if set, wraps the connections that the node dials
}

type testCluster struct {
	t     *testing.T
	net   *memnet.Network
	nodes []*testNode
}

// newCluster prepares size nodes; none is started.
func newCluster(t *testing.T, size int) *testCluster {
	t.Helper()
	return newClusterOn(t, size, cmp.Or(os.Getenv("HOLDFAST_TEST_LOG_STORE"), DefaultConfig().LogStore))
}

// newClusterOn is newCluster with the logs in the given store.
func newClusterOn(t *testing.T, size int, logStore string) *testCluster {
	t.Helper()
	c := &testCluster{t: t, net: bubble.Network(t)}
	var peers []Peer
	for i := range size {
		peers = append(peers, Peer{ID: fmt.Sprintf("n%d", i+1), Addr: newAddr(t)})
	}
	dir := bubble.TempDir(t)
	for _, p := range peers {
		cfg := DefaultConfig()
		cfg.NodeID, cfg.ClusterName, cfg.Peers = p.ID, "test", peers
		cfg.DataDir = filepath.Join(dir, p.ID)
		cfg.LogStore = logStore
		cfg.PeerAddr = p.Addr
		cfg.AdvertiseClientAddr, cfg.AdvertiseAdminAddr = p.ID+".client:1", p.ID+".admin:2"
		lines := &logBuffer{}
		cfg.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(lines, testLog{t, p.ID}), &slog.HandlerOptions{Level: slog.LevelInfo}))
		tn := &testNode{t: t, cfg: cfg, lines: lines}
		tn.setHeartbeatTimeout(raftTimeout)
		c.nodes = append(c.nodes, tn)
	}
	t.Cleanup(func() {
		for _, tn := range c.nodes {
			tn.kill()
		}
	})
	return c
}

// testLog shows the node's lines with -v when HOLDFAST_TEST_LOG is set.
type testLog struct {
	t  *testing.T
	id string
}

func (l testLog) Write(p []byte) (int, error) {
	if os.Getenv("HOLDFAST_TEST_LOG") != "" {
		fmt.Fprintf(os.Stderr, "%s %s", l.id, p)
	}
	return len(p), nil
}

// host returns the node's machine, by which c.net knows it.
func (tn *testNode) host() string {
	host, _, _ := net.SplitHostPort(tn.cfg.PeerAddr)
	return host
}

// listen listens on the node's peer port.
func (tn *testNode) listen() net.Listener {
	tn.t.Helper()
	ln, err := bubble.Network(tn.t).Host(tn.host()).Listen(tn.cfg.PeerAddr)
	if err != nil {
		tn.t.Fatal(err)
	}
	return ln
}

// move gives the node another address, in its own list too.
func (tn *testNode) move() {
	tn.t.Helper()
	tn.cfg.PeerAddr = newAddr(tn.t)
	tn.cfg.Peers = slices.Clone(tn.cfg.Peers)
	own := slices.IndexFunc(tn.cfg.Peers, func(p Peer) bool { return p.ID == tn.cfg.NodeID })
	tn.cfg.Peers[own].Addr = tn.cfg.PeerAddr
}

// setHeartbeatTimeout sets the node's heartbeat timeout and the timeouts derived from it.
func (tn *testNode) setHeartbeatTimeout(limit time.Duration) {
	tn.cfg.HeartbeatTimeout, tn.cfg.ElectionTimeout, tn.cfg.LeaderLeaseTimeout = limit, limit, limit
	tn.cfg.CommitTimeout = min(limit, DefaultConfig().CommitTimeout)
}

func (tn *testNode) start() *testNode {
	tn.t.Helper()
	if err := tn.tryStart(); err != nil {
		tn.t.Fatal(err)
	}
	return tn
}

func (tn *testNode) tryStart() error {
	cfg := tn.cfg
	cfg.PeerListener = tn.listen()
	host := bubble.Network(tn.t).Host(tn.host())
	cfg.Machine.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := host.Dial(ctx, network, addr)
		if err == nil && tn.dialed != nil {
			conn = tn.dialed(conn)
		}
		return conn, err
	}
	cfg.Machine.Disk = func(fsync bool) {
		if fsync {
			time.Sleep(diskLatency)
		}
	}
	n, err := open(cfg, tn.opt)
	if err != nil {
		return err
	}
	f := &tracker{}
	if err := n.Start(f); err != nil {
		_ = n.Kill()
		return err
	}
	tn.n, tn.f = n, f
	return nil
}

func (tn *testNode) kill() {
	tn.t.Helper()
	if tn.n == nil {
		return
	}
	if err := tn.n.Kill(); err != nil {
		tn.t.Errorf("%s: kill: %v", tn.cfg.NodeID, err)
	}
	tn.checkStopped()
}

func (tn *testNode) shutdown() {
	tn.t.Helper()
	if err := tn.n.Shutdown(context.Background()); err != nil {
		tn.t.Errorf("%s: shutdown: %v", tn.cfg.NodeID, err)
	}
	tn.checkStopped()
}

func (tn *testNode) checkStopped() {
	tn.t.Helper()
	tn.f.mu.Lock()
	defer tn.f.mu.Unlock()
	if tn.f.bad != "" {
		tn.t.Errorf("%s: %s", tn.cfg.NodeID, tn.f.bad)
	}
	if tn.f.leading {
		tn.t.Errorf("%s: stopped without Follow", tn.cfg.NodeID)
	}
	tn.n = nil
}

// wipe removes the data directory, as a lost disk would.
func (tn *testNode) wipe() {
	tn.t.Helper()
	if err := os.RemoveAll(tn.cfg.DataDir); err != nil {
		tn.t.Fatal(err)
	}
}

func (c *testCluster) start() *testCluster {
	c.t.Helper()
	for _, tn := range c.nodes {
		tn.start()
	}
	return c
}

func (c *testCluster) running() (res []*testNode) {
	for _, tn := range c.nodes {
		if tn.n != nil {
			res = append(res, tn)
		}
	}
	return res
}
