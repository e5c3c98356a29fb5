package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/holdfast-lock/holdfast/internal/bench"
	"github.com/holdfast-lock/holdfast/wire"
)

// flooded measures one client's latency while other sessions send replicated operations as fast as the
// leader reads them.
func (t *trial) flooded(ctx context.Context, c cluster) error {
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}
	frame, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpRelease, Owner: 1, Token: 1, Text: []byte("not-held")})
	if err != nil {
		return err
	}
	frames := bytes.Repeat(frame, 1000)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	n := max(8/t.scale, 1)
	for range n {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", leader.addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		wg.Go(func() { _, _ = io.Copy(io.Discard, conn) })
		wg.Go(func() {
			for ctx.Err() == nil {
				if _, err := conn.Write(frames); err != nil {
					cancel(fmt.Errorf("write to flooding session: %w", err))
				}
			}
		})
	}
	r := bench.Run(ctx, c.locker, bench.Config{Workers: 1, Warmup: t.duration / 10, Duration: t.duration / 2})
	if r.Errors > 0 {
		return fmt.Errorf("requests failed during the flood: %v", r.Kinds)
	}
	t.add(fmt.Sprintf("%d sessions flood the log: acquire latency of another client", n), "p50 %.1f ms, p99 %.1f ms", r.P50, r.P99)
	return context.Cause(ctx)
}
