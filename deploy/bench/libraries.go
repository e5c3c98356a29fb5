package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"
)

// libraryRows are the standard rows of the part "libraries". A row's connections are clients here, and each library
// decides how many sockets a client opens. The callers that share a key have a client, and so a session, each.
var libraryRows = []row{single, {1, 64, 0}, {1, 256, 0}, {256, 1, 0}, {16, 1, 1}}

// sharedHold is how long a caller holds a shared key. Without a hold, a library that polls would seldom find the key taken.
const sharedHold = time.Millisecond

// library is a Go library with which programs take a system's locks.
type library struct {
	name string // empty if the system has only one
	// open returns a client that has the library's defaults and the addresses of all servers.
	open func(ctx context.Context, d *deployment) (*libraryConn, error)
}

// part names the library in cells and progress lines.
func (l library) part() string {
	if l.name == "" {
		return partLibraries
	}
	return partLibraries + " " + l.name
}

// measure runs one row through the library.
func (l library) measure(ctx context.Context, d *deployment, r row, warmup, duration time.Duration) (figures, error) {
	connect := func(ctx context.Context, d *deployment, _ int) (connection, error) {
		conn, err := l.open(ctx, d)
		if err != nil {
			return nil, err
		}
		if r.keys > 0 {
			conn.hold = sharedHold
		}
		return conn, nil
	}
	f, err := d.measureWith(ctx, connect, r, warmup, duration)
	if errors.Is(err, errOverlap) {
		return nil, err // the rate is not that of a lock
	}
	return f, err
}

// librariesTurn measures each of a system's libraries on a new deployment.
func (c *comparison) librariesTurn(ctx context.Context, e entry) {
	if !c.includes(e, partLibraries) {
		return
	}
	for _, l := range e.libraries() {
		c.turn(ctx, e, loopback(), func(d *deployment) {
			if e.jit {
				// The library's clients also use the followers, so the warm-up goes through the library.
				_, _ = l.measure(ctx, d, warmupRow, 0, c.jitWarmup())
			}
			for _, r := range c.libraryRows {
				runtime.GC() // the heap of the previous row's clients would postpone this row's collections
				d.settle(ctx, c.duration)
				f, err := l.measure(ctx, d, r, c.warmup, c.duration)
				c.report(ctx, e, cell{e.id, l.part(), r}, f, err)
			}
		})
	}
}

func (c *comparison) libraryTable(q quantity) [][]string {
	var columns []column
	for _, e := range c.systems {
		for _, l := range e.libraries() {
			name := e.name
			if l.name != "" {
				name += ", " + l.name
			}
			if c.hasFigures(e, l.part()) {
				columns = append(columns, column{name, e.id, l.part()})
			}
		}
	}
	return c.table(q, "callers", columns, c.libraryRows, row.callers)
}

// callers is the row's name in the part "libraries".
func (r row) callers() string {
	total := grouped(float64(r.conns * r.depth))
	switch {
	case r.keys == 1:
		return fmt.Sprintf("%s on one key, held %g ms", total, millis(sharedHold))
	case r.keys > 1:
		return fmt.Sprintf("%s on %d keys, held %g ms", total, r.keys, millis(sharedHold))
	case r == single:
		return total
	case r.conns == 1:
		return total + " on one client"
	case r.depth == 1:
		return total + " clients"
	}
	return fmt.Sprintf("%s on %s clients", total, grouped(float64(r.conns)))
}
