package logging

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

type raftLog struct {
	out     *slog.Logger
	limit   *Limiter
	name    string
	implied []any
}

// NewRaftLogger adapts slog to hclog. It lowers each of raft's levels by one step: the node logs leadership
// changes itself, and an unreachable peer is not an error of this node.
func NewRaftLogger(out *slog.Logger) hclog.Logger {
	return &raftLog{out: out, limit: &Limiter{}, name: "raft"}
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelWarn
	case hclog.Warn:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

func (r *raftLog) Log(level hclog.Level, msg string, args ...any) {
	ctx := context.Background()
	sl := slogLevel(level)
	if !r.out.Enabled(ctx, sl) {
		return
	}

	fields := raftFields(slices.Concat(r.implied, args))
	key := msg
	var attrs []any
	for _, f := range fields {
		attrs = append(attrs, f)
		// The peer is part of the key, so that one dead peer does not hide another.
		if f.Key == "peer" || f.Key == "target" || f.Key == "server-id" {
			key += " " + f.Value.String()
		}
	}

	if sl > slog.LevelDebug {
		ok, suppressed := r.limit.Allow(key)
		if !ok {
			return
		}
		if suppressed > 0 {
			attrs = append(attrs, "repeated", suppressed)
		}
	}
	r.out.Log(ctx, sl, r.name+": "+msg, attrs...)
}

// A log index allows each field once in a line, and only one type for it in all lines.
var (
	// reservedNames are in use by the handler, or by the node with another meaning.
	reservedNames = []string{slog.TimeKey, slog.LevelKey, slog.MessageKey, "node", "repeated", "servers"}
	// textNames are strings in most lines, but numbers in some of raft's.
	textNames = []string{"from", "to", "id"}
)

// raftFields converts hclog's pairs of names and values to fields with distinct names and scalar values. It changes
// nothing else, because users' queries rely on the fields.
func raftFields(args []any) (fields []slog.Attr) {
	isTaken := func(name string) bool {
		return slices.Contains(reservedNames, name) || slices.ContainsFunc(fields, func(f slog.Attr) bool { return f.Key == name })
	}
	for pair := range slices.Chunk(args, 2) {
		name := hclog.MissingKey
		if len(pair) == 2 {
			name = fmt.Sprint(pair[0])
		}
		for isTaken(name) {
			name = "raft_" + name
		}

		value := pair[len(pair)-1]
		if f, ok := value.(hclog.Format); ok && len(f) > 0 {
			value = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		isScalar := slog.AnyValue(value).Kind() != slog.KindAny
		if !isScalar || slices.Contains(textNames, name) {
			value = fmt.Sprintf("%+v", value)
		}
		fields = append(fields, slog.Any(name, value))
	}
	return fields
}

func (r *raftLog) Trace(msg string, args ...any) { r.Log(hclog.Trace, msg, args...) }
func (r *raftLog) Debug(msg string, args ...any) { r.Log(hclog.Debug, msg, args...) }
func (r *raftLog) Info(msg string, args ...any)  { r.Log(hclog.Info, msg, args...) }
func (r *raftLog) Warn(msg string, args ...any)  { r.Log(hclog.Warn, msg, args...) }
func (r *raftLog) Error(msg string, args ...any) { r.Log(hclog.Error, msg, args...) }

func (r *raftLog) enabled(l hclog.Level) bool {
	return r.out.Enabled(context.Background(), slogLevel(l))
}
func (r *raftLog) IsTrace() bool { return false }
func (r *raftLog) IsDebug() bool { return r.enabled(hclog.Debug) }
func (r *raftLog) IsInfo() bool  { return r.enabled(hclog.Info) }
func (r *raftLog) IsWarn() bool  { return r.enabled(hclog.Warn) }
func (r *raftLog) IsError() bool { return r.enabled(hclog.Error) }

func (r *raftLog) ImpliedArgs() []any { return r.implied }

func (r *raftLog) With(args ...any) hclog.Logger {
	c := *r
	c.implied = append(append([]any(nil), r.implied...), args...)
	return &c
}

func (r *raftLog) Name() string { return r.name }

func (r *raftLog) Named(name string) hclog.Logger { return r.ResetNamed(r.name + "." + name) }

func (r *raftLog) ResetNamed(name string) hclog.Logger {
	c := *r
	c.name = name
	return &c
}

// SetLevel does nothing: the level is that of the slog handler.
func (r *raftLog) SetLevel(hclog.Level) {}

func (r *raftLog) GetLevel() hclog.Level {
	if r.IsDebug() {
		return hclog.Debug
	}
	return hclog.Warn
}

func (r *raftLog) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(r.StandardWriter(o), "", 0)
}

func (r *raftLog) StandardWriter(*hclog.StandardLoggerOptions) io.Writer { return lineWriter{r} }

// lineWriter logs each write of the standard logger as one line.
type lineWriter struct{ r *raftLog }

func (w lineWriter) Write(p []byte) (int, error) {
	w.r.Info(string(bytes.TrimRight(p, "\n")))
	return len(p), nil
}
