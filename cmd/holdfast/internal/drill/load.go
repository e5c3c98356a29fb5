package drill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/renewals"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// keyPrefix starts every key that a drill uses.
const keyPrefix = renewals.DrillPrefix

// uniquePrefix returns a prefix that no other client or earlier drill has used.
func uniquePrefix() string { return fmt.Sprintf("%s%08x/", keyPrefix, rand.Uint32()) }

// load is the traffic that a drill sends.
type load struct {
	contenders, keys, loners, sharers int // see verify.Workload
	callers                           int // clients that acquire and release their own lock in a loop
	callerPause                       time.Duration
	pollInterval                      time.Duration // each poll opens a connection to every node
}

var (
	fullLoad = load{
		contenders: 10, keys: 3, loners: 3, sharers: 10,
		callers: 8, callerPause: 5 * time.Millisecond, pollInterval: 20 * time.Millisecond,
	}
	// lightLoad has no sharers, whose grants would change the data format.
	lightLoad = load{
		contenders: 3, keys: 1,
		callers: 2, callerPause: 20 * time.Millisecond, pollInterval: 100 * time.Millisecond,
	}
)

func (c *Config) load() load {
	if c.Production {
		return lightLoad
	}
	l := fullLoad
	if c.ExclusiveOnly {
		l.sharers = 0
	}
	return l
}

// sentinelLease is slightly below the longest lease of protocol version 1.
const sentinelLease = 4 * time.Minute

// start starts all clients. They run until stop is called, also through the cleanup after an interrupt.
func (l load) start(ctx context.Context, o *observer, rec *verify.Recorder) (stop func(), err error) {
	cfg := verify.Workload{
		Clients: l.contenders, Loners: l.loners, Sharers: l.sharers,
		Prefix: uniquePrefix(), Semaphores: []string{"semaphore"}, ReadWrite: []string{"readwrite"},
		Names: map[string]string{}, Seed: rand.Uint64(), Recorder: rec, Resource: &verify.Resource{},
		Dial: o.machine.connect, Secret: o.secret,
	}
	for _, n := range o.nodes {
		cfg.Endpoints = append(cfg.Endpoints, n.Addr)
		cfg.Names[n.Addr] = n.Name
	}
	for i := range l.keys {
		cfg.Keys = append(cfg.Keys, fmt.Sprint("key", i))
	}

	cl, err := o.open(ctx, "holdfast drill")
	if err != nil {
		return nil, err
	}

	// Hold one lock through every outage. Otherwise nodes that restarted without their locks could pass
	// as healthy.
	sentinel, err := cl.Acquire(ctx, cfg.Prefix+"kept", client.WithLease(sentinelLease), client.WithRetry())
	if err != nil {
		cl.Close()
		return nil, err
	}

	checkSentinelAndClose := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()

		s, err := cl.Query(ctx, sentinel.Key())
		if err == nil && s.Token != sentinel.Token() {
			rec.AddStrange("a lock that was never released is gone: %s had token %d and now has %d",
				sentinel.Key(), sentinel.Token(), s.Token)
		}
		_ = sentinel.Release(ctx)
		cl.Close()
	}

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { verify.RunWorkload(ctx, cfg) })
	for id := range l.callers {
		wg.Go(func() { runCaller(ctx, cl, rec, cfg.Prefix, id, l.callerPause) })
	}
	return func() {
		cancel()
		wg.Wait()
		checkSentinelAndClose()
	}, nil
}
