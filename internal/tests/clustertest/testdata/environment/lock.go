package main

import (
	"context"
	"log"

	"github.com/holdfast-lock/holdfast/client"
)

func main() {
	c, err := client.OpenFromEnv(context.Background())
	if err == nil {
		err = c.Do(context.Background(), "billing/go", func(context.Context) error { return nil })
	}
	if err != nil {
		log.Fatal(err)
	}
}
