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

// Caught lists the signals to subscribe to for Command.Signals: those that a
// user or a system sends to a job and that the command should see. SIGHUP and SIGINT, if they
// were ignored when we were started (nohup, a background job of a script), are left
// ignored, for the command too. Of the others Go does not tell.
func Caught() []os.Signal {
	return notIgnored(unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2)
}

// catchJobSignals subscribes to what a terminal and a shell send to a job. Run does it, not
// long before the command starts: until then Ctrl-Z may simply stop us, and a window that is being
// resized must not fill the channel in which an interrupt waits.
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

// Stops tells whether the signal asks a process to end.
func Stops(sig syscall.Signal) bool {
	return sig == unix.SIGINT || sig == unix.SIGTERM || sig == unix.SIGHUP || sig == unix.SIGQUIT
}

// PendingStop looks for a signal that asks us to end, without waiting.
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

// ErrNotFound and ErrNotExecutable tell why a command cannot be run.
var (
	ErrNotFound      = errors.New("command not found")
	ErrNotExecutable = errors.New("command is not executable")
)

// Find looks up a command as a shell would. The error is, for errors.Is,
// ErrNotFound or ErrNotExecutable.
func Find(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil || errors.Is(err, exec.ErrDot):
		return path, nil // asked for by PATH: as a shell, we do as it says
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

// isScript tells whether a file is for a shell though it names none: the kernel does not run such a file, but shells do.
func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false // it may be executable and not readable
	}
	defer f.Close()
	head := make([]byte, 80)
	n, err := f.Read(head)
	return (err == nil || errors.Is(err, io.EOF)) && !bytes.HasPrefix(head[:n], []byte("#!")) && !bytes.Contains(head[:n], []byte{0})
}

// child is the started command.
type child struct {
	groups
	pid     int
	changes chan unix.WaitStatus // stops, and at last the end
}

// startChild starts the command in the leash's group, or in a new one without a leash.
func startChild(cmd Command, tty *terminal, l *leash) (*child, error) {
	group := l.group()
	if isScript(cmd.Path) {
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", cmd.Path}, cmd.Args[1:]...)
	}
	c := exec.Cmd{
		Path: cmd.Path, Args: cmd.Args, Env: cmd.Env,
		Stdin: cmd.Stdin, Stdout: cmd.Out, Stderr: cmd.Err,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true, Pgid: group},
	}
	if l != nil {
		c.Env = append(c.Environ(), l.mark)
	}
	front := tty.handOver()
	if front {
		c.SysProcAttr.Foreground = true
		c.SysProcAttr.Ctty = int(tty.file.Fd())
	}
	err := c.Start()
	if err == nil && group == 0 {
		group = c.Process.Pid
	}
	tty.afterStart(front, group)
	if err != nil {
		tty.takeBack(false)
		return nil, err
	}
	ch := &child{groups: groups{first: c.Process.Pid, started: group}, pid: c.Process.Pid, changes: make(chan unix.WaitStatus, 1)}
	// We wait by number, because os.Process does not report stops.
	_ = c.Process.Release()
	go ch.wait(ch.pid)
	return ch, nil
}

// wait reports every change until the child has ended.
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
