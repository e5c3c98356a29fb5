// Package exit defines the exit codes. Commands return errors, and only [Of] maps them to codes.
package exit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// Exit codes. Those from 64 to 78 loosely follow sysexits.h.
const (
	OK            = 0
	NotHeld       = 1
	Usage         = 64
	Unavailable   = 69
	Failed        = 70
	Busy          = 73
	Lost          = 74
	Timeout       = 75
	Indeterminate = 76
	Refused       = 77
	Config        = 78
	CannotRun     = 126
	NotFound      = 127
	Signal        = 128 // plus the signal's number
)

// Error is an error with an exit code. If Text is empty, nothing is printed.
type Error struct {
	Code int
	Text string

	Interrupted bool // SIGINT ended this command, or the child of "lock"
	Typed       bool // the terminal sent Ctrl-C to the child of "lock" and to no other process
}

func (e *Error) Error() string { return e.Text }

// Errorf returns an error with an exit code.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// Usagef returns an error in the command line.
func Usagef(format string, args ...any) error { return Errorf(Usage, format, args...) }

// Configf returns an error in the configuration.
func Configf(format string, args ...any) error { return Errorf(Config, format, args...) }

// BySignal returns the silent error of a command that a signal has stopped.
func BySignal(sig syscall.Signal) error {
	return &Error{Code: Signal + int(sig), Interrupted: sig == syscall.SIGINT}
}

// kinds maps the errors of both clients to exit codes. An error that matches several, such as a timeout
// caused by an unreachable cluster, gets the first.
var kinds = []struct {
	code int
	errs []error
}{
	{Indeterminate, []error{client.ErrIndeterminate, adminclient.ErrIndeterminate}},
	{Timeout, []error{client.ErrTimeout}},
	{Busy, []error{client.ErrBusy}},
	{NotHeld, []error{client.ErrNotHeld, adminclient.ErrNotHeld}},
	{Refused, []error{client.ErrRefused, client.ErrWrongCluster, client.ErrUnsupported, adminclient.ErrRefused}},
	{Unavailable, []error{client.ErrUnavailable, client.ErrClosed, context.DeadlineExceeded, adminclient.ErrUnavailable}},
}

// Of returns the exit code and the message for any command's result.
func Of(err error) Error {
	result := classify(err)
	if result.Code == Config || result.Code == Usage {
		result.Text = shorten(result.Text)
	}
	return result
}

// shorten limits a message about invalid input, which may quote a value or a list as long as a whole file. Other messages
// stay whole, because they may offer a command with a long key or path, and a shortened key would be another valid key.
func shorten(message string) string {
	const maxWhole, maxMessage, maxWord = 8 << 10, 2000, 400
	if len(message) <= maxWhole {
		return message
	}

	words := strings.Split(escape.Shorten(message, maxMessage), " ")
	for i, word := range words {
		words[i] = escape.Shorten(word, maxWord)
	}
	return strings.Join(words, " ")
}

func classify(err error) Error {
	if err == nil {
		return Error{}
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return *e
	}
	if errors.As(err, new(*settings.Error)) {
		return Error{Code: Config, Text: err.Error()}
	}
	for _, kind := range kinds {
		if slices.ContainsFunc(kind.errs, func(known error) bool { return errors.Is(err, known) }) {
			return Error{Code: kind.code, Text: OneLine(err)}
		}
	}
	return Error{Code: Failed, Text: OneLine(err)}
}

// OneLine formats a possibly joined error as a single line.
func OneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
