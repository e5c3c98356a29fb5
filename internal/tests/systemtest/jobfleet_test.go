package systemtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const (
	balancerAddr   = "lb:1"
	aliasPrefix    = "alias."
	clientsPerHost = 100
	// longestOutage bounds the waits for a fleet to reconnect. It exceeds the pause of lease expiry.
	longestOutage = 5 * time.Minute
)

// advisedSessions is the --max-sessions that "Sizing" in docs/performance.md advises for a number of TLS clients.
func advisedSessions(clients int) int {
	const defaultSessions, clientsAtDefault = 20_000, 2000
	if clients <= clientsAtDefault {
		return defaultSessions
	}
	return defaultSessions + 2*clients
}

// fleetCluster configures nodes with modelled handshakes, and room for a fleet.
func fleetCluster(size, maxSessions int, model HandshakeModel) Config {
	return Config{Handshakes: &model, Tune: func(c *node.Config) {
		c.FrontEnd.MaxSessions = maxSessions
		c.FrontEnd.MaxWaiters = max(c.FrontEnd.MaxWaiters, 2*size)
	}}
}

// A jobFleet is a number of clients that each run one job in Do.
type jobFleet struct {
	c        *Cluster
	balanced bool // the only endpoint is a load balancer that picks a running node at random
	clients  []*client.Client
	jobs     []fleetJob
}

// A fleetJob runs until end is called, even if it is told to stop.
type fleetJob struct {
	*client.Lock
	signal context.Context // Do cancels it shortly before the lock is lost
	end    func()          // returns when Do has
}

// startFleetJob returns when the job runs.
func startFleetJob(cl *client.Client, key string, lease time.Duration) (fleetJob, error) {
	started, ending, done := make(chan context.Context), make(chan struct{}), make(chan error)
	go func() {
		done <- cl.Do(context.Background(), key, func(signal context.Context) error {
			started <- signal
			<-ending
			return nil
		}, client.WithLease(lease))
	}()

	select {
	case err := <-done:
		return fleetJob{}, err
	case signal := <-started:
		end := func() {
			close(ending)
			<-done // an error means that the job has lost its lock
		}
		return fleetJob{clienthook.HeldLock(cl, client.Token(signal)).(*client.Lock), signal, end}, nil
	}
}

// startJobFleet spreads the starts over one interval between renewals, so that those come evenly.
func startJobFleet(t *testing.T, c *Cluster, size int, lease time.Duration, balanced bool) *jobFleet {
	f := &jobFleet{c: c, balanced: balanced, clients: make([]*client.Client, size), jobs: make([]fleetJob, size)}
	t.Cleanup(f.close)

	interval := lease / 3
	var starting sync.WaitGroup
	for i := range size {
		starting.Go(func() {
			var err error
			f.clients[i], err = f.open(t.Context(), i)
			if err == nil {
				f.jobs[i], err = startFleetJob(f.clients[i], fmt.Sprint("job/", i), lease)
			}
			if err != nil {
				t.Error(err)
			}
		})
		time.Sleep(interval / time.Duration(size))
	}
	starting.Wait()
	if t.Failed() {
		t.FailNow()
	}

	time.Sleep(client.DefaultLease / 3) // every client learns the size of the fleet
	return f
}

// startWaiters makes each client wait for the key of the next job. Such a client reconnects at once after a failure, and
// not only when its renewal is due.
func (f *jobFleet) startWaiters(t *testing.T) {
	for i, cl := range f.clients {
		next := f.jobs[(i+1)%len(f.jobs)]
		go cl.Acquire(t.Context(), next.Key(), client.WithWait(time.Hour), client.WithRetry())
	}
	Eventually(t, func() error {
		if n := f.c.Leader().Parts().FrontEnd.Stats().Waiters; n != len(f.clients) {
			return fmt.Errorf("%d clients wait", n)
		}
		return nil
	})
}

// open connects the client with the given number.
func (f *jobFleet) open(ctx context.Context, number int) (*client.Client, error) {
	host := number / clientsPerHost
	dial := f.c.ModelledDialer(fmt.Sprintf("10.1.%d.%d", host/256, host%256))
	endpoints := f.c.Endpoints()
	switch {
	case f.balanced:
		endpoints = []string{balancerAddr}
		dial = f.throughBalancer(dial)
	case *fleetAliases:
		for i := range endpoints {
			endpoints[i] = aliasPrefix + endpoints[i]
		}
		dial = resolvingAliases(dial)
	}
	return client.Open(ctx, endpoints, f.c.Options(client.WithDialer(dial), client.WithLabel(fmt.Sprint("job", number)))...)
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// resolvingAliases gives each node a second name, which it does not advertise.
func resolvingAliases(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return dial(ctx, network, strings.TrimPrefix(addr, aliasPrefix))
	}
}

// throughBalancer tries the nodes in turn, from a random one. Clients follow redirects directly.
func (f *jobFleet) throughBalancer(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		if addr != balancerAddr {
			return dial(ctx, network, addr)
		}
		for _, i := range rand.Perm(len(f.c.Nodes)) {
			if conn, err = dial(ctx, network, f.c.Nodes[i].Client); err == nil {
				break
			}
		}
		return conn, err
	}
}

func (f *jobFleet) close() {
	var closing sync.WaitGroup
	for i, cl := range f.clients {
		if cl == nil {
			continue
		}
		closing.Go(func() {
			if job := f.jobs[i]; job.Lock != nil {
				job.end()
			}
			cl.Close()
		})
		time.Sleep(time.Second / time.Duration(len(f.clients)))
	}
	closing.Wait()
}

// deadlines returns the end of each job's lease in the leader's table, or 0 if its grant has expired.
func (f *jobFleet) deadlines() []time.Duration {
	table := f.c.WaitLeader().Parts().Cluster.Table()
	deadlines := make([]time.Duration, len(f.jobs))
	for i, job := range f.jobs {
		grant, _ := table.LookupToken(job.Key(), job.Token())
		deadlines[i] = grant.Deadline
	}
	return deadlines
}

// awaitRenewals waits until every job's lease has been renewed, or has expired, since the given deadlines were read. It
// logs the progress, because a fleet that does not come back can take hours to simulate.
func (f *jobFleet) awaitRenewals(t *testing.T, before []time.Duration) {
	const logInterval = 10 * time.Second
	began := time.Now()
	nextLog := logInterval
	next := 0
	Within(t, longestOutage, func() error {
		if time.Since(began) >= nextLog {
			t.Logf("waiting since %s: %d jobs have renewed in %v", began.Format(time.TimeOnly), f.countRenewed(before), nextLog)
			nextLog += logInterval
		}

		table := f.c.WaitLeader().Parts().Cluster.Table()
		for ; next < len(f.jobs); next++ {
			job := f.jobs[next]
			if grant, held := table.LookupToken(job.Key(), job.Token()); held && grant.Deadline <= before[next] {
				return fmt.Errorf("%s has not been renewed", job.Key())
			}
		}
		return nil
	})
}

func (f *jobFleet) countRenewed(before []time.Duration) (renewed int) {
	for i, deadline := range f.deadlines() {
		if deadline > before[i] {
			renewed++
		}
	}
	return renewed
}

// losses counts the jobs that were told to stop, the locks that were then reported as lost, and the grants that have
// expired under a job.
func (f *jobFleet) losses() (stopped, lost, expired int) {
	for i, deadline := range f.deadlines() {
		if f.jobs[i].signal.Err() != nil {
			stopped++
		}
		if f.jobs[i].Err() != nil {
			lost++
		}
		if deadline == 0 {
			expired++
		}
	}
	return stopped, lost, expired
}
