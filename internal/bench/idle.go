package bench

import (
	"context"
	"fmt"
	"sync"

	"github.com/holdfast-lock/holdfast/client"
)

// Idle opens n idle clients, each with its own connection.
func Idle(ctx context.Context, n int, open func(context.Context) (*client.Client, error)) (closeAll func(), err error) {
	if _, closeAll, err = Connect(ctx, n, open); err != nil {
		return nil, fmt.Errorf("open %d idle sessions: %w", n, err)
	}
	return closeAll, nil
}

// Connect opens n clients. If one fails, it closes the others.
func Connect(ctx context.Context, n int, open func(context.Context) (*client.Client, error)) (_ []*client.Client, closeAll func(), err error) {
	clients := make([]*client.Client, n)
	closeAll = func() {
		for _, cl := range clients {
			if cl != nil {
				cl.Close()
			}
		}
	}
	next := make(chan int)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for range min(n, 32) {
		wg.Go(func() {
			for i := range next {
				if ctx.Err() != nil {
					continue
				}
				cl, err := open(ctx)
				if err != nil {
					cancel(err)
					continue
				}
				clients[i] = cl
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	wg.Wait()
	if ctx.Err() != nil {
		closeAll()
		return nil, nil, context.Cause(ctx)
	}
	return clients, closeAll, nil
}
