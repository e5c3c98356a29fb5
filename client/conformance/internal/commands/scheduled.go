//go:build linux

package commands

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
)

// scheduledJob prints its token, and a line at each SIGTERM. It exits with the code that it reads.
const scheduledJob = `trap 'echo told' TERM; echo $HOLDFAST_TOKEN; until read code; do kill -0 $PPID || exit; done; exit $code`

// runScheduled executes the commands once and run.
func (l *Lock) runScheduled(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) adapter.Reply {
	lock := exec.CommandContext(ctx, l.Binary, append(lockArguments(cmd), "--", "sh", "-c", scheduledJob)...)
	lock.Cancel = func() error { return lock.Process.Signal(syscall.SIGTERM) }
	lock.Stderr = os.Stderr
	input, inputErr := lock.StdinPipe()
	output, outputErr := lock.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, lock.Start()); err != nil {
		return result(err)
	}
	l.inputs.Store(cmd.ID, input)

	ran := false
	for lines := bufio.NewScanner(output); lines.Scan(); ran = true {
		if token, err := strconv.ParseUint(lines.Text(), 10, 64); err == nil {
			emit(adapter.Reply{ID: cmd.ID, Token: token})
		} else {
			emit(adapter.Reply{Lost: cmd.ID})
		}
	}
	_ = lock.Wait() // the exit code says more
	return adapter.Reply{Ran: ran, Error: errorKind(lock.ProcessState.ExitCode(), ran, ctx.Err() != nil)}
}

func lockArguments(cmd adapter.Command) []string {
	args := []string{"lock", cmd.Key}
	add := func(given bool, flag string, ms int) {
		if given {
			args = append(args, fmt.Sprintf("--%s=%dms", flag, ms))
		}
	}
	add(true, "lease", cmd.LeaseMS)
	add(cmd.Op == "once", "once", cmd.PeriodMS)
	add(!cmd.UnsetWait, "wait", cmd.WaitMS)
	add(cmd.AtLeastMS != 0, "at-least", cmd.AtLeastMS)
	add(cmd.AtMostMS != 0, "at-most", cmd.AtMostMS)
	if cmd.Limit != 0 {
		args = append(args, fmt.Sprint("--limit=", cmd.Limit))
	}
	if cmd.Shared {
		args = append(args, "--shared")
	}
	return args
}

// errorKind translates an exit code of "holdfast lock".
func errorKind(code int, ran, cancelled bool) string {
	const indeterminate = 76
	switch {
	case code != 0 && cancelled:
		return adapter.Cancelled
	case code == indeterminate && ran:
		return adapter.NotRecorded
	case code == indeterminate:
		return adapter.UnknownRun
	}

	kind, known := map[int]string{
		0: "", 1: adapter.Failed, 64: adapter.Refused, 69: adapter.Unavailable, 73: adapter.Busy, 74: adapter.NotHeld,
		75: adapter.Timeout, 77: adapter.Refused,
	}[code]
	if !known {
		return fmt.Sprint("exit code ", code)
	}
	return kind
}
