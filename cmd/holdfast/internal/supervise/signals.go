//go:build unix

package supervise

import (
	"os"
	"os/signal"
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
