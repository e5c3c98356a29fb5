package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	check "github.com/holdfast-lock/holdfast/cluster/verify"
)

const (
	callers = 8 // that take and give back a lock of their own all the time
	// firstCaller is above the ids that package workload gives its clients.
	firstCaller = 1000
	callerWait  = 5 * time.Second
	callerLease = 5 * time.Second
	callerPause = 5 * time.Millisecond
)

// call is a user of the official client: what a service in front of this cluster
// would notice. What it does is recorded like all else.
func call(ctx context.Context, cl *client.Client, rec *check.Recorder, prefix string, id int) {
	key := 0
	for ctx.Err() == nil {
		// The client takes up to 5 s for the transport, as a server has to answer, and a
		// moment to say so.
		op := check.Op{
			Client: firstCaller + id, Kind: check.Acquire, Key: fmt.Sprintf("%scaller%d/%d", prefix, id, key),
			Wait: callerWait + time.Second, Lease: callerLease, Call: rec.Now(),
		}
		lock, err := cl.Acquire(ctx, op.Key, client.WithWait(callerWait), client.WithLease(callerLease))
		op.Return, op.Result = rec.Now(), result(err)
		if err != nil {
			if ctx.Err() == nil {
				rec.Add(op)
				key++ // the old one may stay taken
			}
			continue
		}
		op.Token = lock.Token()
		rec.Add(op)
		op = check.Op{Client: op.Client, Kind: check.Release, Key: op.Key, Token: op.Token, Call: rec.Now(), Result: check.Released}
		// Not cut off at the end: it would leave the key taken.
		if err := lock.Release(context.WithoutCancel(ctx)); err != nil {
			op.Result = check.Unknown
			key++
		}
		op.Return = rec.Now()
		rec.Add(op)
		select {
		case <-time.After(callerPause):
		case <-ctx.Done():
		}
	}
}

func result(err error) check.Result {
	switch {
	case err == nil:
		return check.Acquired
	case errors.Is(err, client.ErrIndeterminate):
		return check.Unknown
	case errors.Is(err, client.ErrTimeout):
		return check.Timeout
	case errors.Is(err, client.ErrBusy):
		return check.Busy
	}
	return check.NotExecuted
}
