package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

const (
	// firstCaller is above the client IDs that verify.RunWorkload uses.
	firstCaller = 1000
	callerWait  = 5 * time.Second
	callerLease = 5 * time.Second
)

// runCaller acquires and releases a lock in a loop through the Go client, to measure what an
// application would observe. Its operations go into the same history as the workload's.
func runCaller(ctx context.Context, cl *client.Client, rec *verify.Recorder, prefix string, id int, pause time.Duration) {
	key := 0
	for ctx.Err() == nil {
		// The checker allows 5 s for transport beyond an acquire's wait, as the client does. The
		// extra second covers the time that the client takes to report a timeout.
		op := verify.Op{
			Client: firstCaller + id, Kind: verify.Acquire, Key: fmt.Sprintf("%scaller%d/%d", prefix, id, key),
			Wait: callerWait + time.Second, Lease: callerLease, Call: rec.Now(),
		}
		lock, err := cl.Acquire(ctx, op.Key, client.WithWait(callerWait), client.WithLease(callerLease))
		op.Return = rec.Now()
		op.Result = result(err)
		if err != nil {
			if ctx.Err() == nil {
				rec.Add(op)
				key++ // the old key may still be held
			}
			continue
		}

		op.Token = lock.Token()
		rec.Add(op)

		op = verify.Op{
			Client: op.Client, Kind: verify.Release, Key: op.Key, Token: op.Token,
			Call: rec.Now(), Result: verify.Released,
		}
		// The release is not cancelled at the end of the run, which would leave the key held.
		if err := lock.Release(context.WithoutCancel(ctx)); err != nil {
			op.Result = verify.Unknown
			key++
		}
		op.Return = rec.Now()
		rec.Add(op)

		sleep.For(ctx, pause)
	}
}

// result returns what the history records for an acquire that returned err.
func result(err error) verify.Result {
	switch {
	case err == nil:
		return verify.Acquired
	case errors.Is(err, client.ErrIndeterminate):
		return verify.Unknown
	case errors.Is(err, client.ErrTimeout):
		return verify.Timeout
	case errors.Is(err, client.ErrBusy):
		return verify.Busy
	}
	return verify.NotExecuted
}
