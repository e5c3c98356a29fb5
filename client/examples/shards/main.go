// Command shards spreads 64 shards over its running copies.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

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
	worker := &shards.Worker{Client: cl, Group: "indexer", Name: os.Args[1], Shards: 64, Serve: serve}
	err = worker.Run(ctx)
	cl.Close()
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

func serve(ctx context.Context, shard int, token uint64) error {
	slog.Info("serving", "shard", shard, "token", token)
	<-ctx.Done()
	slog.Info("stopped", "shard", shard)
	return nil
}
