// Package logging writes the log of a node or a gateway to stderr, which may be systemd's journal.
package logging

import (
	"bytes"
	"io"
	"log/slog"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// Options are the values of --log-format and --log-level.
type Options struct{ Format, Level string }

// Declare sets the defaults and adds the settings to t.
func (o *Options) Declare(t *settings.Table) {
	*o = Options{"text", "info"}
	o.DeclareFormat(t)
	t.Choice(&o.Level, "log-level", "Minimum log level", "debug", "info", "warn", "error").Synonyms = map[string]string{"warning": "warn"}
}

// DeclareFormat adds only --log-format to t, with the current format as its default.
func (o *Options) DeclareFormat(t *settings.Table) {
	t.Choice(&o.Format, "log-format", "Format of the log on stderr", "text", "json")
}

// New returns a logger. For the journal, it puts each record's priority before its line.
func (o Options) New(out io.Writer, journal bool) *slog.Logger {
	if journal {
		out = journalWriter{out}
	}
	var level slog.Level
	_ = level.UnmarshalText([]byte(o.Level)) // already validated by the flag
	if o.Format == "json" {
		return slog.New(slog.NewJSONHandler(escape.JSONWriter(out), &slog.HandlerOptions{Level: level}))
	}
	return slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level}))
}

// Syslog priorities. The journal reads one from the start of a line, and removes it (sd-daemon(3)).
const (
	PriorityError   = "<3>"
	PriorityWarning = "<4>"
)

// priorities has the priority for the first letter of each of slog's levels.
var priorities = map[byte]string{'D': "<7>", 'I': "<6>", 'W': PriorityWarning, 'E': PriorityError}

// journalWriter puts the priority before each record. Both of slog's handlers write a record at once, with
// nothing but the time before its level.
type journalWriter struct{ out io.Writer }

func (w journalWriter) Write(record []byte) (int, error) {
	_, level, _ := bytes.Cut(record, []byte("level"))
	_, err := w.out.Write(append([]byte(priorities[bytes.TrimLeft(level, `=":`)[0]]), record...))
	return len(record), err
}
