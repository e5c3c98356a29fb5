package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// includes reports whether a part is selected and applies to the system.
func (c *comparison) includes(e entry, part string) bool {
	return slices.Contains(c.parts, part) && slices.Contains(e.parts, part)
}

var warmupRow = row{16, 4, 0}

// jitWarmup is how long a system with a JIT compiler is under load before its rows are measured.
func (c *comparison) jitWarmup() time.Duration { return 10 * c.duration }

// turn starts a system, measures it and removes it. Only one system exists at a time, so the compactions,
// snapshots and heartbeats of one cannot count against another.
func (c *comparison) turn(ctx context.Context, e entry, n *network, measure func(*deployment)) {
	if ctx.Err() != nil {
		return
	}
	d, err := deploy(ctx, e, &c.setup, n)
	if err != nil {
		c.report(ctx, e, cell{e.id, "start", row{}}, nil, err)
		return
	}
	defer d.remove()
	// Warm up the new processes, and let the last member join. The measurements report any failure.
	_, _ = d.measure(ctx, warmupRow, 0, c.warmup)
	d.settle(ctx, c.duration)
	measure(d)
}

// report records a measurement and prints it as progress.
func (c *comparison) report(ctx context.Context, e entry, at cell, f figures, err error) {
	if ctx.Err() != nil {
		return
	}
	what := e.name + ": " + at.part
	if at.row != (row{}) {
		what += " " + at.row.id()
	}
	if err != nil {
		err = fmt.Errorf("%s: %s", what, strings.ReplaceAll(err.Error(), "\n", "; "))
		fmt.Fprintf(c.progress, "  %v\n", err)
	}
	c.add(at, f, err)
	if f != nil {
		var texts []string
		for _, q := range slices.Sorted(maps.Keys(f)) {
			texts = append(texts, fmt.Sprintf(progressFormats[q], number(f[q])))
		}
		fmt.Fprintf(c.progress, "  %-34s %s\n", what, strings.Join(texts, ", "))
	}
}

// loopbackTurn measures the rows and then, because it costs a server, the failover.
func (c *comparison) loopbackTurn(ctx context.Context, e entry) {
	rows := slices.DeleteFunc(slices.Clone(c.rows), func(r row) bool { return !c.includes(e, partRows) || r.keys > 0 && !e.queues })
	if len(rows) == 0 && !c.includes(e, partFailover) {
		return
	}
	c.turn(ctx, e, loopback(), func(d *deployment) {
		if e.jit && len(rows) > 0 {
			_, _ = d.measure(ctx, warmupRow, 0, c.jitWarmup())
			d.settle(ctx, c.duration)
		}
		for _, r := range rows {
			f, err := d.measure(ctx, r, c.warmup, c.duration)
			c.report(ctx, e, cell{e.id, partRows, r}, f, err)
			d.settle(ctx, c.duration)
		}
		if c.includes(e, partFailover) {
			f, err := d.failover(ctx)
			c.report(ctx, e, cell{e.id, partFailover, row{}}, f, err)
		}
	})
}

func (c *comparison) renewalsTurn(ctx context.Context, e entry) {
	if !c.includes(e, partRenewals) {
		return
	}
	// All connections come from one address, and with the probes they would exceed the default limit.
	e.system = &holdfast{flags: slices.Concat(e.system.(*holdfast).flags, []string{"--max-sessions-per-address", "0"})}
	c.turn(ctx, e, loopback(), func(d *deployment) {
		f, err := d.renewals(ctx, c.renewers, c.warmup, 4*c.duration)
		c.report(ctx, e, cell{e.id, partRenewals, row{}}, f, err)
	})
}

func (c *comparison) networkTurn(ctx context.Context, e entry, n *network) {
	if n == nil || !c.includes(e, partNetwork) {
		return
	}
	c.turn(ctx, e, n, func(d *deployment) {
		floor, err := d.floor(ctx)
		if c.report(ctx, e, cell{e.id, partNetwork, row{}}, floor, err); err != nil {
			return
		}
		for _, r := range networkRows {
			f, err := d.measure(ctx, r, c.warmup, c.duration)
			if f != nil {
				f[stepTime] = f[acquireP50]
				if r.keys > 0 { // latency is mostly time in the queue
					f[stepTime] = 1000 / f[pairsPerSecond]
				}
				f[floorRatio] = f[stepTime] / floor[floorSum]
			}
			c.report(ctx, e, cell{e.id, partNetwork, r}, f, err)
		}
	})
}
