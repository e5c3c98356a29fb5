package devcmd

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
)

// devNode is one "holdfast serve" process of a local cluster.
type devNode struct {
	id      string
	client  string
	admin   string
	argv    []string
	environ []string
	logPath string

	cmd           *exec.Cmd     // current or last process
	startedAt     time.Time     // when cmd was started
	shortRuns     int           // consecutive runs that exited soon after starting
	stopRequested bool          // guarded by fleet.mu; stopped by "holdfast dev stop", and may be started again
	ended         chan struct{} // closed when cmd has exited
}

// restartDelay returns the backoff before the next restart. It doubles with each short run.
func (n *devNode) restartDelay() time.Duration {
	if time.Since(n.startedAt) > time.Minute {
		n.shortRuns = 0
	}
	n.shortRuns++
	return min(500*time.Millisecond<<min(n.shortRuns, 5), 15*time.Second)
}

func newDevNode(exe, dir string, cfg devConfig, i int) *devNode {
	peers := connect.DevAddrs(cfg.basePort, connect.PeerPort)
	list := make([]string, connect.DevNodes)
	for j := range list {
		list[j] = fmt.Sprintf("n%d=%s", j+1, peers[j])
	}
	n := &devNode{
		id:     "n" + strconv.Itoa(i+1),
		client: connect.DevAddrs(cfg.basePort, connect.ClientPort)[i],
		admin:  connect.DevAddrs(cfg.basePort, connect.AdminPort)[i],
	}
	home := filepath.Join(dir, n.id)
	n.logPath = filepath.Join(home, "log")
	n.argv = append([]string{exe, "serve",
		"--node-id", n.id, "--data-dir", filepath.Join(home, "data"), "--cluster-name", "dev",
		"--client-addr", n.client, "--advertise-client-addr", n.client,
		"--peer-addr", peers[i], "--advertise-peer-addr", peers[i],
		"--admin-addr", n.admin, "--advertise-admin-addr", n.admin,
		"--http-addr", cfg.http[i],
		"--peers", strings.Join(list, ","),
		"--shutdown-grace", max(cfg.grace-cfg.grace/5, time.Second).String(),
	}, cfg.extra...)
	return n
}

// nodeEnviron returns a node's environment, with GOMAXPROCS set to its share of the cores. Otherwise
// each node would use all cores, and its extra threads would only preempt those of the other nodes.
func nodeEnviron(env *cli.Env, cores int) []string {
	if env.Getenv("GOMAXPROCS") != "" {
		return env.Environ
	}
	return append(slices.Clip(env.Environ), "GOMAXPROCS="+strconv.Itoa(max(cores/connect.DevNodes, 1)))
}

func (n *devNode) describe(scheme string) string {
	return fmt.Sprintf("%s  pid %-7d client %s  admin %s%s  log %s", n.id, n.cmd.Process.Pid, n.client, scheme, n.admin, n.logPath)
}

// fleet starts, watches and stops the nodes.
type fleet struct {
	restart bool
	events  chan string   // says that a node exited, and whether it will be restarted
	quit    chan struct{} // closed when no more processes may be started
	watches sync.WaitGroup

	mu       sync.Mutex
	nodes    []*devNode
	running  map[*devNode]bool
	stopping bool
}

func newFleet(restart bool) *fleet {
	return &fleet{restart: restart, events: make(chan string, 16), quit: make(chan struct{}), running: make(map[*devNode]bool)}
}

// start runs the node's process and watches it.
func (f *fleet) start(n *devNode) error {
	if err := os.MkdirAll(filepath.Dir(n.logPath), 0o700); err != nil {
		return err
	}
	log, err := os.OpenFile(n.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopping || f.running[n] { // a concurrent stop or start came first
		return nil
	}
	cmd := exec.Command(n.argv[0], n.argv[1:]...)
	cmd.Env = n.environ
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = childAttributes()
	started := make(chan error)
	ended := make(chan struct{})
	f.watches.Go(func() {
		// Linux sends the parent-death signal when the thread that forked a process exits, so that thread waits for it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			f.watch(n, cmd, ended)
		}
	})
	if err := <-started; err != nil {
		return err
	}
	if n.cmd == nil {
		f.nodes = append(f.nodes, n)
	}
	n.cmd = cmd
	n.startedAt = time.Now()
	n.stopRequested = false
	n.ended = ended
	f.running[n] = true
	return nil
}

// watch waits for the process to exit, reports it, and restarts the node if --restart is set.
func (f *fleet) watch(n *devNode, cmd *exec.Cmd, ended chan struct{}) {
	_ = cmd.Wait()
	f.mu.Lock()
	delete(f.running, n)
	close(ended)
	stopping := f.stopping
	f.mu.Unlock()
	if stopping {
		return
	}
	text := fmt.Sprintf("%s (pid %d) exited: %v", n.id, cmd.Process.Pid, cmd.ProcessState)
	if cmd.ProcessState.ExitCode() > 0 {
		text += lastLine(n.logPath)
	}
	if !f.restart {
		f.report(text + "; not restarting (use --restart)")
		return
	}
	delay := n.restartDelay()
	f.report(fmt.Sprintf("%s; restarting in %v", text, delay))
	select {
	case <-time.After(delay):
	case <-f.quit:
		return
	}
	if err := f.start(n); err != nil {
		f.report(fmt.Sprintf("restart %s: %v", n.id, err))
	}
}

func (f *fleet) report(text string) {
	select {
	case f.events <- text:
	case <-f.quit:
	}
}

// allExited reports whether no node is running and none is waiting for "dev start".
func (f *fleet) allExited() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.running) == 0 && !slices.ContainsFunc(f.nodes, func(n *devNode) bool { return n.stopRequested })
}

// stop sends SIGTERM to every node, then SIGKILL after grace or as soon as a signal arrives on force.
func (f *fleet) stop(grace time.Duration, force <-chan os.Signal) {
	f.mu.Lock()
	f.stopping = true
	f.signalAll(syscall.SIGTERM)
	f.mu.Unlock()
	close(f.quit)
	gone := make(chan struct{})
	go func() { f.watches.Wait(); close(gone) }()
	select {
	case <-gone:
		return
	case <-time.After(grace):
	case <-force:
	}
	f.mu.Lock()
	f.signalAll(syscall.SIGKILL)
	f.mu.Unlock()
	<-gone
}

// signalAll signals the process group of every running node. The caller holds f.mu.
func (f *fleet) signalAll(sig syscall.Signal) {
	for n := range f.running {
		_ = syscall.Kill(-n.cmd.Process.Pid, sig)
	}
}

// lastLine returns the last line of a node's log, which gives the reason for its exit.
func lastLine(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	const tail = 2048
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(size-tail, 0), io.SeekStart)
	}
	text, _ := io.ReadAll(io.LimitReader(f, tail))
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if last := lines[len(lines)-1]; last != "" {
		return ": " + last
	}
	return ""
}
