package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/wire"
)

// renewalPeriod is the time between two renewals of one lock.
const renewalPeriod = 5 * time.Second

// renewals measures the CPU use of holdfast's leader while n connections each hold a lock and renew it
// once per renewalPeriod, evenly spread.
func (d *deployment) renewals(ctx context.Context, n int, warmup, duration time.Duration) (figures, error) {
	leader, err := d.leader(ctx)
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	conns, closeAll, err := d.connectMany(ctx, d.connect, leader, n)
	if err != nil {
		return nil, err
	}
	defer closeAll()
	callers := newCallers(row{conns: n, depth: 1})
	if err := inParallel(n, func(i int) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		grant, err := exchange(ctx, conns[i].(*rawConn), &wire.Request{Op: wire.OpAcquire, Lease: 255, Owner: 1, Text: callers[i].key}, wire.OpAcquired)
		callers[i].token = grant.Token
		return err
	}); err != nil {
		return nil, err
	}
	var m meter
	defer m.stopped.Store(true)
	for i, conn := range conns {
		wg.Go(func() { m.fail(countRenewals(conn.(*rawConn), &callers[i])) })
	}
	d.settle(ctx, duration)
	wg.Go(func() { sendRenewals(&m, conns, callers) })
	if err := pause(ctx, warmup); err != nil {
		return nil, err
	}
	got, err := d.observe(ctx, leader, callers, duration, 0)
	if err := errors.Join(err, m.err()); err != nil {
		return nil, err
	}
	rate, due := float64(got.pairs)/got.elapsed.Seconds(), float64(n)/renewalPeriod.Seconds()
	if rate < 0.95*due {
		err = fmt.Errorf("only %.0f of %.0f renewals per second were answered", rate, due)
	}
	return figures{renewalsPerSecond: rate, coreShare: 100 * got.cpu.Seconds() / got.elapsed.Seconds()}, err
}

// sendRenewals renews the locks in turn. It sleeps with nanosleep, because the runtime's timers would
// send the renewals in bursts, which are cheaper for the leader.
func sendRenewals(m *meter, conns []connection, callers []caller) {
	var frame []byte
	start, step := time.Now(), renewalPeriod/time.Duration(len(conns))
	for turn := 0; !m.stopped.Load(); turn++ {
		for due := start.Add(time.Duration(turn) * step); time.Until(due) > 0; {
			ts := unix.NsecToTimespec(max(time.Until(due), 0).Nanoseconds())
			_ = unix.Nanosleep(&ts, nil)
		}
		i := turn % len(conns)
		frame = appendRequest(frame[:0], &wire.Request{Op: wire.OpKeep, Lease: 255, Owner: uint64(turn + 2), Token: callers[i].token, Text: callers[i].key})
		if _, err := conns[i].(*rawConn).Write(frame); err != nil {
			m.fail(err)
		}
	}
}

// countRenewals counts each successful renewal in c.pairs, until the connection ends or one fails.
func countRenewals(conn io.Reader, c *caller) error {
	replies := wire.NewReplyReader(conn)
	for reply := new(wire.Reply); ; c.pairs.Add(1) {
		if err := replies.Read(reply); err != nil {
			return err
		}
		if reply.Op != wire.OpKept {
			return fmt.Errorf("a renewal was answered with %c %q", reply.Op, reply.Text)
		}
	}
}
