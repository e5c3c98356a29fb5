package redisgateway

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/handshake"
)

const (
	frameTimeout = 10 * time.Second // for the TLS handshake, a required password, and the rest of a command that has begun
	bufferSize   = 4 << 10

	// After a failed password, a connection closes after this time, or once it has answered this many more commands.
	authFailureGrace    = 500 * time.Millisecond
	maxRepeatedFailures = 32
)

// conn is one Redis connection. Its reader runs the commands that concern the connection, and a writer sends the
// replies. A command that names a key gets a goroutine of its own, unless the writer is idle and can run it.
type conn struct {
	srv      *Server
	id       int64
	raw      net.Conn
	stream   net.Conn // raw, or TLS over it
	pipeline *pipeline
	gone     atomic.Bool     // the caller has closed the connection, or at least its own side
	ctx      context.Context // ends slowCommand after that
	cancel   context.CancelFunc

	commands         atomic.Uint64             // how many have been read
	uncheckedRelease atomic.Pointer[time.Time] // when the latest release was sent that checks no value

	// Owned by the reader.
	in            *bufio.Reader
	arrivals      arrivalClock
	authDeadline  time.Time // zero unless the caller has yet to send a required password, or its password has failed
	frameDeadline time.Time // for the next read; zero for none
	readDeadline  time.Time // the one that is set on the socket
	current       *command
	quit          bool // close after the reply

	authFailure      error // the reply to every command after a failed password
	repeatedFailures int

	resp3  bool
	db     int
	name   string
	secret string
	caller *caller // nil until a command needs the cluster
	loaded int     // scripts that SCRIPT LOAD has added
	tx     transaction
}

// serve runs the connection until its last reply is sent, and closes it.
func (c *conn) serve() {
	c.ctx, c.cancel = context.WithCancel(context.Background())
	defer c.cancel()

	c.stream = c.raw
	defer func() { _ = c.stream.Close() }()
	if port := c.srv.cfg.TLS; port != nil {
		secured := port.Server(c.raw)
		c.stream = secured
		ctx, cancel := context.WithTimeout(context.Background(), frameTimeout)
		err := secure.Handshake(ctx, secured)
		cancel()
		if err != nil {
			if !secure.IsHangup(err) {
				c.srv.warn("rejected a connection; callers need a rediss:// URL", "from", c.raw.RemoteAddr(), "reason", err)
			}
			return
		}
	}

	if c.srv.cfg.Private {
		c.authDeadline = time.Now().Add(frameTimeout)
	}

	c.in = bufio.NewReaderSize(c, bufferSize)
	c.pipeline = newPipeline(c.srv.slots)
	var writing sync.WaitGroup
	writing.Go((&writer{conn: c}).run)
	c.readCommands()

	c.pipeline.close()
	writing.Wait()
	c.disconnect()

	// Unread input would cause a reset, which could destroy the last replies.
	_ = c.raw.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.Copy(io.Discard, c.raw)
}

func (c *conn) readCommands() {
	for !c.quit {
		args, err := c.next()
		bad, isBad := errors.AsType[protocolError](err)
		switch {
		case isBad:
			c.quit = true
			c.finish(c.newCommand("", nil), redisError(bad.Error()))
		case errors.Is(err, os.ErrDeadlineExceeded): // the caller may still be there, and gets its pending replies
			return
		case err != nil:
			c.hangUp()
			return
		case len(args) > 0:
			c.start(args)
		}
	}
}

// hangUp records that the caller has left. A script may close its side right after a command, so commands get a
// moment. Those that could end a lock do not rely on that, and call hasLeft.
func (c *conn) hangUp() {
	if !c.gone.Swap(true) {
		time.AfterFunc(slowCommand, c.cancel)
	}
}

// hasLeft reports whether the caller has closed the connection. It asks the kernel, because after a pause of this
// process, or behind a full pipeline, the reader has not reached the end of the input yet.
func (c *conn) hasLeft() bool { return c.gone.Load() || handshake.HasLeft(c.raw) }

func (c *conn) releasedUncheckedSince(t time.Time) bool {
	latest := c.uncheckedRelease.Load()
	return latest != nil && latest.After(t)
}

// next reads a command. The wait for its first byte has no deadline, unless a password is missing or has failed.
func (c *conn) next() ([]string, error) {
	c.frameDeadline = c.authDeadline
	if c.in.Buffered() == 0 {
		// While the reader has no input, a stopping gateway may close the pipeline. See pipeline.closeIfIdle.
		c.pipeline.setReading(false)
		if _, err := c.in.Peek(1); err != nil {
			return nil, err
		}
		if !c.pipeline.setReading(true) {
			return nil, net.ErrClosed
		}
	}

	if c.authDeadline.IsZero() {
		c.frameDeadline = time.Now().Add(frameTimeout)
	}
	return readCommand(c.in)
}

// Read fills c.in.
func (c *conn) Read(p []byte) (int, error) {
	if !c.readDeadline.Equal(c.frameDeadline) {
		c.readDeadline = c.frameDeadline
		_ = c.raw.SetReadDeadline(c.readDeadline)
	}
	if c.srv.stopped.Load() { // the line above may have replaced the deadline that Serve set
		return 0, os.ErrDeadlineExceeded
	}

	defer c.arrivals.read()
	return c.stream.Read(p)
}

func (c *conn) newCommand(name string, args []string) *command {
	cmd := &command{
		scope:       scope{db: c.db, arrived: c.arrivals.earliest(), defaultTTL: c.srv.cfg.DefaultTTL.Milliseconds()},
		conn:        c,
		name:        name,
		args:        args,
		size:        c.tx.size, // an EXEC keeps the queued commands alive
		done:        make(chan struct{}),
		number:      c.commands.Add(1),
		newestToken: c.srv.recent.newestToken.Load(),
	}
	cmd.ctx, cmd.cancel = context.WithCancelCause(c.ctx)
	for _, arg := range args {
		cmd.size += len(arg)
	}
	return cmd
}

// start adds a command to the pipeline. Its first run, on a guess, shows which key it names.
func (c *conn) start(args []string) {
	cmd := c.newCommand(args[0], args)
	c.current = cmd

	began := time.Now()
	r := c.dispatch(args)
	if took := time.Since(began); took > slowCommand {
		c.readAhead(took)
	}

	p, isProgram := r.(program)
	if !isProgram {
		c.finish(cmd, r)
		return
	}

	guessed := cmd.try(p, c.srv.recent.guess)
	if guessed.key == "" { // the reply does not depend on the cluster
		c.finish(cmd, guessed.reply)
		return
	}

	if err := c.connect(); err != nil {
		c.finish(cmd, err)
		return
	}

	cmd.key = guessed.key
	cmd.program = p
	cmd.execution = &execution{command: cmd, guessed: guessed}
	cmd.expiry.start(cmd)

	previous := c.enqueue(cmd, guessed.reply)
	if !cmd.first { // otherwise the writer runs it
		go cmd.execution.complete(previous)
	}
}

// readAhead buffers the input that has arrived while the reader ran a slow command, so that it counts from before that.
// What the caller sends in response to the reply does not.
func (c *conn) readAhead(took time.Duration) {
	before := c.arrivals
	c.frameDeadline = time.Now().Add(time.Millisecond)
	_, err := c.in.Peek(c.in.Size())
	c.arrivals = before

	if err == nil { // the buffer is full, so more input may have waited in the socket
		c.arrivals.waited(took)
	} else if !errors.Is(err, os.ErrDeadlineExceeded) {
		c.hangUp()
	}
}

// finish adds a command whose reply is known to the pipeline.
func (c *conn) finish(cmd *command, r reply) {
	cmd.reply = r
	close(cmd.done)
	c.enqueue(cmd, r)
}

// enqueue adds a command to the pipeline, and counts its likely reply in its size. See pipeline.add for the result.
func (c *conn) enqueue(cmd *command, likely reply) (previous *command) {
	// The writer needs these as they are now, and later commands may change them.
	cmd.resp3 = c.resp3
	cmd.clientName = c.name
	cmd.authFailed = c.authFailure != nil

	var scratch [64]byte
	cmd.size += len(appendReply(scratch[:0], likely, false))

	began := time.Now()
	previous = c.pipeline.add(cmd, c.in.Buffered() > 0)
	c.arrivals.waited(time.Since(began))
	return previous
}

// label names a caller to operators. The cluster itself sees only the gateway's address.
func (c *conn) label(name string) string {
	host, _, _ := net.SplitHostPort(c.raw.RemoteAddr().String())
	name = name[:min(len(name), 128)]
	return strings.TrimSuffix(host+"/"+name, "/") + " (redis)"
}

// connect gives the connection and its current command a caller.
func (c *conn) connect() (err error) {
	if c.caller != nil && c.caller.failed() {
		c.disconnect()
	}
	if c.caller == nil {
		c.caller, err = c.srv.callers.join(callerName{c.secret, c.label(c.name)})
	}

	c.current.caller = c.caller
	return err
}

// disconnect leaves the caller, once no command uses it.
func (c *conn) disconnect() {
	if c.caller != nil {
		c.pipeline.await(func(*command) bool { return true })
		c.srv.callers.leave(c.caller)
		c.caller = nil
	}
}

// arrivalClock estimates when input reached the socket. That is when it is read, unless a full pipeline has held the
// reader up. The input that it finds right afterwards counts from the start of that delay.
type arrivalClock struct {
	readAt    time.Time
	delay     time.Duration // applies to the latest read
	blocked   time.Duration // since the latest read
	resumedAt time.Time
}

// waited records that the reader was blocked for d, until now.
func (a *arrivalClock) waited(d time.Duration) {
	if d > slowCommand {
		a.blocked += d
		a.resumedAt = time.Now()
	}
}

// read records that a read from the socket has returned.
func (a *arrivalClock) read() {
	a.readAt = time.Now()
	a.delay += a.blocked
	a.blocked = 0

	// Input that was already waiting would have been read right after the reader resumed.
	if a.readAt.Sub(a.resumedAt) > slowCommand {
		a.delay = 0
	}
}

func (a *arrivalClock) earliest() time.Time { return a.readAt.Add(-a.delay) }
