// Command report is the first program of the Go client's page. It holds a lock while it does its work.
package main

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	"github.com/holdfast-lock/holdfast/client"
)

func main() {
	// SIGTERM stops the work, and Do then frees the key for the next process.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cl, err := client.OpenFromEnv(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer cl.Close()

	err = cl.Do(ctx, "billing/nightly-report", func(ctx context.Context) error {
		// ctx is canceled if the lock may be lost.
		fmt.Println("writing with token", client.Token(ctx))
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}
