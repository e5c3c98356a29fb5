// Package cli holds what all commands share: an [Env] for I/O and flags, the output formats, the checks of
// arguments, and signals.
//
// A command declares its flags in a [settings.Table], from which the help, the environment variables and
// docs/reference/cli.md are derived. Run "make docs" after changing a help text.
//
// Text that users control, such as keys and labels, passes through package escape before it is printed.
// [Output] and stderr do so for everything written to them. They preserve newlines and tabs, so a field that may
// contain those must also pass through escape.Text, as the cells of a table do.
package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// Env is one invocation of the program: its streams, its environment and the flags that its commands declare.
type Env struct {
	In     *os.File
	Out    io.Writer
	Err    io.Writer // escapes what is written to it
	RawErr io.Writer // stderr itself, for child processes and cursor movement

	Args    []string // the command line, as the parser gets it
	Environ []string
	Version string
	// DialAdmin, if not nil, replaces the real network for the operator commands.
	DialAdmin func(ctx context.Context, network, addr string) (net.Conn, error)
	// LocalNode, if not nil, returns the node that is configured on this machine, or nil.
	LocalNode func() *Node

	tables      map[*cobra.Command][]*settings.Table
	messageLogs map[*cobra.Command]func() *slog.Logger // see LogMessages
	command     *cobra.Command                         // the one that Execute runs
}

// Node is what a command needs to know of a node's configuration to reach it from the same machine.
type Node struct {
	Cluster, ClientAddr, AdminAddr string
	DataDir                        string
	ClientTLS                      bool
	AdminTLS, PeerTLS              secure.Files
}

// New returns an Env without commands.
func New(environ []string, in *os.File, out, err io.Writer) *Env {
	return &Env{
		In: in, Out: out, Err: escape.TextWriter(err), RawErr: err, Environ: environ,
		tables:      map[*cobra.Command][]*settings.Table{},
		messageLogs: map[*cobra.Command]func() *slog.Logger{},
	}
}

// Getenv looks up an environment variable. The last definition wins, as in a shell. It drops the carriage return
// that an environment file with CRLF leaves on each value.
func (e *Env) Getenv(name string) (text string) {
	for _, pair := range e.Environ {
		if n, value, _ := strings.Cut(pair, "="); n == name {
			text = strings.TrimRight(value, "\r\n")
		}
	}
	return text
}

// Warnf prints a one-line message on stderr.
func (e *Env) Warnf(format string, args ...any) { e.Logf("", format, args...) }

// Logf is Warnf with a syslog priority, which is written only to the journal.
func (e *Env) Logf(priority, format string, args ...any) {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; ")
	var log *slog.Logger
	if choose := e.messageLogs[e.command]; choose != nil {
		log = choose()
	}

	switch {
	case log != nil && priority == logging.PriorityError:
		log.Error(text)
	case log != nil:
		log.Warn(text)
	case e.InJournal():
		fmt.Fprintln(e.Err, priority+"holdfast: "+escape.Text(text))
	default:
		fmt.Fprintln(e.Err, "holdfast: "+escape.Text(text))
	}
}

// LogMessages sends the warnings and the error of cmd to the logger that choose returns. If that is nil, they are plain text.
func (e *Env) LogMessages(cmd *cobra.Command, choose func() *slog.Logger) {
	e.messageLogs[cmd] = choose
}

// InJournal reports whether stderr is connected to systemd's journal. JOURNAL_STREAM alone does not show
// that, because a process whose stderr is redirected still inherits the variable.
func (e *Env) InJournal() bool {
	stream := e.Getenv("JOURNAL_STREAM")
	file, ok := e.RawErr.(*os.File)
	if !ok || stream == "" {
		return false
	}
	info, err := file.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stream == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}

// IsTerminal reports whether a stream is a terminal of any type, even one that [Env.Terminal] rejects.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Terminal returns w if it is a terminal that supports cursor movement, and nil otherwise.
func (e *Env) Terminal(w io.Writer) *os.File {
	if name := e.Getenv("TERM"); name == "" || name == "dumb" || !IsTerminal(w) {
		return nil
	}
	return w.(*os.File)
}

// Columns returns the width of stdout if it is a terminal, and 0 otherwise.
func (e *Env) Columns() int {
	if out := e.Terminal(e.Out); out != nil {
		if width, _, err := term.GetSize(int(out.Fd())); err == nil {
			return width
		}
	}
	return 0
}

// Declare gives cmd a table of settings, and returns it. [Assemble] turns its rows into flags.
func (e *Env) Declare(cmd *cobra.Command, t *settings.Table) *settings.Table {
	e.tables[cmd] = append(e.tables[cmd], t)
	return t
}

// Flags declares a table of settings that have no environment variables.
func (e *Env) Flags(cmd *cobra.Command) *settings.Table { return e.Declare(cmd, settings.NewLocal()) }

// Tables returns the declared tables by command.
func (e *Env) Tables() map[*cobra.Command][]*settings.Table { return e.tables }
