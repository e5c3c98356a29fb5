// Command once does inside a program what "holdfast lock --once" does for a command. Start it on several machines:
// one completes the job, and the others skip it. If the job fails, the next one takes over.
package main

import (
	"context"
	"errors"
	"log"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// runOnce runs job unless it has succeeded within the last period, and returns whether it ran. It records a success in
// a second key, the marker. A port to another language needs the same suffix and values to work with the command.
//
// Use one key per job, and do not take that key again inside job.
//
// If period exceeds --max-lease or a quota, runOnce runs the job and then fails to record it. After a long outage it
// may return client.ErrNotHeld although it has recorded the success. To take over from a job that hangs, add
// client.WithAtMost to the outer Do.
func runOnce(
	ctx context.Context, cl *client.Client, key string, period time.Duration, job func(context.Context) error,
) (ran bool, err error) {
	marker := key + ".holdfast-once"
	done := "once: done, started " + time.Now().UTC().Format(time.RFC3339)
	waiting, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	missedARun := watchAbsence(waiting, cl, key, period)
	isDone := func(h client.Holders) bool {
		return len(h.List) > 0 && strings.HasPrefix(h.List[0].Value, "once: done")
	}

	// Skip as soon as a success shows. A pause of grants can withhold the key until the marker has expired.
	unlessDone, skip := context.WithCancel(ctx)
	defer skip()
	go func() {
		for holders := range cl.Watch(waiting, marker) {
			if !isDone(holders) {
				continue
			}
			// A marker from a backup has no exact age, and may be older than the period.
			words := strings.Fields(holders.List[0].Value)
			ended, _ := time.Parse(time.RFC3339, words[len(words)-1])
			if holders.List[0].AgeExact || time.Since(ended) < period {
				skip()
			}
		}
	}()

	err = cl.Do(unlessDone, key, func(held context.Context) error {
		holders, err := cl.Holders(held, marker)
		if err != nil || isDone(holders) {
			return err
		}
		// A query may be stale. Only a grant proves that the marker is free.
		nothing := func(context.Context) error { return nil }
		if err := cl.Do(held, marker, nothing, client.WithValue("once: checking")); err != nil {
			return err
		}
		if err := held.Err(); err != nil {
			return err
		}
		if missedARun(client.Token(held)) {
			return errors.New("this machine was cut off for a whole period, so another may have completed the job")
		}
		stopWatching()
		ran = true
		if err := errors.Join(job(held), held.Err()); err != nil {
			return err
		}
		// Record the success. Use ctx, because an outage cancels held.
		done += ", ended " + time.Now().UTC().Format(time.RFC3339Nano)
		return cl.Do(ctx, marker, nothing,
			client.WithValue(done), client.WithAtLeast(period), client.WithWait(time.Hour))
	}, client.WithWait(time.Hour))
	if skipped := !ran && unlessDone.Err() != nil && ctx.Err() == nil; skipped {
		return false, nil
	}
	return ran, err
}

// watchAbsence polls key until ctx is done. Once the caller holds the key, the returned function reports whether a
// success may have been recorded and have expired unseen, because the caller had no leader for a whole period.
func watchAbsence(ctx context.Context, cl *client.Client, key string, period time.Duration) (missedARun func(token uint64) bool) {
	var mu sync.Mutex
	var holder uint64
	var returnedAt time.Time
	lastContact := time.Now()
	recordContact := func(token uint64) time.Time {
		mu.Lock()
		defer mu.Unlock()
		sameRun := token != 0 && token == holder
		if time.Since(lastContact) >= period && !sameRun {
			returnedAt = time.Now()
		}
		lastContact = time.Now()
		holder = token
		return returnedAt
	}

	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(period / 20):
			}
			if state, err := cl.Query(ctx, key); err == nil {
				recordContact(state.Token)
			}
		}
	}()

	// Under a leader that is younger than the period, the whole cluster may have been away, and no machine would run the
	// job. A token shows when its leader took office; see "Tokens" in the protocol.
	return func(token uint64) bool {
		tookOffice := time.Date(2024, 1, 1, 0, 0, int(token>>22), 0, time.UTC)
		return recordContact(0).Sub(tookOffice) >= period
	}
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
