package virtual

import (
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/handshake"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
)

// ShutdownGrace is the default of --shutdown-grace.
const ShutdownGrace = 10 * time.Second

// samplePeriod is short enough for the replicas to be compared during a test's faults.
const samplePeriod = 3 * time.Second

// Node is one machine with its data directory, across restarts.
type Node struct {
	ID                        string
	Host                      string      // its name on the network
	Client, Peer, Admin, HTTP string      // addresses
	Config                    node.Config // for the next start

	c           *Cluster
	log         clustertest.Log
	disk        atomic.Int64                   // the duration of an fsync
	diskResumes atomic.Int64                   // when PauseDisk ends, in Unix nanoseconds
	handshake   atomic.Int64                   // see SetHandshakeTime
	gate        atomic.Pointer[handshake.Gate] // of the latest process, with a HandshakeModel
	cpu         cpu
	proc        *process // the latest; nil before the first start
}

// process is one run of a node.
type process struct {
	*node.Node
	host     *memnet.Host
	frozen   bool
	ending   chan struct{} // closed when its sockets are gone
	stopping chan struct{} // held while it stops: a second stop would wait on a mutex, which halts virtual time
	endOnce  sync.Once
	ended    chan struct{}         // closed when it has also let go of its files
	failure  atomic.Pointer[error] // why it exited on its own, until the test asks
}

func newNode(c *Cluster, id string) *Node {
	host := id + "." + c.Name
	n := &Node{ID: id, Host: host, Client: host + ":7420", Peer: host + ":7421", Admin: host + ":7422", HTTP: host + ":7423", c: c}
	c.Net.Host(host) // a node that has never run refuses connections
	n.SetDiskLatency(DiskLatency)
	n.SetCPU(0, 2)
	return n
}

func (n *Node) configure(dir string, peers []cluster.Peer) {
	n.Config = node.Config{Cluster: cluster.DefaultConfig(), FrontEnd: frontend.DefaultConfig(), SamplePeriod: samplePeriod}
	n.Config.FrontEnd.UseVirtualTime()
	member := &n.Config.Cluster
	member.NodeID, member.ClusterName, member.DataDir, member.Peers = n.ID, n.c.Name, dir, peers
	member.AdvertiseClientAddr, member.AdvertiseAdminAddr, member.AdvertiseHTTPAddr = n.Client, n.Admin, n.HTTP
	member.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(&n.log, n.c.log), nil)) // the node adds its own ID
	n.Config.FrontEnd.Logger = member.Logger.With("node", n.ID)
	n.Config.Admin.Logger = n.Config.FrontEnd.Logger
	n.Config.Admin.Insecure = true
	n.Config.Admin.RemoteChanges = true
	if n.c.pki != nil {
		n.c.pki.secure(n)
	}
}

// Start starts the node on its existing data. It may not know a leader yet.
func (n *Node) Start() {
	n.c.t.Helper()
	n.awaitFiles()
	p := &process{host: n.c.Net.Host(n.Host).Restart(), stopping: make(chan struct{}, 1), ending: make(chan struct{}), ended: make(chan struct{})}
	listen := func(addr string) net.Listener {
		ln, err := p.host.Listen(addr)
		check(n.c.t, err)
		return ln
	}
	cfg := n.Config
	cfg.Cluster.PeerListener = listen(n.Peer)
	cfg.Cluster.Machine = cluster.Machine{Dial: p.host.Dial, CPU: &n.cpu, NoPreallocation: true, Disk: func(fsync bool) {
		if fsync {
			paused := max(time.Until(time.Unix(0, n.diskResumes.Load())), 0)
			select {
			case <-time.After(paused + time.Duration(n.disk.Load())):
			case <-p.ending:
			}
		}
	}}
	ln := node.Listeners{Client: listen(n.Client), Admin: listen(n.Admin)}
	if n.c.handshakes != nil {
		ln.Client = n.c.handshakes.listener(n, ln.Client, &cfg.FrontEnd)
	}
	if cfg.Cluster.AdvertiseHTTPAddr != "" {
		ln.HTTP = listen(n.HTTP)
	}
	var err error
	p.Node, err = node.Open(cfg)
	check(n.c.t, err)
	check(n.c.t, p.Start(ln))
	n.proc = p
	go p.supervise()
}

// supervise ends the process when the node fails, as the serve command does, and cleans up after any end.
func (p *process) supervise() {
	defer close(p.ended)
	select {
	case err := <-p.Failed():
		if !p.over() { // a killed node finds its listeners closed
			p.failure.Store(&err)
			p.end(p.host.Crash)
		}
	case <-p.ending:
	}
	p.stopping <- struct{}{}
	_ = p.Kill() // whatever does not stop makes the bubble panic
}

func (p *process) end(closeSockets func()) {
	p.endOnce.Do(func() {
		close(p.ending)
		closeSockets()
	})
}

func (p *process) over() bool {
	select {
	case <-p.ending:
		return true
	default:
		return false
	}
}

// live returns the node's process, which must not have ended.
func (n *Node) live() *process {
	n.c.t.Helper()
	if n.proc == nil || n.proc.over() {
		n.c.t.Fatalf("%s is not running", n.ID)
	}
	return n.proc
}

// awaitFiles waits until the last process has let go of the data directory.
func (n *Node) awaitFiles() {
	n.c.t.Helper()
	if n.proc == nil {
		return
	}
	if !n.proc.over() {
		n.c.t.Fatalf("%s is still running", n.ID)
	}
	<-n.proc.ended
	if err := n.proc.failure.Swap(nil); err != nil {
		n.c.t.Errorf("%s failed: %v", n.ID, *err)
	}
}

func (n *Node) finish() {
	if n.proc != nil {
		n.proc.end(n.proc.host.Crash)
		n.awaitFiles()
	}
}

// Kill ends the node as kill -9 does: its connections close and its ports refuse. It takes no time.
func (n *Node) Kill() {
	n.c.t.Helper()
	p := n.live()
	p.end(p.host.Crash)
}

// PowerOff ends the node without closing a socket: its machine is silent until Start. It takes no time.
func (n *Node) PowerOff() {
	n.c.t.Helper()
	p := n.live()
	p.end(p.host.Vanish)
}

// Stop stops the node as SIGTERM does, and requires that it stops cleanly.
func (n *Node) Stop() {
	n.c.t.Helper()
	p := n.live()
	if err := p.Stop(ShutdownGrace); err != nil {
		n.c.t.Errorf("stop %s: %v", n.ID, err)
	}
	p.end(p.host.Crash)
	n.awaitFiles()
}

// PlanStop is SIGTERM with --keep-quorum. It takes no time: the node stops once the cluster can spare it.
func (n *Node) PlanStop() {
	p := n.live()
	ctx := n.c.t.Context()
	go func() {
		p.Cluster.AwaitSafeStop(ctx)
		if ctx.Err() != nil {
			return
		}
		select {
		case p.stopping <- struct{}{}:
			_ = p.Stop(ShutdownGrace) // a broken disk or link can make it unclean
			p.end(p.host.Crash)
			<-p.stopping
		default:
		}
	}()
}

// Reap kills the node if it still runs. If it has exited on its own, Reap returns the cause instead of failing
// the test.
func (n *Node) Reap() error {
	n.proc.end(n.proc.host.Crash)
	failure := n.proc.failure.Swap(nil)
	if failure == nil {
		return nil
	}
	return *failure
}

// WaitFailure waits until the node exits on its own, and returns the cause. Any other such exit fails the test.
func (n *Node) WaitFailure() error {
	n.c.t.Helper()
	select {
	case <-n.proc.ended:
	case <-time.After(Patience):
	}
	err := n.proc.failure.Swap(nil)
	if err == nil {
		n.c.t.Fatalf("%s has not failed", n.ID)
	}
	return *err
}

// Freeze makes the node look like a process under SIGSTOP until Thaw: its machine accepts connections and data,
// but the node reads and sends nothing. Its own timers keep running.
func (n *Node) Freeze() {
	n.c.t.Helper()
	n.live().host.Freeze()
	n.proc.frozen = true
}

// Thaw ends Freeze.
func (n *Node) Thaw() {
	n.c.t.Helper()
	n.live().host.Thaw()
	n.proc.frozen = false
}

// SetDiskLatency sets the duration of each further fsync, also after a restart.
func (n *Node) SetDiskLatency(d time.Duration) { n.disk.Store(int64(d)) }

// DiskLatency returns the duration of an fsync.
func (n *Node) DiskLatency() time.Duration { return time.Duration(n.disk.Load()) }

// PauseDisk makes each further fsync wait until d has passed from now. It takes no time.
func (n *Node) PauseDisk(d time.Duration) { n.diskResumes.Store(time.Now().Add(d).UnixNano()) }

// WipeDisk removes the data of a node that is not running.
func (n *Node) WipeDisk() {
	n.c.t.Helper()
	n.awaitFiles()
	check(n.c.t, os.RemoveAll(n.Config.Cluster.DataDir))
}

// DataDir returns the data directory of a node that is not running, once its files are closed.
func (n *Node) DataDir() string {
	n.c.t.Helper()
	n.awaitFiles()
	return n.Config.Cluster.DataDir
}

// Recover runs "holdfast recover --no-pause" on a node that is not running, and gives it the new directory. It returns the old one.
func (n *Node) Recover() (oldDir string) {
	n.c.t.Helper()
	return n.RecoverWithPause(0)
}

// RecoverWithPause is Recover with --pause.
func (n *Node) RecoverWithPause(pause time.Duration) (oldDir string) {
	n.c.t.Helper()
	oldDir = n.DataDir()
	n.Config.Cluster.DataDir = filepath.Join(oldDir, "recovered")
	_, err := cluster.Recover(oldDir, n.Config.Cluster.DataDir, n.Peer, func(cluster.Recovered) time.Duration { return pause })
	check(n.c.t, err)
	return oldDir
}

// Running reports whether the node runs and is not frozen.
func (n *Node) Running() bool { return n.proc != nil && !n.proc.over() && !n.proc.frozen }

// Exited reports whether the node's latest process has ended.
func (n *Node) Exited() bool { return n.proc != nil && n.proc.over() }

// Cluster returns the cluster that the node belongs to.
func (n *Node) Cluster() *Cluster { return n.c }

// Parts returns the inside of the running node.
func (n *Node) Parts() *node.Node {
	n.c.t.Helper()
	return n.live().Node
}

// Status returns the running node's status without using the network.
func (n *Node) Status() cluster.Status {
	n.c.t.Helper()
	return n.Parts().Cluster.Status()
}

// Log returns everything that the node has logged, across restarts.
func (n *Node) Log() string { return n.log.String() }
