// Package command is the holdfast command line. It assembles the commands, which the packages under
// cmd/holdfast/internal implement, and derives the help and the reference from them.
package command

import (
	"context"
	"io"
	"os"
	"os/signal"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
)

// streams are a command's standard input, output and error. Tests substitute their own.
type streams struct {
	In       *os.File
	Out, Err io.Writer
}

// Main runs the program with the process's own arguments and returns its exit
// code.
func Main() int {
	runtime.MemProfileRate = 0 // serve enables it again for --admin-pprof
	result := run(context.Background(), os.Args[1:], os.Environ(), streams{os.Stdin, os.Stdout, os.Stderr})
	if result.Interrupted || result.Typed {
		propagateInterrupt(result.Interrupted, result.Typed)
	}
	return result.Code
}

// run runs one command line. Errors are written to std.Err, one line each.
func run(ctx context.Context, args, environ []string, std streams) exit.Error {
	env := cli.New(environ, std.In, std.Out, std.Err)
	env.Version = version
	env.LocalNode = func() *cli.Node { return servecmd.LocalNode(env) }
	return cli.Execute(ctx, env, newRoot(env), args)
}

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
