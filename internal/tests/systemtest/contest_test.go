package systemtest

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
)

// The figures of "One job at a time" in docs/guarantees.md.
const (
	// promisedLease is the shortest lease with which jobs never overlap.
	promisedLease = 5 * time.Second
	// successionSlack is how much longer than a lease a key may stay unused once the cluster is ready again.
	successionSlack = 5 * time.Second
)

// jobHost is the machine of a contest's clients. No fault may touch its links.
const jobHost = "jobs"

// A contest is two Go clients that take turns at running a job under one key, so that one of them always waits. The
// jobs ignore their contexts. The test fails if two of them overlap, unless the lease is shorter than promisedLease.
type contest struct {
	t     *testing.T
	key   string
	lease time.Duration
	// stop ends the running job and both clients' loops, and waits for them.
	stop func()

	mu       sync.Mutex
	rng      *rand.Rand
	running  int
	endJobs  context.CancelFunc // those that have started
	shift    context.Context    // ended by endJobs
	started  int
	stopped  int // jobs that were told to stop
	overlaps int
}

// startContest returns when the first job runs. The contest takes over rng.
func startContest(t *testing.T, c *Cluster, rng *rand.Rand, key string, lease time.Duration) *contest {
	ctx, cancel := context.WithCancel(t.Context())
	k := &contest{t: t, key: key, lease: lease, rng: rng}
	k.shift, k.endJobs = context.WithCancel(t.Context())
	forms := scopedFormsOn(key)
	run := forms[pick(rng, slices.Sorted(maps.Keys(forms))...)]
	wait := logUniform(rng, 2*time.Second, 10*time.Minute)

	var rivals sync.WaitGroup
	for i := range 2 {
		endpoints := c.Endpoints()
		if i == 1 { // it has to learn the other nodes
			endpoints = []string{pick(rng, endpoints...)}
		}
		cl := c.ClientOf(endpoints, client.WithDialer(c.Net.Host(jobHost).Dial), client.WithLabel(fmt.Sprint(key, "/", i)),
			client.WithLogger(nil))
		job := func(signal context.Context) error {
			k.work(ctx, signal)
			return nil
		}
		rivals.Go(func() {
			for sleep.For(ctx, Prompt) {
				// A timeout, an outage or a loss only means another turn.
				_ = run(ctx, cl, job, client.WithLease(lease), client.WithWait(wait), client.WithRetry())
			}
		})
	}
	k.stop = func() {
		cancel()
		rivals.Wait()
	}
	t.Cleanup(k.stop)
	Eventually(t, func() error { return k.startedAfter(0) })
	return k
}

// work is one job. It runs for a random time, whatever signal says.
func (k *contest) work(test, signal context.Context) {
	k.mu.Lock()
	k.started++
	k.running++
	if k.running > 1 {
		k.overlaps++
		if k.lease >= promisedLease {
			k.t.Errorf("%s %s: a second job has started beside a running one", time.Now().Format("04:05.000"), k)
		}
	}
	length := logUniform(k.rng, time.Second, 10*time.Minute)
	shift := k.shift
	k.mu.Unlock()

	select {
	case <-time.After(length):
	case <-shift.Done():
	case <-test.Done():
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.running--
	if signal.Err() != nil && test.Err() == nil {
		k.stopped++
	}
}

// expectSuccessor ends the running job, if there is one, and requires another to start within limit. It returns how
// long that took, and may be called from any goroutine.
func (k *contest) expectSuccessor(limit time.Duration) time.Duration {
	k.mu.Lock()
	before := k.started
	k.endJobs()
	k.shift, k.endJobs = context.WithCancel(k.t.Context())
	k.mu.Unlock()

	began := time.Now()
	if err := waitfor.Virtual(limit, func() error { return k.startedAfter(before) }); err != nil {
		k.t.Error(err)
	}
	return time.Since(began)
}

func (k *contest) startedAfter(jobs int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.started == jobs {
		return fmt.Errorf("%s: the waiting rival has not started", k)
	}
	return nil
}

func (k *contest) String() string { return fmt.Sprintf("%s (lease %v)", k.key, k.lease) }

// deadHolders is a series of holders of one key. Each dies as soon as it is granted, while the next one waits.
type deadHolders struct {
	t      *testing.T
	lease  time.Duration
	grants atomic.Int64
}

func startDeadHolders(t *testing.T, c *Cluster, lease time.Duration) *deadHolders {
	d := &deadHolders{t: t, lease: lease}
	cl := c.Client(client.WithDialer(c.Net.Host(jobHost).Dial))
	go func() {
		for sleep.For(t.Context(), Prompt) {
			_, err := cl.Acquire(t.Context(), fmt.Sprint("dead/", lease),
				client.WithLease(lease), client.WithoutRenewal(), client.WithRetry())
			if err == nil {
				d.grants.Add(1)
			}
		}
	}()
	d.expectSuccessor()
	return d
}

// expectSuccessor requires another grant within the promised time. It may be called from any goroutine.
func (d *deadHolders) expectSuccessor() {
	before := d.grants.Load()
	err := waitfor.Virtual(d.lease+successionSlack, func() error {
		if d.grants.Load() == before {
			return fmt.Errorf("a dead holder with a lease of %v keeps its key", d.lease)
		}
		return nil
	})
	if err != nil {
		d.t.Error(err)
	}
}

// logUniform makes every order of magnitude equally likely, so that draws fall on both sides of short and long timeouts.
func logUniform(rng *rand.Rand, least, most time.Duration) time.Duration {
	factor := math.Pow(float64(most)/float64(least), rng.Float64())
	return time.Duration(float64(least) * factor).Round(time.Millisecond)
}
