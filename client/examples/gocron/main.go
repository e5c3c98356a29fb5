// Command gocron runs a job every ten seconds, once among all its copies. It shows the locker and the elector
// of package gocronlock.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/gocronlock"
)

// A cron expression gives all copies the same ticks. A DurationJob would count from the start of each.
var everyTenSeconds = gocron.CronJob("*/10 * * * * *", true)

func main() {
	elect := flag.Bool("elect", false, "elect one scheduler instead of locking each run")
	flag.Parse()
	run := runWithLocker
	if *elect {
		run = runWithElector
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cl, err := client.OpenFromEnv(ctx, client.WithLogger(slog.Default()))
	if err != nil {
		log.Fatal(err)
	}
	err = run(ctx, cl, slog.Default(), func(context.Context) error {
		slog.Info("writing the report")
		return nil
	})
	cl.Close()
	if err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

type job = func(context.Context) error

func runWithLocker(ctx context.Context, cl *client.Client, log *slog.Logger, report job, opts ...gocron.SchedulerOption) error {
	config := gocronlock.LockerConfig{Prefix: "cron/", MinHold: 5 * time.Second, Log: log}
	locker, err := gocronlock.NewLocker(cl, config)
	if err != nil {
		return err
	}
	opts = append(opts, gocron.WithLocation(time.UTC),
		gocron.WithDistributedLocker(locker), gocron.WithMonitorStatus(locker.Monitor()))
	scheduler, err := gocron.NewScheduler(opts...)
	if err != nil {
		return err
	}
	_, err = scheduler.NewJob(everyTenSeconds, gocron.NewTask(report), gocron.WithName("report"))
	if err == nil {
		scheduler.Start()
		<-ctx.Done()
	}
	return errors.Join(err, scheduler.Shutdown())
}

func runWithElector(ctx context.Context, cl *client.Client, log *slog.Logger, report job, opts ...gocron.SchedulerOption) error {
	config := gocronlock.ElectorConfig{Key: "cron/leader", ClockSkew: 2 * time.Second, Log: log}
	elector, err := gocronlock.NewElector(cl, config)
	if err != nil {
		return err
	}
	scheduler, err := gocron.NewScheduler(append(opts, gocron.WithLocation(time.UTC), gocron.WithDistributedElector(elector))...)
	if err != nil {
		return err
	}
	// Singleton mode keeps a slow run from overlapping the next one on the same scheduler.
	_, err = scheduler.NewJob(everyTenSeconds, elector.NewTask(report), gocron.WithSingletonMode(gocron.LimitModeReschedule))
	if err == nil {
		scheduler.Start()
		err = elector.Campaign(ctx)
	}
	return errors.Join(err, scheduler.Shutdown())
}
