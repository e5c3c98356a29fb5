// Package logging rate-limits repeated log lines and adapts slog to the logger that raft expects.
package logging

import (
	"log/slog"
	"sync"
	"time"
)

const (
	// suppressFor is how long a repeated line is suppressed. Otherwise one unreachable peer makes raft log
	// several lines a second.
	suppressFor = 10 * time.Second
	// maxKeys bounds a Limiter's memory. Beyond it, all keys are forgotten.
	maxKeys = 256
)

// Limiter allows one line per key every ten seconds and counts the lines it suppresses. The zero value is
// ready to use.
type Limiter struct {
	mu   sync.Mutex
	keys map[string]*keyState // guarded by mu
}

type keyState struct {
	logged     time.Time
	suppressed int
}

// Allow reports whether to log now, and how many lines were suppressed since the last one.
func (l *Limiter) Allow(key string) (ok bool, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if k := l.keys[key]; k != nil {
		if now.Sub(k.logged) < suppressFor {
			k.suppressed++
			return false, 0
		}
		suppressed = k.suppressed
		k.suppressed = 0
		k.logged = now
		return true, suppressed
	}
	if l.keys == nil || len(l.keys) >= maxKeys {
		l.keys = make(map[string]*keyState)
	}
	l.keys[key] = &keyState{logged: now}
	return true, 0
}

// Warn logs a warning unless one with the same key was logged recently.
func (l *Limiter) Warn(log *slog.Logger, key, msg string, args ...any) {
	ok, suppressed := l.Allow(key)
	if !ok {
		return
	}
	if suppressed > 0 {
		args = append(args, "repeated", suppressed)
	}
	log.Warn(msg, args...)
}
