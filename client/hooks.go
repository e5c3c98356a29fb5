package client

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Hooks are told what goes on, for metrics and alarms. Any of them may be nil.
//
// All but Done are called one at a time, in the order of the events, on a goroutine
// of their own: a slow one delays those behind it and nothing else, and while one hangs
// no more than 16384 events are kept. What a program does about a lost lock belongs to
// Lock.Lost and Lock.Context, which nothing delays.
type Hooks struct {
	// Done: a method has ended that asks the servers for something. op is "acquire",
	// "release", "keep", "query" or "ping", and err is what the method returns. It is
	// called on the caller's goroutine, from many at once.
	Done func(op, key string, took time.Duration, err error)

	// Jeopardy: a renewal is overdue or has failed. The lock is still held, and
	// renewing goes on until it is safe again, lost or released.
	Jeopardy func(l *Lock, why error)
	// Safe: a lock that was in jeopardy has been renewed.
	Safe func(l *Lock)
	// Lost: the lock must no longer be believed in; why is ErrLost, with the
	// reason, or ErrClosed.
	Lost func(l *Lock, why error)

	// Connected and Disconnected: a session with the leader has begun or ended.
	Connected    func(addr string)
	Disconnected func(addr string, why error)
}

// any reports whether there is a hook that needs the goroutine.
func (h *Hooks) any() bool {
	return h.Jeopardy != nil || h.Safe != nil || h.Lost != nil || h.Connected != nil || h.Disconnected != nil
}

// maxNews bounds what waits for a hook or a logger that has not returned for hungAfter, and mostNews for
// one that is too slow; more is dropped. Ten thousand locks may well be lost in one moment.
const (
	maxNews   = 1 << 14
	mostNews  = 1 << 20
	hungAfter = time.Second
)

// news has f called after all that was said before. Needs c.mu.
func (c *Client) news(f func()) {
	since := time.Duration(c.telling.Load())
	if n := len(c.untold); n < maxNews || n < mostNews && (since == 0 || c.now()-since < hungAfter) {
		c.untold = append(c.untold, f)
		poke(c.tell)
	}
}

// say logs in the same way: a log that cannot be written must hold up no lock, and may
// not even say whether it wants the line. Needs c.mu.
func (c *Client) say(level slog.Level, msg string, args ...any) {
	if !c.logs {
		return
	}
	r := slog.NewRecord(time.Now(), level, msg, 0)
	r.Add(args...)
	c.news(func() {
		if h := c.log.Handler(); h.Enabled(context.Background(), level) {
			_ = h.Handle(context.Background(), r)
		}
	})
}

// note is say for those who do not have c.mu.
func (c *Client) note(level slog.Level, msg string, args ...any) {
	c.lock()
	defer c.unlock()
	c.say(level, msg, args...)
}

// tellNews is the goroutine of the hooks and the log.
func (c *Client) tellNews() {
	defer close(c.told)
	for last := false; ; {
		c.lock()
		news := c.untold
		c.untold = nil
		c.unlock()
		for _, f := range news {
			c.telling.Store(int64(c.now()))
			c.cfg.turn <- struct{}{}
			f()
			<-c.cfg.turn
			c.telling.Store(0)
		}
		if last {
			return
		}
		select {
		case <-c.tell:
		case <-c.over:
			last = true
		}
	}
}

// report tells Done how a method has ended. Must not have c.mu.
func (c *Client) report(op wire.Op, key string, start time.Duration, err error) {
	if f := c.cfg.hooks.Done; f != nil {
		f(opName(op), key, c.now()-start, err)
	}
}
