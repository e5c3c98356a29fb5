package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// row is a closed-loop workload. Every caller acquires its key, releases it, and starts again.
type row struct {
	conns int
	depth int // callers, and so locks in flight, on each connection
	keys  int // number of shared keys; 0 = one key per caller
}

// id is the row's name for -rows.
func (r row) id() string {
	if r.keys > 0 {
		return fmt.Sprintf("%dx%d/%d", r.conns, r.depth, r.keys)
	}
	return fmt.Sprintf("%dx%d", r.conns, r.depth)
}

func (r row) String() string {
	name := grouped(float64(r.conns)) + " x " + grouped(float64(r.depth))
	switch r.keys {
	case 0:
		return name
	case 1:
		return name + ", one key"
	}
	return fmt.Sprintf("%s, %d keys", name, r.keys)
}

// connection is one TCP connection to a server, or one client of a library.
type connection interface {
	// drive runs the callers until the meter stops and each has released its lock.
	drive(ctx context.Context, m *meter, callers []caller)
	// close makes drive return.
	close()
}

// caller holds or waits for one lock at a time.
type caller struct {
	id        uint32 // from 1, consecutive on a connection
	key       []byte
	holders   *atomic.Int32   // of the key, shared by its callers
	pairs     atomic.Int64    // completed lock+unlock pairs
	latencies []time.Duration // of the acquires that were granted during the measurement

	// The state of the raw load generator:
	attempt uint32
	sent    time.Time // when the acquire was sent
	held    bool
	token   uint64
}

// owner returns a number that is unique to the caller's current acquire.
func (c *caller) owner() uint64 { return uint64(c.id)<<32 | uint64(c.attempt) }

func newCallers(r row) []caller {
	prefix := "bench-" + rand.Text()[:6]
	callers := make([]caller, r.conns*r.depth)
	holders := make([]atomic.Int32, len(callers))
	for i := range callers {
		key := i
		if r.keys > 0 {
			key %= r.keys
		}
		callers[i].id, callers[i].key = uint32(i+1), fmt.Appendf(nil, "%s-%d", prefix, key)
		callers[i].holders = &holders[key]
	}
	return callers
}

// meter tells the callers which phase a run is in, and collects their errors.
type meter struct {
	measuring, stopped atomic.Bool

	mu       sync.Mutex
	failures int
	reported error // the failure that err wraps
}

func (m *meter) granted(c *caller, latency time.Duration) {
	if m.measuring.Load() {
		c.latencies = append(c.latencies, latency)
	}
}

// fail counts a failure. The first one is reported, unless there is an overlap, which invalidates the figures.
func (m *meter) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failures++
	if m.reported == nil || errors.Is(err, errOverlap) {
		m.reported = err
	}
}

func (m *meter) err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.reported == nil {
		return nil
	}
	return fmt.Errorf("%d errors, such as: %w", m.failures, m.reported)
}

// inParallel calls f for 0 to n-1. At most 32 calls run at a time, which fits any listen backlog.
func inParallel(n int, f func(i int) error) error {
	g, failed := errgroup.WithContext(context.Background())
	g.SetLimit(32)
	for i := 0; i < n && failed.Err() == nil; i++ {
		g.Go(func() error { return f(i) })
	}
	return g.Wait()
}

// requestTimeout bounds connecting, and the wait for the last replies of a run.
const requestTimeout = 30 * time.Second

// connector opens one connection, like system.connect.
type connector func(ctx context.Context, d *deployment, server int) (connection, error)

// connectMany opens n connections to one server. closeAll may be called more than once.
func (d *deployment) connectMany(ctx context.Context, connect connector, server, n int) (conns []connection, closeAll func(), err error) {
	conns = make([]connection, n)
	closeAll = sync.OnceFunc(func() {
		_ = inParallel(n, func(i int) error {
			if conns[i] != nil {
				conns[i].close()
			}
			return nil
		})
	})
	err = inParallel(n, func(i int) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		conn, err := connect(ctx, d, server)
		if err != nil {
			return fmt.Errorf("open connection %d of %d: %w", i+1, n, err)
		}
		conns[i] = conn
		return nil
	})
	if err != nil {
		closeAll()
	}
	return conns, closeAll, err
}

// reading is the progress of a run at one time, or the difference between two such readings.
type reading struct {
	elapsed time.Duration
	pairs   int64
	cpu     time.Duration // of the leader
}

const maxExtension = 20 * time.Second

// observe returns the progress of the callers over the next span. It extends the span, by up to
// maxExtension, until they have completed cycles pairs each on average: with thousands of callers, one
// cycle of a slow system takes about as long as the span.
func (d *deployment) observe(ctx context.Context, leader int, callers []caller, span time.Duration, cycles int) (reading, error) {
	start := time.Now()
	read := func() (r reading, err error) {
		for i := range callers {
			r.pairs += callers[i].pairs.Load()
		}
		r.elapsed = time.Since(start)
		r.cpu, err = d.cpu(leader)
		return r, err
	}
	before, err := read()
	for wait := span; err == nil; wait = 50 * time.Millisecond {
		if err := pause(ctx, wait); err != nil {
			return reading{}, err
		}
		var now reading
		if now, err = read(); err == nil && (now.pairs-before.pairs >= int64(cycles*len(callers)) || now.elapsed >= span+maxExtension) {
			return reading{now.elapsed - before.elapsed, now.pairs - before.pairs, now.cpu - before.cpu}, nil
		}
	}
	return reading{}, err
}

// measure runs one row with all connections to the leader.
func (d *deployment) measure(ctx context.Context, r row, warmup, duration time.Duration) (figures, error) {
	return d.measureWith(ctx, d.connect, r, warmup, duration)
}

// measureWith runs one row. If requests failed, it returns both the figures, which count
// only the pairs that succeeded, and an error.
func (d *deployment) measureWith(ctx context.Context, connect connector, r row, warmup, duration time.Duration) (figures, error) {
	leader, err := d.leader(ctx)
	if err != nil {
		return nil, err
	}
	conns, closeAll, err := d.connectMany(ctx, connect, leader, r.conns)
	if err != nil {
		return nil, err
	}
	defer closeAll()
	load, abort := context.WithCancel(ctx)
	defer abort()
	context.AfterFunc(load, closeAll)
	var m meter
	var wg sync.WaitGroup
	callers := newCallers(r)
	for i, conn := range conns {
		wg.Go(func() { conn.drive(load, &m, callers[i*r.depth:][:r.depth]) })
	}
	var got reading
	if _, err = d.observe(ctx, leader, callers, warmup, 1); err == nil {
		m.measuring.Store(true)
		got, err = d.observe(ctx, leader, callers, duration, 3)
		m.measuring.Store(false)
	}
	m.stopped.Store(true)
	defer time.AfterFunc(requestTimeout, abort).Stop()
	wg.Wait()

	var latencies []time.Duration
	for i := range callers {
		latencies = append(latencies, callers[i].latencies...)
	}
	if err != nil || got.pairs == 0 || len(latencies) == 0 {
		return nil, errors.Join(errors.New("no lock+unlock was measured"), err, m.err())
	}
	if err := d.checkLeader(ctx, leader); err != nil {
		return nil, err
	}
	f := latencyFigures(latencies)
	f[pairsPerSecond] = float64(got.pairs) / got.elapsed.Seconds()
	f[leaderCPU] = 1000 * millis(got.cpu) / float64(got.pairs)
	return f, m.err()
}

// checkLeader returns an error unless the server that led at the start of a measurement still leads.
func (d *deployment) checkLeader(ctx context.Context, leader int) error {
	if now, err := d.leader(ctx); err != nil || now != leader {
		return errors.Join(errors.New("the leader changed during the measurement"), err)
	}
	return nil
}

// latencyFigures sorts the latencies of acquires, and returns their percentiles.
func latencyFigures(latencies []time.Duration) figures {
	slices.Sort(latencies)
	return figures{
		acquireP50: millis(latencies[len(latencies)/2]),
		acquireP99: millis(latencies[len(latencies)*99/100]),
	}
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }
