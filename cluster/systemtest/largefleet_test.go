package systemtest

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/node"
	"github.com/holdfast-lock/holdfast/internal/seam"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// The flags of TestLargeFleet. By default, a few clients overload the nodes as thousands would. "make fleet" runs it at
// its real sizes.
var (
	fleetSize     = flag.Int("fleet", 60, "clients in TestLargeFleet")
	fleetCores    = flag.Int("fleet.cores", 0, "cores of each node; 0 = as the manual advises")
	fleetShared   = flag.Bool("fleet.shared-core", false, "all nodes compute their handshakes on one core")
	handshakeCost = flag.Duration("fleet.handshake", 2*slowHandshake, "a node's CPU time per handshake")
	rejectionCost = flag.Duration("fleet.rejection", 900*time.Microsecond/8, "a node's CPU time per rejected connection")
	fleetDelay    = flag.Duration("fleet.ready-delay", 35*time.Second, "wait for each restarted node; the default is that of the chart")
	fleetDowntime = flag.Duration("fleet.downtime", 2*time.Second, "how long all nodes are down; the default is RestartSec of the systemd unit")
	fleetLease    = flag.Duration("fleet.lease", client.DefaultLease, "lease of each job")
	fleetWaits    = flag.Bool("fleet.waiters", false, "each client also waits for another job's key")
)

const (
	balancerAddr       = "lb:1"
	clientsPerHost     = 100
	clientsPerTwoCores = 5000 // see "Sizing" in docs/performance.md
	// longestOutage bounds the waits for a fleet to reconnect. It exceeds the pause of lease expiry.
	longestOutage = 5 * time.Minute
	// afterLastHandshake is how long lease expiry can stay paused once the last job has renewed.
	afterLastHandshake = 3 * time.Second
)

// fleetCluster configures nodes with modelled handshakes, and room for a fleet.
func fleetCluster(size int, model HandshakeModel) Config {
	return Config{Handshakes: &model, Tune: func(c *node.Config) {
		c.FrontEnd.MaxSessions = max(c.FrontEnd.MaxSessions, 2*size)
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
		return fleetJob{seam.HeldLock(cl, client.Token(signal)).(*client.Lock), signal, end}, nil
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
	if f.balanced {
		endpoints = []string{balancerAddr}
		dial = f.throughBalancer(dial)
	}
	return client.Open(ctx, endpoints, f.c.Options(client.WithDialer(dial), client.WithLabel(fmt.Sprint("job", number)))...)
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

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

// awaitRenewals waits until every job's lease has been renewed, or has expired, since the given deadlines were read.
func (f *jobFleet) awaitRenewals(t *testing.T, before []time.Duration) {
	next := 0
	Within(t, longestOutage, func() error {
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

// restartInTurn follows "Rolling restart" in docs/operations.md. The wait for each node is fixed, as with --ready-delay,
// so some clients may not be back when the next node stops.
func (f *jobFleet) restartInTurn(t *testing.T) {
	for _, n := range f.c.Nodes {
		n.Stop()
		n.Start()
		f.c.WaitReady()
		time.Sleep(*fleetDelay)
		t.Logf("%s has %d sessions after %v", n.ID, n.Parts().FrontEnd.Stats().Sessions, *fleetDelay)
	}
	f.awaitRenewals(t, f.deadlines()) // earlier renewals do not show that a job has survived the last restart
}

// usage is what a fleet and its nodes have consumed so far.
type usage struct {
	Traffic
	allocations uint64
	cpu         time.Duration // real
	peakMemory  int64
}

func measureUsage(t *testing.T, c *Cluster) usage {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var process syscall.Rusage
	check(t, syscall.Getrusage(syscall.RUSAGE_SELF, &process))
	cpu := time.Duration(process.Utime.Nano() + process.Stime.Nano())
	peakMemory := int64(process.Maxrss)
	if runtime.GOOS == "linux" {
		peakMemory <<= 10 // it reports KiB
	}
	return usage{c.Traffic(), memory.Mallocs, cpu, peakMemory}
}

// perClient describes the growth since an earlier usage.
func (u usage) perClient(since usage, clients int) string {
	each := func(n int64) float64 { return float64(n) / float64(clients) }
	return fmt.Sprintf("%.1f connections, %.1f handshakes, %.1f writes, %.0f allocations, %.2f ms of real CPU",
		each(u.Connections-since.Connections), each(u.Handshakes-since.Handshakes), each(u.Writes-since.Writes),
		each(int64(u.allocations-since.allocations)), each((u.cpu-since.cpu).Microseconds())/1000)
}

// No grant expires under a job, and a dead holder's does. If the clients have a session with the next leader, no job
// stops either, and grants resume within a second.
//
// The test is not parallel, because it reports the CPU time and the allocations of the whole process.
func TestLargeFleet(t *testing.T) {
	crash := func(_ *testing.T, f *jobFleet) { f.c.Leader().Kill() }
	for _, tc := range []struct {
		name     string
		event    func(*testing.T, *jobFleet)
		balanced bool
		seamless bool
	}{
		{name: "crash", event: crash, seamless: true},
		{name: "rolling", event: func(t *testing.T, f *jobFleet) { f.restartInTurn(t) }, seamless: true},
		{name: "restart", event: func(_ *testing.T, f *jobFleet) { restartAllNodesAfter(f.c, *fleetDowntime) }},
		{name: "balancer", event: crash, balanced: true},
	} {
		if testing.Short() && tc.name == "rolling" {
			continue // TestRollingRestartCostsOneHandshakePerNode also restarts each node under a fleet
		}
		t.Run(tc.name, func(t *testing.T) {
			advisedCores := 2 * ((*fleetSize + clientsPerTwoCores - 1) / clientsPerTwoCores)
			model := HandshakeModel{Cores: cmp.Or(*fleetCores, advisedCores), SharedCore: *fleetShared, Rejection: *rejectionCost}
			Run(t, fleetCluster(*fleetSize, model), func(t *testing.T, c *Cluster) {
				f := startJobFleet(t, c, *fleetSize, *fleetLease, tc.balanced)
				if *fleetWaits {
					f.startWaiters(t)
				}
				other, err := f.open(t.Context(), *fleetSize)
				check(t, err)
				defer other.Close()
				_, err = other.Acquire(t.Context(), "dead", client.WithoutRenewal())
				check(t, err)
				caller := loadtest.Loop{Period: 50 * time.Millisecond, Options: []client.AcquireOption{client.WithRetry()}}.Start(t, other)
				defer caller.Stop()
				for _, n := range c.Nodes {
					n.SetHandshakeTime(*handshakeCost)
				}

				deadlines, term, before, began := f.deadlines(), c.Term(), measureUsage(t, c), time.Now()
				tc.event(t, f)
				f.awaitRenewals(t, deadlines)
				renewed := time.Since(began)
				awaitFreeKey(t, client.DefaultLease+afterLastHandshake, c.WaitLeader(), "dead")
				freed := time.Since(began)
				f.awaitRenewals(t, f.deadlines()) // now that lease expiry has resumed

				after := measureUsage(t, c)
				stopped, lost, expired := f.losses()
				gap := caller.LongestGap(began)
				t.Logf("%d clients, %d cores: %d jobs stopped, %d locks lost, %d grants expired, %d elections, no grant for %v",
					*fleetSize, model.Cores, stopped, lost, expired, c.Term()-term, gap.Round(time.Millisecond))
				t.Logf("all jobs had renewed by %.1f s, and the dead holder's key was free by %.1f s", renewed.Seconds(), freed.Seconds())
				t.Logf("per client, in %v: %s", time.Since(began).Round(time.Second), after.perClient(before, *fleetSize))
				t.Logf("the process has used %.1f GiB and %v of CPU", float64(after.peakMemory)/(1<<30), after.cpu.Round(time.Second))
				if stopped < lost {
					t.Error("jobs have lost their locks without being told to stop")
				}
				if expired > 0 {
					t.Error("grants have expired under their jobs")
				}
				if freed < client.DefaultLease {
					t.Error("the dead holder's lease has ended early")
				}
				late := gap > max(time.Second, FailoverLimit(c.Term()-term)) // the latter only after split votes
				if errs := caller.Stop(); tc.seamless && (stopped > 0 || late || len(errs) > 0) {
					t.Errorf("the event was not seamless; the caller's errors: %v", errs)
				}
			})
		})
	}
}
