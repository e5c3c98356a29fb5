//go:build linux

package conformance

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
)

type command = adapter.Command

// shell prepares a command that runs in the root of the checkout, in its own process group.
func shell(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir = "../.."
	// Adapters may configure their client from the environment, where the user may have settings for a real cluster.
	cmd.Env = append(cmd.Environ(), "HOLDFAST_SECRET_FILE=", "HOLDFAST_CLUSTER_NAME=", "HOLDFAST_CONNECT_TIMEOUT=")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// A process is a running adapter.
type process struct {
	c     *trial
	pid   int
	stdin io.Writer

	mu     sync.Mutex
	calls  []*call // by ID - 1
	broken string  // why no more replies will come
}

// A call is a command and the adapter's lines about it.
type call struct {
	command
	p       *process
	started time.Time // just before the command was written
	replies []reply   // not yet returned by reply; guarded by p.mu
	lost    time.Time // when the loss signal was read; guarded by p.mu
}

type reply struct {
	adapter.Reply
	at time.Time
}

// A logWriter receives the stderr of an adapter.
type logWriter struct{ c *trial }

func (w logWriter) Write(p []byte) (int, error) {
	for line := range strings.Lines(string(p)) {
		w.c.logf("stderr: %s", strings.TrimRight(line, "\n"))
	}
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	return w.c.stderr.Write(p)
}

func (c *trial) startAdapter() *process {
	cmd := shell(c.command)
	cmd.Stderr, cmd.WaitDelay = logWriter{c}, time.Second
	stdin, err := cmd.StdinPipe()
	c.require(err == nil, "start the adapter: %v", err)
	stdout, err := cmd.StdoutPipe()
	c.require(err == nil, "start the adapter: %v", err)
	err = cmd.Start()
	c.require(err == nil, "start the adapter: %v", err)
	p := &process{c: c, pid: cmd.Process.Pid, stdin: stdin}
	c.cleanup = append(c.cleanup, func() {
		p.signal(syscall.SIGKILL)
		_ = cmd.Wait()
	})
	go func() {
		why := p.read(stdout)
		settle() // lets its last words on stderr reach the transcript
		p.mu.Lock()
		defer p.mu.Unlock()
		p.broken = why
	}()
	return p
}

// read files the adapter's lines with their calls, and returns why it stopped.
func (p *process) read(stdout io.Reader) string {
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		r := reply{at: time.Now()}
		p.c.logf("< %s", lines.Bytes())
		if err := json.Unmarshal(lines.Bytes(), &r.Reply); err != nil {
			return fmt.Sprintf("the adapter wrote %.100q, which is not a reply: %v", lines.Bytes(), err)
		}
		p.mu.Lock()
		id := max(r.ID, r.Lost)
		known := id >= 1 && id <= len(p.calls)
		if known && r.Lost == 0 {
			p.calls[id-1].replies = append(p.calls[id-1].replies, r)
		} else if known && p.calls[id-1].lost.IsZero() {
			p.calls[id-1].lost = r.at
		}
		p.mu.Unlock()
		if !known {
			return fmt.Sprintf("the adapter wrote %.100q, which has no command's id", lines.Bytes())
		}
	}
	return "the adapter exited"
}

func (p *process) signal(sig syscall.Signal) { _ = syscall.Kill(-p.pid, sig) }

// A thread belongs to a process of the adapter's group.
type thread struct{ pid, tid int }

// threads returns the threads of the adapter's process group that have not exited.
func (p *process) threads() []thread { return p.threadsExcept("Z") }

// threadsExcept returns the threads of the adapter's process group that are in none of the given states.
func (p *process) threadsExcept(states string) (threads []thread) {
	paths, _ := filepath.Glob("/proc/[0-9]*/task/*/stat")
	for _, path := range paths {
		stat, _ := os.ReadFile(path)
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])) // state, parent, group
		if len(fields) > 2 && fields[2] == strconv.Itoa(p.pid) && !strings.Contains(states, fields[0]) {
			var t thread
			_, _ = fmt.Sscanf(path, "/proc/%d/task/%d/stat", &t.pid, &t.tid)
			threads = append(threads, t)
		}
	}
	return threads
}

// pause suspends the adapter, and returns once every thread of its process group has stopped.
func (p *process) pause() {
	p.signal(syscall.SIGSTOP)
	p.c.await("the adapter to stop", func() bool { return len(p.threadsExcept("TtZ")) == 0 })
	p.c.logf("adapter paused")
}

func (p *process) resume() {
	p.c.logf("adapter resumed")
	p.signal(syscall.SIGCONT)
}

func (p *process) send(op string, cmd command) *call {
	p.mu.Lock()
	cmd.Op, cmd.ID = op, len(p.calls)+1
	a := &call{command: cmd, p: p, started: time.Now()}
	p.calls = append(p.calls, a)
	p.mu.Unlock()
	line, _ := json.Marshal(cmd)
	p.c.logf("> %s", line)
	_, _ = p.stdin.Write(append(line, '\n')) // read reports an adapter that has exited
	return a
}

// tryOpen opens the client with the nodes as further endpoints, and returns the kind of error.
func (p *process) tryOpen(cmd command, nodes ...*script.Node) string {
	for _, n := range nodes {
		cmd.Endpoints = append(cmd.Endpoints, n.Addr)
	}
	return p.send("open", cmd).reply().Error
}

func (p *process) open(cmd command, nodes ...*script.Node) {
	kind := p.tryOpen(cmd, nodes...)
	p.c.require(kind == "", "open failed: %s", kind)
}

// acquire starts an acquire. The lease defaults to a long one.
func (p *process) acquire(cmd command) *call {
	if cmd.LeaseMS == 0 {
		cmd.LeaseMS = long
	}
	return p.send("acquire", cmd)
}

func (a *call) done() bool {
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	a.p.c.require(len(a.replies) > 0 || a.p.broken == "", "%s", a.p.broken)
	return len(a.replies) > 0
}

// peek returns the call's next reply, if it has arrived, without consuming it.
func (a *call) peek() (reply, bool) {
	if !a.done() {
		return reply{}, false
	}
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	return a.replies[0], true
}

// reply waits for the call's next reply.
func (a *call) reply() reply {
	a.p.c.await("the result of "+a.Op, a.done)
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	r := a.replies[0]
	a.replies = a.replies[1:]
	return r
}

// fails requires one of the given kinds of error.
func (a *call) fails(kinds ...string) reply {
	r := a.reply()
	a.p.c.require(r.Error != "", "%s succeeded, want %s", a.Op, strings.Join(kinds, " or "))
	a.p.c.require(slices.Contains(kinds, r.Error), "the result of %s is %s, want %s", a.Op, r.Error, strings.Join(kinds, " or "))
	return r
}

// succeeds waits for a reply without an error.
func (a *call) succeeds() reply {
	r := a.reply()
	a.p.c.require(r.Error == "", "the result of %s is %s, want success", a.Op, r.Error)
	return r
}

func (a *call) granted(token uint64) reply {
	r := a.succeeds()
	a.p.c.require(r.Token == token, "the token is %d, want %d", r.Token, token)
	return r
}

// held asks whether the lock that the call acquired is still held.
func (a *call) held() bool { return a.p.send("check", command{Target: a.ID}).succeeds().Held }

func (a *call) release(delayMS int) *call {
	return a.p.send("release", command{Target: a.ID, DelayMS: delayMS})
}

func (a *call) cancel() { a.p.send("cancel", command{Target: a.ID}) }

// lostAt returns when the loss signal arrived, or the zero time.
func (a *call) lostAt() time.Time {
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	return a.lost
}

func (a *call) awaitLoss() time.Time {
	a.p.c.await("the loss signal", func() bool { return !a.lostAt().IsZero() })
	return a.lostAt()
}
