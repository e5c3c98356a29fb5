// Command once does inside a program what "holdfast lock --once" does for a command. Start it on several machines:
// one completes the job, and the others skip it. If the job fails, the next one takes over.
package main

import (
	"context"
	"errors"
	"log"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// runOnce runs job unless it has succeeded within the last period, and returns whether it ran. It records a success in
// a second key, the marker. A port to another language needs the same suffix and values to work with the command.
//
// Use one key per job, and do not take that key again inside job. Unlike the command, runOnce repeats a completed job
// if it is cut off while it waits, until the period is over.
//
// If period exceeds --max-lease or a quota, runOnce runs the job and then fails to record it. After a long outage it
// may return client.ErrNotHeld although it has recorded the success. To take over from a job that hangs, add
// client.WithAtMost to the outer Do.
func runOnce(
	ctx context.Context, cl *client.Client, key string, period time.Duration, job func(context.Context) error,
) (ran bool, err error) {
	marker := key + ".holdfast-once"
	done := "once: done, started " + time.Now().UTC().Format(time.RFC3339)
	err = cl.Do(ctx, key, func(held context.Context) error {
		holders, err := cl.Holders(held, marker)
		if err != nil {
			return err
		}
		if len(holders.List) > 0 && strings.HasPrefix(holders.List[0].Value, "once: done") {
			return nil
		}
		// A query may be stale. Only a grant proves that the marker is free.
		nothing := func(context.Context) error { return nil }
		if err := cl.Do(held, marker, nothing, client.WithValue("once: checking")); err != nil {
			return err
		}
		if err := held.Err(); err != nil {
			return err
		}
		ran = true
		if err := errors.Join(job(held), held.Err()); err != nil {
			return err
		}
		// Record the success. Use ctx, because an outage cancels held.
		return cl.Do(ctx, marker, nothing,
			client.WithValue(done), client.WithAtLeast(period), client.WithWait(time.Hour))
	}, client.WithWait(time.Hour))
	return ran, err
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	cl, err := client.OpenFromEnv(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()

	ran, err := runOnce(ctx, cl, "billing/report", 10*time.Minute, func(ctx context.Context) error {
		log.Println("running the report with token", client.Token(ctx))
		return nil
	})
	if err == nil && !ran {
		// Log each skip, because a period that is too long would otherwise skip scheduled runs silently.
		log.Println("skipped: the report has already succeeded")
	}
	return err
}
