// Command shards spreads 64 shards over its running copies.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/shards"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: shards WORKER-NAME")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cl, err := client.OpenFromEnv(ctx, client.WithLogger(slog.Default()))
	if err != nil {
		log.Fatal(err)
	}
	worker := &shards.Worker{Client: cl, Group: "indexer", Name: os.Args[1], Shards: 64, Serve: retrying(index)}
	err = worker.Run(ctx)
	cl.Close()
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

type serveFunc = func(ctx context.Context, shard int, token uint64) error

const retryDelay = 5 * time.Second

// retrying keeps a shard's errors from ending the worker. The shard would move to the next worker, fail there too,
// and so end every worker in turn.
func retrying(work serveFunc) serveFunc {
	return func(ctx context.Context, shard int, token uint64) error {
		for ctx.Err() == nil {
			err := work(ctx, shard, token)
			if ctx.Err() != nil {
				break
			}
			slog.Warn("retrying", "shard", shard, "error", err)
			select {
			case <-ctx.Done():
			case <-time.After(retryDelay):
			}
		}
		return nil
	}
}

// index stands for the work on one shard.
func index(ctx context.Context, shard int, token uint64) error {
	slog.Info("serving", "shard", shard, "token", token)
	<-ctx.Done()
	slog.Info("stopped", "shard", shard)
	return nil
}
