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
	ctx, sl := context.Background(), slogLevel(level)
	if !r.out.Enabled(ctx, sl) {
		return
	}

	fields := textFields(slices.Concat(r.implied, args))
	key := msg
	for _, f := range fields {
		// The peer is part of the key, so that one dead peer does not hide another.
		if f.Key == "peer" || f.Key == "target" || f.Key == "server-id" {
			key += " " + f.Value.String()
		}
	}

	// The group keeps raft's names, such as "time" and "peer", apart from those of the node and the handler.
	attrs := []any{slog.GroupAttrs("raft", fields...)}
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

// textFields converts hclog's pairs of names and values to fields with distinct names. All values become text, because
// raft uses one name for several types, and a log index allows only one.
func textFields(args []any) (fields []slog.Attr) {
	for pair := range slices.Chunk(args, 2) {
		name := hclog.MissingKey
		if len(pair) == 2 {
			name = fmt.Sprint(pair[0])
		}
		for slices.ContainsFunc(fields, func(f slog.Attr) bool { return f.Key == name }) {
			name += "_"
		}

		value := pair[len(pair)-1]
		if f, ok := value.(hclog.Format); ok && len(f) > 0 {
			value = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		fields = append(fields, slog.String(name, fmt.Sprintf("%+v", value)))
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
