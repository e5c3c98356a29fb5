// Command once has gocron complete an hourly job on one of its copies. If a run fails, another copy takes over.
package main

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-lock/holdfast/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cl, err := client.OpenFromEnv(ctx, client.WithLazyConnect())
	if err != nil {
		log.Fatal(err)
	}
	defer cl.Close()

	err = run(ctx, cl, func(context.Context) error {
		slog.Info("writing the report")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, cl *client.Client, report func(context.Context) error) error {
	scheduler, err := gocron.NewScheduler(gocron.WithLocation(time.UTC), gocron.WithStopTimeout(15*time.Minute))
	if err != nil {
		return err
	}

	_, err = scheduler.NewJob(gocron.CronJob("0 * * * *", false), gocron.NewTask(func(ctx context.Context) {
		// A shutdown must not cancel even a call that only waits: the run is lost if its holder then dies.
		ran, err := cl.Once(context.WithoutCancel(ctx), "billing/report", 10*time.Minute, report,
			client.WithAtMost(15*time.Minute), client.WithLease(time.Minute))
		if err != nil { // gocron would discard it
			slog.Error("the report has failed", "ran", ran, "err", err)
		}
	}))
	if err == nil {
		scheduler.Start()
		<-ctx.Done() // at SIGTERM
	}
	return errors.Join(err, scheduler.Shutdown())
}
