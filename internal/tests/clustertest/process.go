package clustertest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
)

// Log collects a process's output. It is safe for concurrent use.
type Log struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

// String returns all that was written so far.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// Has reports whether the output contains text.
func (l *Log) Has(text string) bool { return strings.Contains(l.String(), text) }

// Process is a running program in its own process group. On Linux, it is killed when the test process exits for
// any reason.
type Process struct {
	Out, Err *Log

	t    testing.TB
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has exited
}

// StartProcess starts a program with the test's environment, minus HOLDFAST_*, plus env. It is killed at
// the end of the test if it is still running.
func StartProcess(t testing.TB, env []string, path string, args ...string) *Process {
	t.Helper()
	p := &Process{t: t, Out: &Log{}, Err: &Log{}, cmd: exec.Command(path, args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = p.Out, p.Err
	for _, pair := range os.Environ() {
		if !strings.HasPrefix(pair, "HOLDFAST_") && !strings.HasPrefix(pair, "GORACE=") {
			p.cmd.Env = append(p.cmd.Env, pair)
		}
	}
	p.cmd.Env = append(p.cmd.Env, "GORACE=halt_on_error=1 exitcode=66 atexit_sleep_ms=0") // by default a race build sleeps 1 s at exit
	p.cmd.Env = append(p.cmd.Env, "CI=false")                                             // a command that waits prints the same wherever the test runs
	p.cmd.Env = append(p.cmd.Env, ownerMark(t))
	p.cmd.Env = append(p.cmd.Env, env...)
	p.cmd.SysProcAttr = childAttributes()
	// A grandchild that outlives a killed process may hold its output open.
	p.cmd.WaitDelay = 5 * time.Second
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = p.cmd.Wait() // its result is in ProcessState
		close(p.done)
	}()
	t.Cleanup(p.Kill)
	return p
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// memory returns the node's resident set size in bytes, or 0 if it is unavailable.
func (n *Node) memory() int {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.proc.PID()))
	var all, resident int
	if _, scanned := fmt.Sscan(string(raw), &all, &resident); err != nil || scanned != nil {
		return 0
	}
	return resident * os.Getpagesize()
}

// Signal sends a signal to the process, not to its group. After SIGSTOP, it waits for the process to stop.
func (p *Process) Signal(sig syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		p.t.Errorf("signal %v to %s: %v", sig, p.cmd.Path, err)
		return
	}
	if sig == syscall.SIGSTOP {
		p.awaitStop()
	}
}

// awaitStop waits for SIGSTOP to take effect. The kernel delivers it to one thread, and the others keep answering
// requests until that thread has been scheduled. A hung disk can prevent that, so a timeout does not fail the test.
func (p *Process) awaitStop() {
	err := waitfor.Real(5*time.Second, func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID()))
		exited := err != nil
		if exited || bytes.Contains(stat, []byte(") T ")) {
			return nil
		}
		return fmt.Errorf("%s has not stopped after SIGSTOP", p.cmd.Path)
	})
	if err != nil {
		p.t.Log(err)
	}
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // it may have exited already
	<-p.done
}

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ended reports whether the process has exited.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Wait waits at most limit for the process to exit. It returns the exit code, or 128+n for signal n.
func (p *Process) Wait(limit time.Duration) int {
	p.t.Helper()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.done:
		return p.code()
	case <-timer.C:
		p.t.Fatalf("%v did not exit within %v\nstdout: %s\nstderr: %s", p.cmd.Args, limit, p.Out, p.Err)
		return -1
	}
}

func (p *Process) code() int {
	if ws, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return p.cmd.ProcessState.ExitCode()
}

// checkClean fails the test if the log contains a data race, a panic or a stack trace.
func checkClean(t testing.TB, name string, log *Log) {
	t.Helper()
	text := log.String()
	for _, bad := range []string{"WARNING: DATA RACE", "panic: ", "fatal error: ", "\ngoroutine "} {
		if i := strings.Index(text, bad); i >= 0 {
			t.Errorf("%s wrote:\n%s", name, text[i:min(len(text), i+8000)])
			return
		}
	}
}

// dump writes the end of a log to w.
func dump(w io.Writer, name string, log *Log) {
	const limit = 12 << 10
	text := log.String()
	if len(text) > limit {
		text = "...\n" + text[len(text)-limit:]
	}
	fmt.Fprintf(w, "--- %s\n%s", name, text)
}
