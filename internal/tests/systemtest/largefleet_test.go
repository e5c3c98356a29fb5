package systemtest

import (
	"cmp"
	"flag"
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// The flags of TestLargeFleet. By default, a few clients overload the nodes as thousands would. "make fleet" runs it at
// its real sizes.
var (
	fleetSize     = flag.Int("fleet", 60, "clients in TestLargeFleet")
	fleetCores    = flag.Int("fleet.cores", 0, "cores of each node; 0 = as the manual advises")
	fleetSessions = flag.Int("fleet.max-sessions", 0, "--max-sessions of each node; 0 = as the manual advises")
	fleetShared   = flag.Bool("fleet.shared-core", false, "all nodes compute their handshakes on one core")
	handshakeCost = flag.Duration("fleet.handshake", 2*slowHandshake, "a node's CPU time per handshake")
	rejectionCost = flag.Duration("fleet.rejection", ecdsaRejection, "a node's CPU time per rejected connection")
	fleetDelay    = flag.Duration("fleet.ready-delay", 35*time.Second, "wait for each restarted node; the default is that of the chart")
	fleetDowntime = flag.Duration("fleet.downtime", systemdDowntime, "how long all nodes are down; the default is RestartSec of the systemd unit")
	fleetLease    = flag.Duration("fleet.lease", client.DefaultLease, "lease of each job")
	fleetWaits    = flag.Bool("fleet.waiters", false, "each client also waits for another job's key")
	fleetAliases  = flag.Bool("fleet.aliases", false, "the endpoints differ from the names that the nodes advertise")
)

const (
	// These are from "Size for a restart" in docs/reference/capacity.md. .ci/long must pass the same values.
	clientsPerTwoCores = 5000
	advisedLease       = 30 * time.Second
	ecdsaHandshake     = 900 * time.Microsecond
	ecdsaRejection     = ecdsaHandshake / 8
	systemdDowntime    = 2 * time.Second

	// afterOverload is how long lease expiry can stay paused once the leader's handshake gate is no longer overloaded.
	afterOverload = 3 * time.Second
)

// followsSizingAdvice reports whether the flags describe a fleet for which the manual promises that no job stops.
func followsSizingAdvice() bool {
	hasAdvisedNodes := *fleetCores == 0 && !*fleetShared && *fleetSessions == 0
	hasUsualCosts := *handshakeCost <= ecdsaHandshake && *rejectionCost <= ecdsaRejection
	return hasAdvisedNodes && hasUsualCosts && *fleetLease >= advisedLease && *fleetDowntime <= systemdDowntime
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

// awaitExpiry waits for a default lease to end, once all jobs have renewed. Lease expiry may still be paused then, because
// behind a load balancer the clients' dials for standby sessions also reach the leader, and keep its gate overloaded.
func awaitExpiry(t *testing.T, leader *Node, key string) {
	t.Helper()
	renewed := time.Now()
	awaitFreeKey(t, longestOutage, leader, key)

	calmFor := min(time.Since(renewed), time.Since(leader.OverloadedAt()))
	if calmFor > client.DefaultLease+afterOverload {
		t.Errorf("%s was held for %v after the last renewal and the last overload", key, calmFor)
	}
	if strings.Contains(leader.Log(), "lease expiry resumed at the time limit") {
		t.Error("the overload has not ended by itself")
	}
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
// stops either, and grants resume within a second. With the advised cores and lease, no event stops a job.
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
			sizedFor := *fleetSize
			if *fleetAliases && !tc.balanced {
				sizedFor *= 2 // such a client dials both names
			}
			advisedCores := 2 * ((sizedFor + clientsPerTwoCores - 1) / clientsPerTwoCores)
			model := HandshakeModel{Cores: cmp.Or(*fleetCores, advisedCores), SharedCore: *fleetShared, Rejection: *rejectionCost}
			maxSessions := cmp.Or(*fleetSessions, advisedSessions(sizedFor))
			Run(t, fleetCluster(*fleetSize, maxSessions, model), func(t *testing.T, c *Cluster) {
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
				awaitExpiry(t, c.WaitLeader(), "dead")
				freed := time.Since(began)
				f.awaitRenewals(t, f.deadlines()) // now that lease expiry has resumed

				after := measureUsage(t, c)
				stopped, lost, expired := f.losses()
				gap := caller.LongestGap(began)
				t.Logf("%d clients, %d cores, %d sessions: %d jobs stopped, %d locks lost, %d grants expired, %d elections, no grant for %v",
					*fleetSize, model.Cores, maxSessions, stopped, lost, expired, c.Term()-term, gap.Round(time.Millisecond))
				t.Logf("all jobs had renewed by %.1f s, and the dead holder's key was free by %.1f s", renewed.Seconds(), freed.Seconds())
				t.Logf("per client, in %v: %s", time.Since(began).Round(time.Second), after.perClient(before, *fleetSize))
				t.Logf("the process has used %.1f GiB and %v of CPU", float64(after.peakMemory)/(1<<30), after.cpu.Round(time.Second))
				if stopped < lost {
					t.Error("jobs have lost their locks without being told to stop")
				}
				if stopped > 0 && followsSizingAdvice() {
					t.Error("jobs were told to stop in a fleet that follows the sizing advice")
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
