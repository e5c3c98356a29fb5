package client

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

func init() {
	clienthook.WithClock = func(now func() time.Duration) any { return withClock(now) }
	clienthook.WithNetwork = func(dialer *tcp.Dialer) any {
		return Option(func(c *config) {
			c.dial = nil
			c.dialer = dialer
		})
	}
	clienthook.WithResults = func(results *jobs.Reporter) any { return withResults(results) }
	clienthook.Now = clock.Now
	clienthook.WithRun = func(run jobs.Run) any { return withRun(run) }
	clienthook.RecordSuccess = func(ctx context.Context, lock any, success jobs.Success) (bool, error) {
		return lock.(*Lock).recordSuccess(ctx, success)
	}
	clienthook.ReleaseLost = func(ctx context.Context, lock any, delay time.Duration) error {
		return lock.(*Lock).c.releaseByToken(ctx, lock.(*Lock).grantRef(), delay)
	}
	clienthook.ReportNotStarted = func(ctx context.Context, client any, key string) error {
		return client.(*Client).reportNotStarted(ctx, key)
	}
	clienthook.HoldersAfter = func(ctx context.Context, client any, key string, after uint64) (any, int, error) {
		return client.(*Client).holdersAfter(ctx, key, after)
	}
	clienthook.HeldLock = func(client any, token uint64) any {
		c := client.(*Client)
		c.lock()
		defer c.unlock()
		return c.locks[token]
	}
	clienthook.TakeWaitNotice = func(client any) string {
		c := client.(*Client)
		c.lock()
		defer c.unlock()
		notice := c.waitNotice
		c.waitNotice = ""
		return notice
	}
}
