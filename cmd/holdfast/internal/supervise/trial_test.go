//go:build integration && unix

package supervise

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// patience bounds each wait.
	patience = 30 * time.Second
	// reactionTime is the wait for something that must not happen. A slow machine can only make a fault go unnoticed.
	reactionTime = 3 * maxPollInterval

	// idle keeps a shell ready to run its traps.
	idle = `while :; do sleep 0.01; done`
	// stubborn prints its PID, and ends only with SIGKILL.
	stubborn = `trap "" TERM INT; echo step $$; exec sleep 600`
)

func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// play returns the command line of a role.
func play(role, first, second string) string {
	return strings.Join([]string{quote(os.Args[0]), quote(role), quote(first), quote(second)}, " ")
}

func inShell(script string) string { return "sh -c " + quote(script) }

// inOwnGroup replaces the shell with one that leads a process group, as timeout(1) does.
func inOwnGroup(script string) string { return "exec " + play("leader", "/bin/sh", script) }

// reporter replaces the shell with reporterRole.
func reporter(name, script string) string { return "exec " + play("reporter", name, script) }

// newDirectory returns the directory for a supervisor.
func newDirectory(t *testing.T, s setup) string {
	s.Lease = cmp.Or(s.Lease, time.Minute)
	s.KillAfter = cmp.Or(s.KillAfter, time.Hour)
	s.KillMode = cmp.Or(s.KillMode, KillAuto)
	dir := t.TempDir()
	text, _ := json.Marshal(s)
	must(os.WriteFile(filepath.Join(dir, "setup"), text, 0o600))
	setDeadline(dir, time.Now().Add(cmp.Or(s.Remaining, time.Hour)))
	t.Cleanup(func() { eventually(t, "the test's processes have exited", func() bool { return killAllIn(dir) == 0 }) })
	return dir
}

// killAllIn kills the processes whose working directory is dir, and returns their number.
func killAllIn(dir string) (count int) {
	for _, pid := range listIDs("/proc") {
		directory, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
		if directory == dir {
			_ = unix.Kill(pid, unix.SIGKILL)
			count++
		}
	}
	return count
}

func setDeadline(dir string, deadline time.Time) {
	text, _ := deadline.MarshalText()
	must(os.WriteFile(filepath.Join(dir, "new"), text, 0o600))
	must(os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "deadline")))
}

// A trial is one supervised shell script, whose input and output belong to the test.
type trial struct {
	*testing.T
	dir        string
	supervisor *exec.Cmd
	in         io.WriteCloser
	out        *os.File
	lines      *bufio.Scanner
	done       chan struct{} // the supervisor has exited
	ended      time.Time
}

// start starts a trial. Each function of prepare can change the supervisor's command.
func start(t *testing.T, s setup, script string, prepare ...func(*exec.Cmd)) *trial {
	tr := &trial{T: t, dir: newDirectory(t, s), done: make(chan struct{})}
	r, w, err := os.Pipe()
	must(err)
	defer w.Close()
	tr.out = r
	tr.lines = bufio.NewScanner(r)

	tr.supervisor = exec.Command(os.Args[0], "supervisor", tr.dir, script)
	tr.supervisor.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // away from the terminal of "go test"
	tr.supervisor.Dir = tr.dir
	tr.supervisor.Stdout = w
	tr.supervisor.Stderr, err = os.Create(filepath.Join(tr.dir, "stderr"))
	must(err)
	defer tr.supervisor.Stderr.(*os.File).Close()
	tr.in, err = tr.supervisor.StdinPipe()
	must(err)
	for _, change := range prepare {
		change(tr.supervisor)
	}

	must(tr.supervisor.Start())
	go func() {
		defer close(tr.done)
		_ = tr.supervisor.Wait()
		tr.ended = time.Now()
	}()
	t.Cleanup(tr.cleanUp)
	return tr
}

// within returns a function for start that puts a command before the supervisor.
func within(command ...string) func(*exec.Cmd) {
	return func(cmd *exec.Cmd) {
		cmd.Path, cmd.Err = exec.LookPath(command[0])
		cmd.Args = slices.Concat(command, cmd.Args)
	}
}

func (tr *trial) cleanUp() {
	tr.renew(0)
	tr.signal(unix.SIGCONT)
	select {
	case <-tr.done:
	case <-time.After(patience):
		tr.signal(unix.SIGKILL)
		tr.Error("the supervisor has outlasted its lease")
	}
	tr.out.Close()

	stderr := tr.read("stderr")
	if tr.Failed() || strings.Contains(stderr, "goroutine ") { // a panic, or a report of the race detector
		tr.Errorf("log:\n%s\nstderr:\n%s", tr.read("log"), stderr)
	}
}

func (tr *trial) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(tr.dir, name))
	return string(text)
}

func (tr *trial) signal(sig syscall.Signal) { _ = tr.supervisor.Process.Signal(sig) }
func (tr *trial) breakLock()                { tr.signal(unix.SIGALRM) }

// renew sets the rest of the lease, and returns its deadline.
func (tr *trial) renew(rest time.Duration) time.Time {
	deadline := time.Now().Add(rest)
	setDeadline(tr.dir, deadline)
	return deadline
}

// proceed lets the script pass its next "read".
func (tr *trial) proceed() { fmt.Fprintln(tr.in) }

// line waits for the script's next line.
func (tr *trial) line() string {
	tr.Helper()
	_ = tr.out.SetReadDeadline(time.Now().Add(patience))
	if !tr.lines.Scan() {
		tr.Fatalf("the script's output ended: %v", tr.lines.Err())
	}
	return tr.lines.Text()
}

func (tr *trial) expect(want string) {
	tr.Helper()
	if got := tr.line(); got != want {
		tr.Fatalf("the script printed %q, want %q", got, want)
	}
}

// pid returns the PID at the end of the script's next line.
func (tr *trial) pid() int {
	tr.Helper()
	return pidIn(tr.T, tr.line())
}

// pidIn returns the PID at the end of a line. The process is killed when the test ends.
func pidIn(t *testing.T, line string) int {
	t.Helper()
	pid, err := strconv.Atoi(line[strings.LastIndexByte(line, ' ')+1:])
	if err != nil {
		t.Fatal(err)
	}
	process, _ := os.FindProcess(pid) // its pidfd cannot reach a process that reuses the PID
	t.Cleanup(func() { _ = process.Kill() })
	return pid
}

// expectSignals checks which signals a reporter has got since it printed its last line.
func (tr *trial) expectSignals(name string, pid int, want ...syscall.Signal) {
	tr.Helper()
	for _, sig := range want {
		tr.expect(name + " " + unix.SignalName(sig))
	}
	time.Sleep(reactionTime)
	_ = unix.Kill(pid, endMark)
	tr.expect(name + " " + unix.SignalName(endMark))
}

// expectEOF waits until the last process that has the script's output open has exited.
func (tr *trial) expectEOF() {
	tr.Helper()
	_ = tr.out.SetReadDeadline(time.Now().Add(patience))
	if _, err := io.Copy(io.Discard, tr.out); err != nil {
		tr.Errorf("a process of the job is still running: %v", err)
	}
}

// expectHeld checks that the run goes on.
func (tr *trial) expectHeld() {
	tr.Helper()
	select {
	case <-tr.done:
		tr.Fatalf("the run has ended: %s", tr.read("result"))
	case <-time.After(reactionTime):
	}
}

// expectLog waits until the supervisor has logged all parts.
func (tr *trial) expectLog(parts ...string) {
	tr.Helper()
	for _, part := range parts {
		isLogged := func() bool { return strings.Contains(tr.read("log"), part) }
		eventually(tr.T, "the log contains "+part, func() bool { return tr.read("result") != "" || isLogged() })
		if !isLogged() {
			tr.Fatalf("the run has ended, and its log lacks %q", part)
		}
	}
}

// result waits for the end of the run.
func (tr *trial) result() (result Result) {
	tr.Helper()
	select {
	case <-tr.done:
	case <-time.After(patience):
		tr.Fatal("the run goes on")
	}
	if err := json.Unmarshal([]byte(tr.read("result")), &result); err != nil {
		tr.Fatalf("the supervisor has left no result: %v", tr.supervisor.ProcessState)
	}
	return result
}

// expectResult checks the result of a run that has started its command.
func (tr *trial) expectResult(want Result) {
	tr.Helper()
	want.Started = true
	if got := tr.result(); got != want {
		tr.Errorf("%+v, want %+v", got, want)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("gave up waiting until %s", what)
		}
	}
}

func isRunning(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return unix.Kill(pid, 0) == nil && !strings.Contains(string(stat), ") Z ")
}

// awaitExit returns when the process has exited.
func awaitExit(t *testing.T, pid int) time.Time {
	t.Helper()
	eventually(t, fmt.Sprint("process ", pid, " has exited"), func() bool { return !isRunning(pid) })
	return time.Now()
}

// kill returns when the process has exited.
func kill(t *testing.T, pid int, sig syscall.Signal) {
	t.Helper()
	_ = unix.Kill(pid, sig)
	awaitExit(t, pid)
}

// each runs the cases as parallel subtests.
func each[C any](t *testing.T, cases map[string]C, test func(*testing.T, C)) {
	t.Parallel()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, c)
		})
	}
}
