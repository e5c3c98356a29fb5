package command

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// stopSignals returns the signals that ask a command to exit. A signal that was ignored at startup
// stays ignored, so that nohup works.
func stopSignals() (list []os.Signal) {
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(sig) {
			list = append(list, sig)
		}
	}
	return list
}

// interruptible returns a context that is cancelled by a stop signal; see interrupted.
func interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	signals := make(chan os.Signal, 1)
	if stops := stopSignals(); len(stops) > 0 { // Notify with no signals would subscribe to all
		signal.Notify(signals, stops...)
	}
	go func() {
		select {
		case sig := <-signals:
			number, _ := sig.(syscall.Signal)
			cancel(&exitError{code: ExitSignal + int(number)})
		case <-ctx.Done():
		}
	}()
	return ctx, func() { signal.Stop(signals); cancel(nil) }
}

// interrupted returns the exit error for a context that a signal cancelled, and nil otherwise.
func interrupted(ctx context.Context) error {
	if exit := (*exitError)(nil); errors.As(context.Cause(ctx), &exit) {
		return exit
	}
	return nil
}

// catchSIGPIPE keeps the process alive when the reader of its stdout or stderr exits. By default Go
// terminates on such a write, which would kill a node over a log line, or a lock holder while its
// command runs. The signal is caught rather than ignored because child processes inherit ignored
// signals.
func catchSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// propagateInterrupt lets the calling shell see a Ctrl-C as it would with any other command. If typed
// is set, only our child received the Ctrl-C, so SIGINT is now sent to our own process group, which
// includes the calling script. If died is set, SIGINT killed the child and now kills this process too:
// most shells abort a script only if the command died of the signal, not if it exited with any code.
func propagateInterrupt(died, typed bool) {
	tty, err := os.Open("/dev/tty")
	if err != nil || os.Getpid() == 1 { // PID 1 cannot kill itself with a signal
		return
	}
	defer tty.Close()
	if foreground, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP); err != nil || foreground != unix.Getpgrp() {
		return
	}
	target := os.Getpid()
	if typed {
		target = 0 // our process group
	}
	if !died {
		signal.Ignore(unix.SIGINT)
		_ = unix.Kill(target, unix.SIGINT)
		return
	}
	signal.Reset(unix.SIGINT)
	if unix.Kill(target, unix.SIGINT) == nil {
		time.Sleep(time.Second) // the signal arrives sooner unless it is blocked
	}
}

// handleSIGHUP keeps a node from dying of SIGHUP, which operators send to many daemons to reload their
// configuration. If the node had a controlling terminal and lost it, the signal is forwarded to stop.
// The returned function removes the handler.
func handleSIGHUP(stop chan<- os.Signal, log *slog.Logger) func() {
	if signal.Ignored(unix.SIGHUP) {
		return func() {}
	}
	attached := func() bool {
		tty, err := os.Open("/dev/tty")
		return err == nil && tty.Close() == nil
	}
	had := attached()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, unix.SIGHUP)
	go func() {
		recheck := time.NewTicker(time.Minute)
		defer recheck.Stop()
		for {
			select {
			case sig, more := <-hangups:
				if !more {
					return
				}
				if had {
					time.Sleep(100 * time.Millisecond) // the signal arrives just before the terminal is detached
					if !attached() {
						stop <- sig
						return
					}
				}
				log.Info("ignoring SIGHUP: certificates and the access file are reloaded automatically; other settings require a restart")
			case <-recheck.C: // a terminal that was lost long ago does not explain a later SIGHUP
				had = had && attached()
			}
		}
	}()
	return func() { signal.Stop(hangups); close(hangups) }
}
