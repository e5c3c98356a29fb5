package main

import (
	"context"
	"net"
	"time"
)

// leaseSeconds is the lease of every lock in the comparison.
const leaseSeconds = 60

// codec encodes the requests and decodes the replies of one connection. It is the only part of the raw
// load generator that differs between holdfast and Redis.
type codec interface {
	appendAcquire(dst []byte, c *caller) []byte
	appendRelease(dst []byte, c *caller) []byte
	// decode consumes the first reply in buf and returns its length and the caller that it answers. The
	// length is 0 if the reply is incomplete. Any reply other than success is an error.
	decode(buf []byte, callers []caller) (c *caller, n int, err error)
}

// rawConn is the raw load generator: one goroutine per connection, and no client library.
type rawConn struct {
	net.Conn
	codec
}

func (r *rawConn) close() { _ = r.Close() }

func (r *rawConn) drive(_ context.Context, m *meter, callers []caller) {
	if err := r.cycle(m, callers); err != nil {
		m.fail(err)
	}
}

// cycle keeps one request in flight for each caller. It answers all the replies of one read with one
// write.
func (r *rawConn) cycle(m *meter, callers []caller) error {
	var out []byte
	now := time.Now()
	acquire := func(c *caller) {
		c.attempt++
		c.sent = now
		out = r.appendAcquire(out, c)
	}
	for i := range callers {
		acquire(&callers[i])
	}
	in := make([]byte, 0, 1024+32*len(callers)) // fits a reply to every caller
	for active := len(callers); active > 0; {
		if len(out) > 0 {
			if _, err := r.Write(out); err != nil {
				return err
			}
			out = out[:0]
		}
		n, err := r.Read(in[len(in):cap(in)])
		if err != nil {
			return err
		}
		now = time.Now()
		rest := in[:len(in)+n]
		for len(rest) > 0 {
			c, n, err := r.decode(rest, callers)
			if err != nil {
				return err
			}
			if n == 0 {
				break
			}
			rest = rest[n:]
			if c.held = !c.held; c.held {
				m.granted(c, now.Sub(c.sent))
				out = r.appendRelease(out, c)
				continue
			}
			if c.pairs.Add(1); m.stopped.Load() {
				active--
			} else {
				acquire(c)
			}
		}
		in = append(in[:0], rest...)
	}
	return nil
}
