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

// A leash is a small process that ends the command's group when we cannot: because we
// were killed, or were stopped and nothing renews the lock. It holds one end of a pipe. Each
// line it reads there says by when the group has to be gone, unless another comes before.
//
// It leads the group, and the command joins it: so there is no moment at which
// the command runs and the leash does not know of it, and the group's number
// cannot be anybody else's while the leash lives.
type leash struct {
	pipe        *os.File
	from        *os.File // what it says
	cmd         *exec.Cmd
	mark        string        // for the environment of the command
	skew        time.Duration // a lower bound on how far its sinceBoot is ahead of ours
	interrupted bool          // known when it is closed: its group got a SIGINT
}

// markName is a variable that a leash and its command have in common, with a random value. The command may
// leave the group, and we be killed or stopped, before we have said who it is: then the leash finds it by this.
const markName = "_HOLDFAST_LEASH"

// The leash says "ready TIME EXACT": its sinceBoot, and whether that is the kernel's boot clock.
// We say "held TIME PID", or "ending TIME PID" once the group
// has got its SIGTERM, with a time of its sinceBoot and the command's first process, or 0 before there is one and
// once it has ended. The other groups that it is known to have follow. At last we say "done", and it
// "interrupted" if its group has got a SIGINT.
const (
	leashReady       = "ready"
	leashHeld        = "held"
	leashEnding      = "ending"
	leashDone        = "done"
	leashInterrupted = "interrupted"
)

// startLeash returns when the leash is on guard. A nil leash does nothing.
func startLeash(argv []string, grace time.Duration) (*leash, error) {
	if argv == nil {
		return nil, nil
	}
	cmd := exec.Command(argv[0], append(argv[1:len(argv):len(argv)], grace.String())...)
	cmd.Args[0] = os.Args[0] // a name that an operator recognises
	mark := markName + "=" + rand.Text()
	cmd.Dir, cmd.Env = "/", append(os.Environ(), mark)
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
	cmd.Stdin, cmd.Stdout = in, out
	err = cmd.Start()
	out.Close()
	if err != nil {
		w.Close()
		r.Close()
		return nil, err
	}
	l := &leash{pipe: w, from: r, cmd: cmd, mark: mark}
	line, err := bufio.NewReader(r).ReadString('\n')
	var theirs time.Duration
	var exact bool
	if _, malformed := fmt.Sscanf(line, leashReady+" %d %t", &theirs, &exact); malformed != nil {
		l.close()
		return nil, fmt.Errorf("it is not ready: %q, %v", line, err)
	}
	// Fallback clocks have no common origin. The line's delay makes deadlines early, never late.
	if ours := sinceBoot(); !exact || clockError() != nil {
		l.skew = theirs - ours
	}
	return l, nil
}

// group is the number of the process group to join, 0 for a new one.
func (l *leash) group() int {
	if l == nil {
		return 0
	}
	return l.cmd.Process.Pid
}

// tell says by when the group has to be gone.
func (l *leash) tell(word string, by time.Duration, command *child) {
	if l == nil || l.pipe == nil {
		return
	}
	about := []any{word, int64(by + l.skew), 0}
	if command != nil {
		about[2] = command.first
		for _, group := range append(command.jobs[:len(command.jobs):len(command.jobs)], command.own) {
			about = append(about, group)
		}
	}
	// It may have been stopped with its group. Then the pipe would fill up, and it find old words there.
	_ = l.cmd.Process.Signal(unix.SIGCONT)
	l.write(10*time.Millisecond, about...)
}

// write gives up soon: a leash that was stopped with its group reads nothing, and must not
// hold us up.
func (l *leash) write(patience time.Duration, words ...any) {
	_ = l.pipe.SetWriteDeadline(time.Now().Add(patience))
	fmt.Fprintln(l.pipe, words...)
}

// close lets the leash go in peace. It may be called again.
func (l *leash) close() {
	if l == nil || l.pipe == nil {
		return
	}
	_ = l.cmd.Process.Signal(unix.SIGCONT) // it may have been stopped with its group
	l.write(time.Second, leashDone)
	l.pipe.Close()
	l.pipe = nil
	_ = l.from.SetReadDeadline(time.Now().Add(time.Second))
	said, _ := io.ReadAll(l.from)
	l.from.Close()
	l.interrupted = strings.TrimSpace(string(said)) == leashInterrupted
	_ = l.cmd.Wait()
}

// Leash is the body of the process on guard. The process group, its own, gets SIGTERM the
// grace before it has to be gone, or at once when in ends without the word that all is
// well, and after the grace SIGKILL, of which it dies itself.
func Leash(in *os.File, out io.Writer, grace time.Duration) error {
	// It gets what its group gets, and must outlive all of it.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGINT, unix.SIGCHLD)
	signal.Ignore(unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2,
		unix.SIGALRM, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU)
	if _, err := fmt.Fprintln(out, leashReady, int64(sinceBoot()), clockError() == nil); err != nil {
		return err
	}
	command := groups{started: unix.Getpgrp(), mark: markName + "=" + os.Getenv(markName)}
	gone, termed, alone := time.Duration(math.MaxInt64), false, false
	var known []int
	for {
		next := gone
		if !termed {
			next -= grace
		}
		wait := min(next-sinceBoot(), lookEvery)
		if alone {
			time.Sleep(wait)
		}
		// All that was said is read before anything is done: the leash may have been stopped
		// with its group for longer than an old word was good for.
		for ; !alone && readable(in, wait); wait = 0 {
			switch word, by, pid, left, err := lastWord(in); {
			case err != nil:
				alone, gone = true, min(gone, sinceBoot()+grace)
				command.look()
				command.jobs = append(command.jobs, known...) // if it has ended
				command.first = 0                             // its number may be another's then
			case word == leashDone:
				if interrupted(signals) {
					_, err = fmt.Fprintln(out, leashInterrupted)
				}
				return err
			case by != 0:
				gone, termed, command.first, known = by, word == leashEnding, pid, left
				if pid == 0 {
					command.jobs = known
				} else {
					command.mark = ""
				}
			}
		}
		command.forget()
		now := sinceBoot()
		if !termed && now >= gone-grace {
			termed = true
			command.look()
			for _, sig := range []syscall.Signal{unix.SIGTERM, unix.SIGCONT} {
				command.signalJobs(sig)
				command.signal(sig)
			}
		}
		if now >= gone {
			command.lookAgain()
			command.signalJobs(unix.SIGKILL)
			command.signal(unix.SIGKILL)
		}
	}
}

// interrupted tells whether a SIGINT has come. Go hands signals on in the background, one after the other: so we send
// ourselves another one, of the kind that only who has children gets.
func interrupted(signals <-chan os.Signal) bool {
	_ = unix.Kill(os.Getpid(), unix.SIGCHLD)
	select {
	case sig := <-signals:
		return sig == unix.SIGINT
	case <-time.After(time.Second):
		return false
	}
}

// readable waits until there is something to read, or the end.
func readable(in *os.File, wait time.Duration) bool {
	fds := []unix.PollFd{{Fd: int32(in.Fd()), Events: unix.POLLIN}}
	n, _ := unix.Poll(fds, int(max(wait, 0).Milliseconds())+1)
	return n > 0
}

// lastWord reads all lines that have come; only the last counts.
func lastWord(in *os.File) (word string, by time.Duration, pid int, left []int, err error) {
	buf := make([]byte, 1<<16) // what a pipe holds
	n, err := in.Read(buf)
	lines := strings.Split(strings.TrimSpace(string(buf[:n])), "\n")
	last := lines[len(lines)-1]
	_, _ = fmt.Sscan(last, &word, &by, &pid)
	for i, field := range strings.Fields(last) {
		if group, err := strconv.Atoi(field); i >= 3 && err == nil && group > 1 {
			left = append(left, group)
		}
	}
	return word, by, pid, left, err
}
