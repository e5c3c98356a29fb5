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
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// watchdog is the supervisor's handle on the watchdog process, which exported names call the leash.
// That process terminates the command when the supervisor cannot: because it was killed, or because it
// is suspended and no longer renews the lock. The watchdog reads deadlines from a pipe. Each one replaces
// the previous one and says when the command must be gone.
//
// The watchdog is the leader of the process group that the command joins. The command therefore never
// runs unwatched, and the group ID cannot be reused while the watchdog is alive.
type watchdog struct {
	stdin       *os.File // the write end of the watchdog's stdin; nil after close
	stdout      *os.File // the read end of its stdout
	cmd         *exec.Cmd
	runID       string        // see runVariable
	skew        time.Duration // a lower bound on how far its sinceBoot is ahead of ours
	onTerminal  bool          // close asks about SIGINT
	interrupted bool          // set by query: its group has received SIGINT
	sentSIGTERM bool          // set by query: it has sent SIGTERM to the command

	grace        time.Duration // how long before a deadline it sends SIGTERM
	deadline     time.Duration // the latest one, on our clock; 0 before the first
	extendedLate bool          // a deadline was replaced only after its SIGTERM was due
}

// runVariable gives the watchdog and the command the random ID of their run.
const runVariable = "_HOLDFAST_LEASH"

// mixedVariable gives the watchdog Command.MixedKill, as "true" or "false".
const mixedVariable = "_HOLDFAST_MIXED_KILL"

// markOf returns the environment entry that the processes of a run inherit. The command may leave the group,
// and the supervisor be killed or suspended, before the watchdog has learned the command's PID. The watchdog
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
//	watchdog:   report SIGINT SIGTERM     whether its group has received SIGINT, and whether it has sent SIGTERM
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
func startWatchdog(argv []string, grace time.Duration, mixed bool) (*watchdog, error) {
	if argv == nil {
		return nil, nil
	}

	args := append(slices.Clone(argv[1:]), grace.String())
	cmd := exec.Command(argv[0], args...)
	cmd.Args[0] = os.Args[0] // a name that an operator recognizes in ps
	runID := rand.Text()
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), runVariable+"="+runID, mixedVariable+"="+strconv.FormatBool(mixed))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	stdinReader, stdinWriter, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdinReader.Close()
	stdoutReader, stdoutWriter, err := os.Pipe()
	if err != nil {
		stdinWriter.Close()
		return nil, err
	}

	cmd.Stdin = stdinReader
	cmd.Stdout = stdoutWriter
	err = cmd.Start()
	stdoutWriter.Close() // so that the read below ends if the watchdog exits
	if err != nil {
		stdinWriter.Close()
		stdoutReader.Close()
		return nil, err
	}
	wd := &watchdog{stdin: stdinWriter, stdout: stdoutReader, cmd: cmd, runID: runID, grace: grace}

	line, readErr := bufio.NewReader(stdoutReader).ReadString('\n')
	var theirTime time.Duration
	var exact bool
	if _, err := fmt.Sscanf(line, msgReady+" %d %t", &theirTime, &exact); err != nil {
		wd.close()
		return nil, fmt.Errorf("unexpected ready message %q: %v", line, readErr)
	}

	// Fallback clocks have no common origin. The line's delay makes deadlines early, never late.
	ourTime := sinceBoot()
	sameClock := exact && clockError() == nil
	if !sameClock {
		wd.skew = theirTime - ourTime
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

// setDeadline tells the watchdog by when the command must be gone. command is nil before its start.
func (wd *watchdog) setDeadline(kind string, deadline time.Duration, command *child) {
	if wd == nil || wd.stdin == nil {
		return
	}

	fields := []any{kind, int64(deadline + wd.skew)}
	if command == nil {
		fields = append(fields, 0) // no PID yet
	} else {
		fields = append(fields, command.firstPID)
		for _, group := range command.jobs {
			fields = append(fields, group)
		}
		fields = append(fields, command.own)
	}

	// The watchdog may have been stopped with its group. The pipe would then fill up with outdated
	// deadlines.
	_ = wd.cmd.Process.Signal(unix.SIGCONT)
	_ = wd.write(10*time.Millisecond, fields...)

	wd.extendedLate = wd.mayHaveSentSIGTERM()
	wd.deadline = deadline
}

// mayHaveSentSIGTERM reports whether the watchdog's SIGTERM has ever been due. It is far cheaper than query.
func (wd *watchdog) mayHaveSentSIGTERM() bool {
	if wd == nil || wd.deadline == 0 {
		return false
	}
	return wd.extendedLate || sinceBoot() >= wd.deadline-wd.grace
}

// write sends one line with a timeout: a stopped watchdog reads nothing and must not block the
// supervisor.
func (wd *watchdog) write(timeout time.Duration, fields ...any) error {
	line := fmt.Appendln(nil, fields...)

	// Go does not attempt a write after its deadline, which can pass while this thread waits for a CPU. The pipe
	// is non-blocking, so try without one first.
	written := 0
	if raw, err := wd.stdin.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { written, _ = unix.Write(int(fd), line) })
	}
	if written == len(line) {
		return nil
	}

	_ = wd.stdin.SetWriteDeadline(time.Now().Add(timeout))
	_, err := wd.stdin.Write(line[max(written, 0):]) // a failed write returns -1
	return err
}

// query updates interrupted and sentSIGTERM. The watchdog dies of its own SIGKILL, so one that does not answer counts
// as having sent its SIGTERM if that was ever due.
func (wd *watchdog) query() {
	if wd == nil || wd.stdin == nil {
		return
	}
	_ = wd.cmd.Process.Signal(unix.SIGCONT) // it may have been stopped with its group
	err := wd.write(time.Second, msgReport)
	if err == nil {
		_, err = fmt.Fscanf(wd.stdout, msgReport+" %t %t\n", &wd.interrupted, &wd.sentSIGTERM)
	}
	if err != nil {
		wd.sentSIGTERM = wd.mayHaveSentSIGTERM()
	}
}

// close makes the watchdog exit without signalling the command. It is idempotent.
func (wd *watchdog) close() {
	if wd == nil || wd.stdin == nil {
		return
	}

	_ = wd.cmd.Process.Signal(unix.SIGCONT) // it may have been stopped with its group
	if wd.onTerminal {
		wd.query()
	}

	_ = wd.write(time.Second, msgDone)
	wd.stdin.Close()
	wd.stdin = nil
	_ = wd.cmd.Wait()
	wd.stdout.Close()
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

	mark := markOf(os.Getenv(runVariable))
	command := groups{initial: unix.Getpgrp(), mark: mark, mixed: os.Getenv(mixedVariable) == "true"}
	var reportedGroups []int // those in the supervisor's latest message
	var orphans <-chan []int // see terminateOrphans
	supervisorGone := false
	deadline := time.Duration(math.MaxInt64) // of the SIGKILL
	// terminating means that either process has sent SIGTERM, and the next deadline may reset it. sentSIGTERM means
	// that the watchdog has ever sent one, unless the command had already exited while the supervisor was suspended.
	terminating := false
	sentSIGTERM := false

	for {
		nextSignal := deadline
		if !terminating {
			nextSignal -= grace
		}
		wait := min(nextSignal-sinceBoot(), pollInterval)
		if supervisorGone {
			time.Sleep(wait) // a closed pipe is always readable, so it cannot time the wait
		}

		// Drain the pipe before acting: the watchdog may have been stopped with its group until after
		// an older deadline.
		for ; !supervisorGone && readable(in, wait); wait = 0 {
			kind, newDeadline, pid, otherGroups, err := readLatest(in)
			switch {
			case err != nil: // the pipe was closed without "done": start the grace period at once
				supervisorGone = true
				deadline = min(deadline, sinceBoot()+grace)
				command.scan()
				command.jobs = append(command.jobs, reportedGroups...) // in case the first process has exited
				command.firstPID = 0                                   // its PID may be reused from now on
			case kind == msgDone:
				return nil
			case kind == msgReport:
				flushSignals() // a SIGINT may still be on its way to the channel
				fmt.Fprintln(out, msgReport, len(interrupts) > 0, sentSIGTERM)
			case newDeadline != 0: // msgHeld or msgEnding
				deadline = newDeadline
				terminating = kind == msgEnding
				command.firstPID = pid
				reportedGroups = otherGroups
				if pid == 0 {
					command.jobs = reportedGroups // there is no process tree to scan
				} else {
					command.mark = ""
				}
			}
		}

		if len(orphans) > 0 {
			command.jobs = append(command.jobs, <-orphans...)
		}
		command.prune()
		now := sinceBoot()
		if !terminating && now >= deadline-grace {
			terminating = true
			sentSIGTERM = sentSIGTERM || !awaitsReaping(command.firstPID)
			command.scan()
			if command.mixed {
				orphans = command.terminateOrphans(mark)
			}
			for _, sig := range []syscall.Signal{unix.SIGTERM, unix.SIGCONT} {
				command.signalJobs(sig)
				command.signal(sig)
			}
		}
		if now >= deadline {
			if command.mixed {
				command.freeze(os.Getpid()) // the known processes must not work on during this last scan
				command.scanOrphans(mark)
			}
			command.kill(os.Getpid())
		}
	}
}

// readable waits up to wait for data or EOF.
func readable(in *os.File, wait time.Duration) bool {
	fds := []unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}}
	timeoutMS := int(max(wait, 0).Milliseconds()) + 1 // rounded up, so that it does not return early
	n, _ := unix.Poll(fds, timeoutMS)
	return n > 0
}

// readLatest reads all available lines and parses the last one.
func readLatest(in *os.File) (kind string, deadline time.Duration, pid int, otherGroups []int, err error) {
	buf := make([]byte, 1<<16) // the capacity of a pipe
	n, err := in.Read(buf)
	lines := strings.Split(strings.TrimSpace(string(buf[:n])), "\n")
	last := lines[len(lines)-1]

	const firstGroupField = 3 // after the kind, TIME and PID
	_, _ = fmt.Sscan(last, &kind, &deadline, &pid)
	for i, field := range strings.Fields(last) {
		group, err := strconv.Atoi(field)
		// 0 stands for no group. To kill(2), group 0 would mean the caller's group, and group 1 every process.
		isGroup := i >= firstGroupField && err == nil && group > 1
		if isGroup {
			otherGroups = append(otherGroups, group)
		}
	}
	return kind, deadline, pid, otherGroups, err
}
