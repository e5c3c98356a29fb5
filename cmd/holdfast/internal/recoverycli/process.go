package recoverycli

import (
	"bytes"
	"cmp"
	"errors"
	"os/exec"
	"strings"
)

// ProcessError is the failure of a child process, such as ssh or kubectl.
type ProcessError struct {
	Code int
	Text string
}

func (e ProcessError) Error() string { return e.Text }

// ExitCode returns the code of a ProcessError, and otherwise 0.
func ExitCode(err error) int {
	failure, _ := errors.AsType[ProcessError](err)
	return failure.Code
}

// Output runs a command, and returns its standard output. A failure has its standard error as one line.
func Output(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return out, nil
	}
	text := strings.TrimPrefix(strings.Join(strings.Fields(stderr.String()), " "), "holdfast: ")
	return out, ProcessError{cmd.ProcessState.ExitCode(), cmp.Or(text, err.Error())}
}
