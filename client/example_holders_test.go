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

	// Several machines start this job at about the same time. This hold suits a job that runs every 10 minutes or less
	// often. For another interval, see "Minimum hold" in docs/clients.md.
	err = cl.Do(ctx, "send-invoices", func(context.Context) error {
		fmt.Println("sending the invoices")
		return nil
	}, client.WithAtLeast(5*time.Minute))
	if errors.Is(err, client.ErrTimeout) {
		fmt.Println("another machine has the job")
	} else if err != nil {
		log.Fatal(err)
	}

	_, err = cl.TryAcquire(ctx, "send-invoices")
	fmt.Println("the key is still taken:", errors.Is(err, client.ErrTimeout))
	// Output:
	// sending the invoices
	// the key is still taken: true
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
