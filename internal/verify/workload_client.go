package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// caller carries a client's requests to the cluster. The client decides what to ask, and the caller how
// it travels, so another interface to the cluster needs only another caller.
type caller interface {
	// connect prepares for a request, and reports whether one can be sent.
	connect(ctx context.Context) bool
	// extended reports whether the next request may have a limit, a delay, or times in milliseconds.
	extended() bool
	// roundTrip sends a request exactly once, after connect, and completes op with the server, the times
	// and the outcome. It cancels an acquire when cancel fires or ctx is done.
	roundTrip(ctx context.Context, op *Op, cancel <-chan time.Time)
	// disconnect closes the connection, if there is one.
	disconnect()
}

// backoff is the longest pause before a client's next attempt.
const backoff = 50 * time.Millisecond

// client sends one request at a time.
type client struct {
	cfg    *Workload
	id     int
	rng    *rand.Rand
	caller caller
}

// run repeats an iteration until ctx is done.
func (c *client) run(ctx context.Context, iteration func(*client, context.Context)) {
	defer c.caller.disconnect()
	for ctx.Err() == nil {
		if c.connect(ctx) {
			iteration(c, ctx)
		}
	}
}

func (c *client) connect(ctx context.Context) bool {
	ok := c.caller.connect(ctx)
	if !ok {
		c.pause(ctx, backoff)
	}
	return ok
}

// send sends a request once, records the outcome and returns the record.
func (c *client) send(ctx context.Context, op Op, cancel <-chan time.Time) Op {
	op.Client = c.id
	c.caller.roundTrip(ctx, &op, cancel)
	c.cfg.Recorder.Add(op)
	return op
}

// contend runs one iteration of a client that competes with others for exclusive locks.
func (c *client) contend(ctx context.Context) {
	c.acquire(ctx, c.exclusive(pick(c.rng, c.cfg.Keys)))
}

// The limits of the sharers' acquires. Strict ones are rare, because each of them drains the key.
var (
	semaphoreLimits = []uint32{1, 2, 2, 3, 3, 3, 3, 3, 3, 5, 5, Unlimited}
	readWriteLimits = []uint32{1, Unlimited, Unlimited, Unlimited, Unlimited}
)

// share runs one iteration of a client that holds keys together with others.
func (c *client) share(ctx context.Context) {
	key := pick(c.rng, slices.Concat(c.cfg.Semaphores, c.cfg.ReadWrite))
	limits := semaphoreLimits
	if slices.Contains(c.cfg.ReadWrite, key) {
		limits = readWriteLimits
	}

	op := c.exclusive(key)
	if c.caller.extended() {
		op.Limit = pick(c.rng, limits)
		if c.rng.IntN(2) == 0 {
			op.Lease = time.Second + c.milliseconds(time.Second)
		}
		if op.Wait > 0 && c.rng.IntN(4) == 0 {
			op.Wait = c.milliseconds(op.Wait)
		}
		if c.rng.IntN(8) == 0 {
			op.AlreadyWaited = c.milliseconds(time.Second)
		}
	}

	c.acquire(ctx, op)
}

// contendOrShare runs one iteration of either kind, among those that the workload has keys for.
func (c *client) contendOrShare(ctx context.Context) {
	if c.cfg.Sharers > 0 && (len(c.cfg.Keys) == 0 || c.rng.IntN(2) == 0) {
		c.share(ctx)
	} else {
		c.contend(ctx)
	}
}

// exclusive returns a random acquire that protocol version 1 can express.
func (c *client) exclusive(key string) Op {
	op := Op{Kind: Acquire, Key: c.cfg.Prefix + key, Lease: c.seconds(1, 3)}
	if c.rng.IntN(5) > 0 {
		op.Wait = c.seconds(1, 4)
	}
	return op
}

// acquire sends an acquire, sometimes cancels it, and holds the lock if it is granted.
func (c *client) acquire(ctx context.Context, op Op) {
	var cancel <-chan time.Time
	if c.rng.IntN(6) == 0 {
		cancel = time.After(c.milliseconds(500 * time.Millisecond))
	}

	op = c.send(ctx, op, cancel)
	if op.Result == Acquired {
		c.hold(ctx, op)
	}
	c.pause(ctx, backoff)
}

// hold acts as a lock holder: it accesses the resource, renews, and releases on time, late or never. It
// sometimes sends a request with a token that no longer works.
func (c *client) hold(ctx context.Context, g Op) {
	for range c.rng.IntN(3) {
		c.access(&g)
		c.pause(ctx, 60*time.Millisecond)

		switch n := c.rng.IntN(6); {
		case n < 2:
			// A grant's lease only ever grows, so that a renewal still in flight cannot shorten it.
			g.Lease = min(g.Lease+c.seconds(0, 1), 4*time.Second)
			c.request(ctx, Keep, &g)
		case n < 3 && g.limit() == 1: // under a higher limit, a lower token may be a live holder's
			other := g
			other.Token -= uint64(c.rng.IntN(3) + 1)
			c.request(ctx, pick(c.rng, []Kind{Keep, Release}), &other)
		}
	}
	c.access(&g)

	odds := 20
	if g.Limit != 0 { // one lapse among several holders stalls a writer, and all behind it
		odds = 80
	}
	switch n := c.rng.IntN(odds); {
	case n < 2: // the holder abandons the lock, but keeps its session
	case n < 3:
		c.caller.disconnect()
	case n < 4: // the holder outlives its lease without noticing
		sleep.For(ctx, g.Lease+c.milliseconds(time.Second))
		c.access(&g)
		c.request(ctx, Release, &g)
	case c.caller.extended() && c.rng.IntN(6) == 0: // the token must stop working, although the key stays taken
		g.Delay = c.milliseconds(300 * time.Millisecond)
		c.request(ctx, Release, &g)
		g.Delay = 0
		c.request(ctx, pick(c.rng, []Kind{Keep, Release}), &g)
	default:
		c.request(ctx, Release, &g)
	}
}

// abandon runs one iteration of a client with a key of its own, which it mostly lets expire. See Workload.Loners.
func (c *client) abandon(ctx context.Context) {
	key := fmt.Sprint(c.cfg.Prefix, "lone", c.id)
	op := c.send(ctx, Op{Kind: Acquire, Key: key, Wait: 20 * time.Second, Lease: c.seconds(1, 2)}, nil)
	switch {
	case op.Result != Acquired:
		c.pause(ctx, backoff)
	case c.rng.IntN(4) == 0:
		c.request(ctx, Release, &op)
	}
}

// request sends a release with g's delay, or a renewal with g's lease, until a leader answers, for at
// most that lease. Both are idempotent, so an unanswered one is sometimes retried.
func (c *client) request(ctx context.Context, kind Kind, g *Op) {
	end := time.Now().Add(g.Lease)
	for time.Now().Before(end) && ctx.Err() == nil {
		if !c.connect(ctx) {
			continue
		}

		if !c.caller.extended() {
			// Version 1 has only whole seconds and no delay. Round up, so that the lease does not shrink.
			g.Lease = (g.Lease + time.Second - 1).Truncate(time.Second)
			g.Delay = 0
		}

		op := Op{Kind: kind, Key: g.Key, Token: g.Token}
		if kind == Keep {
			op.Lease = g.Lease
		} else {
			op.Delay = g.Delay
		}

		result := c.send(ctx, op, nil).Result
		retry := result == NotExecuted || (result == Unknown && c.rng.IntN(2) != 0)
		if !retry {
			return
		}
		c.pause(ctx, backoff)
	}
}

// access uses the resource that the key protects: a reader reads it, and any other holder writes to its
// slot.
func (c *client) access(g *Op) {
	op := Op{Client: c.id, Kind: Write, Key: g.Key, Token: g.Token, Slot: g.Slot, Result: TurnedAway}
	isReader := g.Limit == Unlimited && slices.Contains(c.cfg.ReadWrite, g.Key[len(c.cfg.Prefix):])
	if isReader {
		op.Kind = Read
		op.Slot = 0
	}

	op.Call = c.cfg.Recorder.Now()
	if c.cfg.Resource.access(op.Kind, keySlot{op.Key, op.Slot}, op.Token) {
		op.Result = Accepted
	}
	op.Return = c.cfg.Recorder.Now()
	c.cfg.Recorder.Add(op)
}

// seconds returns a random number of whole seconds.
func (c *client) seconds(least, most int) time.Duration {
	return time.Duration(least+c.rng.IntN(most-least+1)) * time.Second
}

// milliseconds returns a random number of whole milliseconds, from 1 up to most.
func (c *client) milliseconds(most time.Duration) time.Duration {
	return time.Duration(1+c.rng.Int64N(most.Milliseconds())) * time.Millisecond
}

// pause sleeps for a random time up to d.
func (c *client) pause(ctx context.Context, d time.Duration) {
	sleep.For(ctx, time.Duration(c.rng.Int64N(int64(d))))
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }
