package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// The part "distance" measures how long an acquire takes when the nodes are far apart. Its clients are on the leader's
// host, so that the figures show the cost of replication alone.

const (
	distantJobs = 1000
	// jobLease is the default of holdfast's clients. The clients of both systems renew after each third of a lease.
	jobLease = 3 * renewalPeriod
	// minArrivals is the fewest acquires that a row with random arrivals measures.
	minArrivals = 50
)

// jobRunner is a system whose Go client renews the locks of running jobs.
type jobRunner interface {
	// connectOne returns the system's usual client, configured with the address of server i alone.
	connectOne(ctx context.Context, d *deployment, i int) (*jobClient, error)
}

// jobClient is a client that can also hold locks for jobs.
type jobClient struct {
	*libraryConn
	// hold acquires key with jobLease, and renews it until the client is closed. lost is closed if the lock ends.
	hold func(ctx context.Context, key string) (lost <-chan struct{}, err error)
}

// distanceRow is a workload of the part "distance".
type distanceRow struct {
	perSecond int // acquires at random times; 0 = one caller that starts again at once
	jobs      int // that hold and renew other keys meanwhile
}

// arrivalRates are the values of perSecond.
var arrivalRates = []int{0, 10, 50, 500}

func (r distanceRow) String() string {
	name := "one caller"
	if r.perSecond > 0 {
		name = fmt.Sprintf("%d a second", r.perSecond)
	}
	if r.jobs > 0 {
		name += ", beside " + grouped(float64(r.jobs)) + " jobs"
	}
	return name
}

// part names the row in cells and progress lines.
func (r distanceRow) part() string { return partDistance + " " + r.String() }

func (c *comparison) distanceTurn(ctx context.Context, e entry, n *network) {
	if n == nil || !c.includes(e, partDistance) {
		return
	}
	c.turn(ctx, e, n, func(d *deployment) {
		for _, jobs := range []int{0, distantJobs} {
			if err := c.measureDistance(ctx, d, jobs); err != nil {
				c.report(ctx, e, cell{e.id, partDistance, row{}}, nil, err)
				return
			}
		}
	})
}

// measureDistance reports the rows that have this many jobs.
func (c *comparison) measureDistance(ctx context.Context, d *deployment, jobs int) error {
	leader, err := d.leader(ctx)
	if err != nil {
		return err
	}
	d = d.withClientOn(leader)
	running, err := d.startJobs(ctx, leader, jobs)
	if err != nil {
		return err
	}
	defer running.close()

	for _, perSecond := range arrivalRates {
		f, err := d.measureAcquires(ctx, leader, perSecond, c.warmup, c.duration)
		at := cell{d.id, distanceRow{perSecond, jobs}.part(), row{}}
		c.report(ctx, d.entry, at, f, errors.Join(err, running.err()))
	}
	return nil
}

// withClientOn returns the same deployment with its clients on the host of server i.
func (d *deployment) withClientOn(i int) *deployment {
	moved := *d
	moved.network = &network{d.servers, d.servers[i]}
	return &moved
}

// runningJobs hold their locks on one client.
type runningJobs struct {
	*jobClient
	lost []<-chan struct{}
}

// startJobs starts n jobs over one renewalPeriod, so that their renewals are evenly spread from then on.
func (d *deployment) startJobs(ctx context.Context, leader, n int) (*runningJobs, error) {
	ctx, cancel := context.WithTimeout(ctx, renewalPeriod+requestTimeout)
	defer cancel()
	cl, err := d.system.(jobRunner).connectOne(ctx, d, leader)
	if err != nil {
		return nil, err
	}

	jobs := &runningJobs{cl, make([]<-chan struct{}, n)}
	keys := newCallers(row{conns: n, depth: 1})
	starts := make([]time.Duration, n)
	for i := range starts {
		starts[i] = renewalPeriod * time.Duration(i) / time.Duration(n)
	}
	err = runAt(ctx, starts, func(i int) (err error) {
		jobs.lost[i], err = cl.hold(ctx, string(keys[i].key))
		return err
	})
	if err != nil {
		cl.close()
		return nil, fmt.Errorf("start the jobs: %w", err)
	}
	return jobs, nil
}

// err reports a job that has lost its lock, and so no longer renews it.
func (j *runningJobs) err() error {
	for _, lost := range j.lost {
		select {
		case <-lost:
			return errors.New("a job lost its lock")
		default:
		}
	}
	return nil
}

// measureAcquires runs one row on a new client. Each acquire is released at once.
func (d *deployment) measureAcquires(ctx context.Context, leader, perSecond int, warmup, duration time.Duration) (figures, error) {
	runner := d.system.(jobRunner)
	if perSecond == 0 {
		connect := func(ctx context.Context, d *deployment, i int) (connection, error) {
			return runner.connectOne(ctx, d, i)
		}
		return d.measureWith(ctx, connect, single, warmup, duration)
	}

	starts := randomArrivals(perSecond, warmup, duration)
	ctx, cancel := context.WithTimeout(ctx, starts[len(starts)-1]+requestTimeout)
	defer cancel()
	cl, err := runner.connectOne(ctx, d, leader)
	if err != nil {
		return nil, err
	}
	defer cl.close()

	keys := newCallers(row{conns: len(starts), depth: 1})
	latencies := make([]time.Duration, len(starts))
	err = runAt(ctx, starts, func(i int) error {
		start := time.Now()
		unlock, err := cl.locker().Lock(ctx, string(keys[i].key))
		if err != nil {
			return err
		}
		latencies[i] = time.Since(start)
		return unlock(ctx)
	})
	if err != nil {
		return nil, err
	}
	if err := d.checkLeader(ctx, leader); err != nil {
		return nil, err
	}

	firstMeasured, _ := slices.BinarySearch(starts, warmup)
	return latencyFigures(latencies[firstMeasured:]), nil
}

// randomArrivals returns the times of a Poisson process. After the warm-up, they go on for the duration, and until there
// are minArrivals.
func randomArrivals(perSecond int, warmup, duration time.Duration) (times []time.Duration) {
	var at time.Duration
	for measured := 0; measured < minArrivals || at < warmup+duration; {
		at += time.Duration(rand.ExpFloat64() * float64(time.Second) / float64(perSecond))
		times = append(times, at)
		if at >= warmup {
			measured++
		}
	}
	return times
}

// runAt calls f(i) at times[i] from now, whether or not the earlier calls have returned. It waits for all of them.
func runAt(ctx context.Context, times []time.Duration, f func(i int) error) error {
	var m meter
	var wg sync.WaitGroup
	start := time.Now()
	for i, at := range times {
		if pause(ctx, at-time.Since(start)) != nil {
			break
		}
		wg.Go(func() {
			if err := f(i); err != nil {
				m.fail(err)
			}
		})
	}
	wg.Wait()
	return errors.Join(m.err(), ctx.Err())
}

func (c *comparison) distanceTable() [][]string {
	systems := c.measured(distanceRow{}.part())
	if len(systems) == 0 {
		return nil
	}
	head := []string{"acquires"}
	for _, e := range systems {
		head = append(head, e.name+", p50", e.name+", p99")
	}

	table := [][]string{head}
	for _, jobs := range []int{0, distantJobs} {
		for _, perSecond := range arrivalRates {
			r := distanceRow{perSecond, jobs}
			line := []string{r.String()}
			for _, e := range systems {
				at := cell{e.id, r.part(), row{}}
				line = append(line, c.median(at, acquireP50).with(""), c.median(at, acquireP99).with(""))
			}
			table = append(table, line)
		}
	}
	return table
}
