//go:build unix

package supervise

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// watchdog is the supervisor's handle on the watchdog process, which exported names call the leash.
// That process terminates the command when the supervisor cannot: because it was killed, or because it
// is stopped and no longer renews the lock. The watchdog reads deadlines from a pipe. Each one replaces
// the previous one and says when the command must be gone.
//
// The watchdog is the leader of the process group that the command joins. The command therefore never
// runs unwatched, and the group ID cannot be reused while the watchdog is alive.
type watchdog struct {
	pipe        *os.File
	from        *os.File // the watchdog's stdout
	cmd         *exec.Cmd
	run         string        // see runVariable
	skew        time.Duration // a lower bound on how far its sinceBoot is ahead of ours
	onTerminal  bool          // close asks about SIGINT
	interrupted bool          // set by query: its group has received SIGINT
	fired       bool          // set by query: it has sent SIGTERM to the command
}

// runVariable gives the watchdog and the command the random ID of their run.
const runVariable = "_HOLDFAST_LEASH"

// markOf returns the environment entry that the processes of a run inherit. The command may leave the group,
// and the supervisor be killed or stopped, before the watchdog has learned the command's PID. The watchdog
// then finds the command by this entry. The ID is part of the name, so that a nested supervisor adds its
// mark to those of the enclosing runs instead of replacing them.
func markOf(run string) string { return runVariable + "_" + run + "=1" }

// The watchdog protocol has one message per line:
//
//	watchdog:   ready TIME EXACT          its sinceBoot, and whether that is the kernel's boot clock
//	supervisor: held TIME PID GROUP...    the command must be gone by TIME
//	supervisor: ending TIME PID GROUP...  the same, after the supervisor has sent SIGTERM
//	supervisor: done                      exit without signalling the command
//	supervisor: report                    ask which signals the command has had
//	watchdog:   report INTERRUPTED FIRED  whether its group has received SIGINT, and whether it has sent SIGTERM
//
// TIME is on the watchdog's clock. PID is the command's first process, or 0 before its start and
// after its exit. The GROUPs are the command's other known process groups.
const (
	msgReady  = "ready"
	msgHeld   = "held"
	msgEnding = "ending"
	msgDone   = "done"
	msgReport = "report"
)

// startWatchdog starts the watchdog and waits until it is ready. For a nil argv it returns a nil
// watchdog, whose methods do nothing.
func startWatchdog(argv []string, grace time.Duration) (*watchdog, error) {
	if argv == nil {
		return nil, nil
	}
	cmd := exec.Command(argv[0], append(argv[1:len(argv):len(argv)], grace.String())...)
	cmd.Args[0] = os.Args[0] // a name that an operator recognizes in ps
	id := rand.Text()
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), runVariable+"="+id)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	in, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer in.Close()
	r, out, err := os.Pipe()
	if err != nil {
		w.Close()
		return nil, err
	}
	cmd.Stdin = in
	cmd.Stdout = out
	err = cmd.Start()
	out.Close()
	if err != nil {
		w.Close()
		r.Close()
		return nil, err
	}
	wd := &watchdog{pipe: w, from: r, cmd: cmd, run: id}
	line, err := bufio.NewReader(r).ReadString('\n')
	var theirs time.Duration
	var exact bool
	if _, malformed := fmt.Sscanf(line, msgReady+" %d %t", &theirs, &exact); malformed != nil {
		wd.close()
		return nil, fmt.Errorf("unexpected ready message %q: %v", line, err)
	}
	// Fallback clocks have no common origin. The line's delay makes deadlines early, never late.
	if ours := sinceBoot(); !exact || clockError() != nil {
		wd.skew = theirs - ours
	}
	return wd, nil
}

// group returns the ID of the process group to join, or 0 for a new group.
func (wd *watchdog) group() int {
	if wd == nil {
		return 0
	}
	return wd.cmd.Process.Pid
}

// setDeadline tells the watchdog by when the command must be gone.
func (wd *watchdog) setDeadline(kind string, by time.Duration, command *child) {
	if wd == nil || wd.pipe == nil {
		return
	}
	fields := []any{kind, int64(by + wd.skew), 0}
	if command != nil {
		fields[2] = command.first
		for _, group := range append(command.jobs[:len(command.jobs):len(command.jobs)], command.own) {
			fields = append(fields, group)
		}
	}
	// The watchdog may have been stopped with its group. The pipe would then fill up with outdated
	// deadlines.
	_ = wd.cmd.Process.Signal(unix.SIGCONT)
	_ = wd.write(10*time.Millisecond, fields...)
}

// write sends one line with a timeout: a stopped watchdog reads nothing and must not block the
// supervisor.
func (wd *watchdog) write(timeout time.Duration, fields ...any) error {
	line := fmt.Appendln(nil, fields...)
	// Go does not attempt a write after its deadline, which can pass while this thread waits for a CPU. The pipe
	// is non-blocking, so try without one first.
	written := 0
	if raw, err := wd.pipe.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { written, _ = unix.Write(int(fd), line) })
	}
	if written == len(line) {
		return nil
	}
	_ = wd.pipe.SetWriteDeadline(time.Now().Add(timeout))
	_, err := wd.pipe.Write(line[max(written, 0):])
	return err
}

// query updates interrupted and fired. It leaves them unchanged if the watchdog is gone.
func (wd *watchdog) query() {
	if wd == nil || wd.pipe == nil {
		return
	}
	_ = wd.cmd.Process.Signal(unix.SIGCONT) // it may have been stopped with its group
	err := wd.write(time.Second, msgReport)
	if err == nil {
		_, _ = fmt.Fscanf(wd.from, msgReport+" %t %t\n", &wd.interrupted, &wd.fired)
	}
}

// close makes the watchdog exit without signalling the command. It is idempotent.
func (wd *watchdog) close() {
	if wd == nil || wd.pipe == nil {
		return
	}
	_ = wd.cmd.Process.Signal(unix.SIGCONT) // it may have been stopped with its group
	if wd.onTerminal {
		wd.query()
	}
	_ = wd.write(time.Second, msgDone)
	wd.pipe.Close()
	wd.pipe = nil
	_ = wd.cmd.Wait()
	wd.from.Close()
}

// Leash is the main function of the watchdog process. It sends SIGTERM to the command's process groups
// grace before the latest deadline read from in, or immediately if in is closed without "done". When
// the grace period is over it sends SIGKILL, which also kills the watchdog.
func Leash(in *os.File, out io.Writer, grace time.Duration) error {
	// The watchdog receives every signal sent to its group and must survive them.
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, unix.SIGINT)
	signal.Ignore(unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2,
		unix.SIGALRM, unix.SIGPIPE, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU)
	if _, err := fmt.Fprintln(out, msgReady, int64(sinceBoot()), clockError() == nil); err != nil {
		return err
	}
	command := groups{started: unix.Getpgrp(), mark: markOf(os.Getenv(runVariable))}
	deadline := time.Duration(math.MaxInt64)
	termSent := false
	supervisorGone := false
	var known []int
	fired := false // unlike termSent, a later deadline does not reset it
	for {
		next := deadline
		if !termSent {
			next -= grace
		}
		wait := min(next-sinceBoot(), pollInterval)
		if supervisorGone {
			time.Sleep(wait)
		}
		// Drain the pipe before acting: the watchdog may have been stopped with its group until after
		// an older deadline.
		for ; !supervisorGone && readable(in, wait); wait = 0 {
			switch kind, by, pid, left, err := readLatest(in); {
			case err != nil:
				supervisorGone = true
				deadline = min(deadline, sinceBoot()+grace)
				command.scan()
				command.jobs = append(command.jobs, known...) // in case the first process has exited
				command.first = 0                             // its PID may be reused from now on
			case kind == msgDone:
				return nil
			case kind == msgReport:
				flushSignals()
				fmt.Fprintln(out, msgReport, len(interrupts) > 0, fired)
			case by != 0:
				deadline = by
				termSent = kind == msgEnding
				command.first = pid
				known = left
				if pid == 0 {
					command.jobs = known
				} else {
					command.mark = ""
				}
			}
		}
		command.prune()
		now := sinceBoot()
		if !termSent && now >= deadline-grace {
			termSent = true
			fired = true
			command.scan()
			for _, sig := range []syscall.Signal{unix.SIGTERM, unix.SIGCONT} {
				command.signalJobs(sig)
				command.signal(sig)
			}
		}
		if now >= deadline {
			command.scanMore()
			command.signalJobs(unix.SIGKILL)
			command.signal(unix.SIGKILL)
		}
	}
}

// readable waits up to wait for data or EOF.
func readable(in *os.File, wait time.Duration) bool {
	fds := []unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}}
	n, _ := unix.Poll(fds, int(max(wait, 0).Milliseconds())+1)
	return n > 0
}

// readLatest reads all available lines and parses the last one.
func readLatest(in *os.File) (kind string, by time.Duration, pid int, left []int, err error) {
	buf := make([]byte, 1<<16) // the capacity of a pipe
	n, err := in.Read(buf)
	lines := strings.Split(strings.TrimSpace(string(buf[:n])), "\n")
	last := lines[len(lines)-1]
	_, _ = fmt.Sscan(last, &kind, &by, &pid)
	for i, field := range strings.Fields(last) {
		if group, err := strconv.Atoi(field); i >= 3 && err == nil && group > 1 {
			left = append(left, group)
		}
	}
	return kind, by, pid, left, err
}
