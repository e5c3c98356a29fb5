package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

func ExampleWithLimit() {
	ctx := context.Background()
	cl, err := client.Open(ctx, nodes())
	if err != nil {
		log.Fatal(err)
	}
	defer cl.Close()

	for range 3 {
		lock, err := cl.TryAcquire(ctx, "gpu", client.WithLimit(2))
		if err != nil {
			fmt.Println(err)
			break
		}
		defer lock.Release(ctx)
		fmt.Println("using GPU", lock.Slot())
	}
	// Output:
	// using GPU 0
	// using GPU 1
	// acquire "gpu": timed out waiting for the lock
}

func ExampleWithAtLeast() {
	ctx := context.Background()
	cl, err := client.Open(ctx, nodes())
	if err != nil {
		log.Fatal(err)
	}
	defer cl.Close()

	for _, machine := range []string{"web1", "web2"} { // each starts the job at about the same time
		err := cl.Do(ctx, "send-invoices", func(context.Context) error {
			fmt.Println(machine, "sends the invoices")
			return nil
		}, client.WithWait(0), client.WithAtLeast(5*time.Minute))
		if errors.Is(err, client.ErrTimeout) {
			fmt.Println(machine, "skips the job")
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// web1 sends the invoices
	// web2 skips the job
}

func ExampleClient_Watch() {
	ctx := context.Background()
	cl, err := client.Open(ctx, nodes())
	if err != nil {
		log.Fatal(err)
	}
	defer cl.Close()

	// A candidate publishes its address while it is the primary.
	go cl.Campaign(ctx, "db/primary", func(ctx context.Context, _ uint64) error {
		<-ctx.Done()
		return nil
	}, client.WithValue("10.0.0.7:5432"))

	for holders, err := range cl.Watch(ctx, "db/primary") {
		if err != nil {
			log.Fatal(err)
		}
		if len(holders.List) > 0 {
			fmt.Println("the primary is at", holders.List[0].Value)
			break
		}
	}
	// Output: the primary is at 10.0.0.7:5432
}
