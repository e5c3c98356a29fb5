//go:build linux

// Package commands has adapters for "holdfast lock" and the Redis gateway. They implement as much of open, campaign and
// finish as it takes to run one job on a free key. The first also has once and run.
package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
)

// job prints its token, and a second word when it has read a line or is terminated.
const job = `trap 'echo ended' EXIT; trap exit TERM; echo $HOLDFAST_TOKEN; head -n 1 >/dev/null`

// Lock runs a job under "holdfast lock".
type Lock struct {
	Binary string

	inputs sync.Map // command ID to the standard input of its job
}

// Handle is an [adapter.Handler].
func (l *Lock) Handle(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) adapter.Reply {
	switch cmd.Op {
	case "open":
		return result(cmd.SetEnv())
	case "campaign":
		return result(l.run(cmd, emit))
	case "once", "run":
		return l.runScheduled(ctx, cmd, emit)
	case "finish":
		input, _ := l.inputs.Load(cmd.Target)
		code := 0
		if cmd.Fail {
			code = 1
		}
		_, _ = fmt.Fprintln(input.(io.Writer), code) // holdfast may have killed the job
		return adapter.Reply{}
	}
	return adapter.Reply{Error: adapter.Unimplemented}
}

func (l *Lock) run(cmd adapter.Command, emit func(adapter.Reply)) error {
	lease := fmt.Sprint(cmd.LeaseMS, "ms")
	lock := exec.Command(l.Binary, "lock", cmd.Key, "--lease", lease, "--", "sh", "-c", job)
	lock.Stderr = os.Stderr
	input, inputErr := lock.StdinPipe()
	output, outputErr := lock.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, lock.Start()); err != nil {
		return err
	}
	l.inputs.Store(cmd.ID, input)

	var token uint64
	if _, err := fmt.Fscan(output, &token); err != nil {
		return errors.Join(err, lock.Wait())
	}
	emit(adapter.Reply{ID: cmd.ID, Token: token})

	// Report the end of the job itself: holdfast may go on trying to release the key after it.
	_, err := fmt.Fscan(output, new(string))
	return err
}

func result(err error) adapter.Reply {
	if err != nil {
		return adapter.Reply{Error: adapter.Failed, Message: err.Error()}
	}
	return adapter.Reply{}
}
