package client

import (
	"context"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Hooks are callbacks for metrics and alerting. Any of them may be nil.
//
// All hooks except Done are called one at a time, in event order, on a dedicated goroutine. A slow hook
// delays only later hooks and log records. While a hook is blocked, up to 16384 events are buffered and the
// rest are dropped. To stop work when a lock is lost, use [Lock.Lost] or [Lock.Context], which are never
// delayed.
//
// A hook may log the state of a lock. Its own calls do not tell the program of a loss (see [Lock]), unless the hook
// has acquired that lock itself.
type Hooks struct {
	// Done is called when a method that sends a request finishes. op is "acquire", "release", "keep",
	// "query", "holders" or "ping", and err is the method's result. Done runs on the caller's goroutine, so calls may
	// be concurrent.
	Done func(op, key string, took time.Duration, err error)

	// Jeopardy is called when a renewal is overdue or has failed. The lock is still held, and the client
	// keeps retrying until the lock is renewed, lost or released.
	Jeopardy func(l *Lock, why error)
	// Safe is called when a lock that was in jeopardy has been renewed.
	Safe func(l *Lock)
	// Lost is called when a lock can no longer be relied on. why matches [ErrLost] and includes the reason,
	// or is [ErrClosed]. It is also called if only [Lock.Release] reveals the loss. The hook does not end the
	// renewals of a lost lock, so a program that stops its work from here must also release the lock.
	Lost func(l *Lock, why error)

	// Connected and Disconnected are called when a session with the leader starts and ends.
	Connected    func(addr string)
	Disconnected func(addr string, why error)
}

// any reports whether a hook is set that needs the event goroutine.
func (h *Hooks) any() bool {
	return h.Jeopardy != nil || h.Safe != nil || h.Lost != nil || h.Connected != nil || h.Disconnected != nil
}

// Limits of the event queue, beyond which events are dropped. maxEventsWhenHung applies once a hook or the
// logger has been blocked for hungAfter. maxEvents applies otherwise, and is large because ten thousand
// locks can be lost at the same instant.
const (
	maxEventsWhenHung = 1 << 14
	maxEvents         = 1 << 20
	hungAfter         = time.Second
)

// queueEvent queues f to run on the event goroutine after all earlier events, or drops it if the queue is full.
// Requires c.mu.
func (c *Client) queueEvent(f func()) {
	if c.hasRoomForEvent() {
		c.pendingEvents = append(c.pendingEvents, f)
		poke(c.wakeEvents)
	}
}

// hasRoomForEvent reports whether the event queue is below its current limit. Requires c.mu.
func (c *Client) hasRoomForEvent() bool {
	began := time.Duration(c.eventStart.Load())
	switch n := len(c.pendingEvents); {
	case n < maxEventsWhenHung:
		return true
	case n >= maxEvents:
		return false
	}

	eventRunning := began != 0
	hung := eventRunning && c.now()-began >= hungAfter
	return !hung
}

// logLocked logs through the event queue, so that a blocked logger cannot delay a lock. Even the handler's
// Enabled method may block. Requires c.mu.
func (c *Client) logLocked(level slog.Level, msg string, args ...any) {
	if !c.logEnabled {
		return
	}

	r := slog.NewRecord(time.Now(), level, msg, 0)
	r.Add(args...)
	c.queueEvent(func() {
		if h := c.log.Handler(); h.Enabled(context.Background(), level) {
			_ = h.Handle(context.Background(), r)
		}
	})
}

// logUnlocked is logLocked for callers that do not hold c.mu.
func (c *Client) logUnlocked(level slog.Level, msg string, args ...any) {
	c.lock()
	defer c.unlock()
	c.logLocked(level, msg, args...)
}

// defaultLoggerPrefix tells the reader of the default logger where a warning comes from.
const defaultLoggerPrefix = "holdfast client: "

// warnVisibly logs a warning that must not go unseen, so it uses the default logger if the client has none.
// Requires c.mu.
func (c *Client) warnVisibly(msg string, args ...any) {
	if c.cfg.hasLogger {
		c.logLocked(slog.LevelWarn, msg, args...)
		return
	}
	c.mayBlock.Go(func() { slog.Warn(defaultLoggerPrefix+msg, args...) })
}

// warnUnlocked is warnVisibly for callers that do not hold c.mu.
func (c *Client) warnUnlocked(msg string) {
	c.lock()
	defer c.unlock()
	c.warnVisibly(msg)
}

// eventLoop is the goroutine that runs hooks and writes log records.
func (c *Client) eventLoop() {
	defer close(c.eventsDone)
	last := false
	for {
		c.lock()
		events := c.pendingEvents
		c.pendingEvents = nil
		c.unlock()

		for _, f := range events {
			c.eventStart.Store(int64(c.now()))
			c.cfg.hookRunner.run(f)
			c.eventStart.Store(0)
		}
		if last {
			return
		}

		select {
		case <-c.wakeEvents:
		case <-c.stopped:
			last = true // one more round delivers the events of the shutdown
		}
	}
}

// reportLost queues a call of Hooks.Lost. Requires c.mu.
func (c *Client) reportLost(l *Lock, why error) {
	if f := c.cfg.hooks.Lost; f != nil {
		c.queueEvent(func() { f(l, why) })
	}
}

// reportDone calls Hooks.Done. The caller must not hold c.mu.
func (c *Client) reportDone(op wire.Op, key string, start time.Duration, err error) {
	f := c.cfg.hooks.Done
	if f == nil {
		return
	}

	if isSkip(err) { // Once returns no error for it
		err = nil
	}
	callHook(func() { f(opName(op), key, c.now()-start, err) })
}
