//go:build unix

package supervise

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Caught returns the signals to subscribe to for Command.Signals: those that a user or the system sends
// to a job and that the command should receive. If SIGHUP or SIGINT was ignored at startup (nohup, or a
// script's background job), it stays ignored, for the command too. Go does not report this for the
// other signals.
func Caught() []os.Signal {
	return notIgnored(unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2)
}

// catchJobSignals subscribes to the job control and terminal signals. Run calls it just before it
// starts the command: until then Ctrl-Z may simply stop the supervisor. The signals have their own
// channel so that a burst of SIGWINCH cannot crowd out an interrupt.
func catchJobSignals(c chan<- os.Signal) {
	for _, sig := range notIgnored(unix.SIGTSTP, unix.SIGCONT, unix.SIGWINCH) {
		signal.Notify(c, sig)
	}
}

func notIgnored(signals ...os.Signal) (caught []os.Signal) {
	for _, sig := range signals {
		if !signal.Ignored(sig) {
			caught = append(caught, sig)
		}
	}
	return caught
}

// Stops reports whether the signal asks a process to terminate.
func Stops(sig syscall.Signal) bool {
	return sig == unix.SIGINT || sig == unix.SIGTERM || sig == unix.SIGHUP || sig == unix.SIGQUIT
}

// PendingStop returns a pending termination signal, or 0 if there is none. It does not block.
func PendingStop(signals <-chan os.Signal) syscall.Signal {
	for {
		select {
		case sig := <-signals:
			if number, ok := sig.(syscall.Signal); ok && Stops(number) {
				return number
			}
		default:
			return 0
		}
	}
}

// Errors returned by Find.
var (
	ErrNotFound      = errors.New("command not found")
	ErrNotExecutable = errors.New("command is not executable")
)

// Find looks up a command as a shell would. It fails with ErrNotFound or ErrNotExecutable.
func Find(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil || errors.Is(err, exec.ErrDot):
		return path, nil // like a shell, honor "." in PATH
	case errors.Is(err, os.ErrPermission), strings.Contains(name, "/") && exists(name):
		return "", ErrNotExecutable
	default:
		return "", ErrNotFound
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// isScript reports whether a file is a shell script without a shebang line. The kernel cannot execute
// such a file, but shells run it.
func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false // it may be executable but not readable
	}
	defer f.Close()

	head := make([]byte, 80)
	n, err := f.Read(head)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	hasShebang := bytes.HasPrefix(head[:n], []byte("#!"))
	isBinary := bytes.Contains(head[:n], []byte{0})
	return !hasShebang && !isBinary
}

// child is the started command.
type child struct {
	groups
	pid     int
	changes chan unix.WaitStatus // each stop, then the exit
}

// startChild starts the command in the watchdog's process group, or in a new group if there is no
// watchdog.
func startChild(cmd Command, tty *terminal, wd *watchdog) (*child, error) {
	group := wd.group()
	if isScript(cmd.Path) {
		cmd.Args = append([]string{"sh", cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
	}
	proc := exec.Cmd{
		Path: cmd.Path, Args: cmd.Args, Env: cmd.Env,
		Stdin: cmd.Stdin, Stdout: cmd.Out, Stderr: cmd.Err,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true, Pgid: group},
	}
	if wd != nil {
		// The watchdog looks for the mark. runVariable itself is there for scripts, which may test for it.
		proc.Env = append(proc.Environ(), runVariable+"="+wd.runID, markOf(wd.runID))
	}
	inForeground := tty.startInForeground()
	if inForeground {
		proc.SysProcAttr.Foreground = true
		proc.SysProcAttr.Ctty = int(tty.file.Fd())
	}

	err := proc.Start()
	if err == nil && group == 0 {
		group = proc.Process.Pid // without a watchdog, the command leads a new group
	}
	tty.afterStart(inForeground, group)
	if err != nil {
		tty.reclaimForeground(false)
		return nil, err
	}

	pid := proc.Process.Pid
	c := &child{groups: groups{firstPID: pid, initial: group, mixed: cmd.MixedKill}, pid: pid, changes: make(chan unix.WaitStatus, 1)}
	// Wait by PID, because os.Process does not report stops.
	_ = proc.Process.Release()
	go c.wait(pid)
	return c, nil
}

// wait reports every state change until the child has exited.
func (c *child) wait(pid int) {
	for {
		var status unix.WaitStatus
		_, err := unix.Wait4(pid, &status, unix.WUNTRACED, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		c.changes <- status
		if err != nil || !status.Stopped() {
			return
		}
	}
}
