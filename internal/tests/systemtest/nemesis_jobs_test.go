package systemtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// TestNemesisJobs checks both halves of "One job at a time" in docs/guarantees.md. Unlike the other nemesis tests, it
// spares no quorum and does not let the cluster recover between faults.
func TestNemesisJobs(t *testing.T) {
	t.Parallel()
	// Random faults rarely meet the shortest lease just before its renewal. The outage is too short to end the term of
	// a leader whose disk pauses, which would stop the clock anyway.
	const outage = 9 * time.Second
	t.Run("pause", func(t *testing.T) {
		checkStaggeredJobs(t, Config{}, 20, promisedLease, func(c *Cluster) { pauseAllDisks(c, outage) })
	})
	t.Run("power off", func(t *testing.T) {
		// Backoffs are random, so only a few clients in a hundred would show that they are too long.
		checkStaggeredJobs(t, Config{}, 200, promisedLease, func(c *Cluster) {
			for _, n := range c.Nodes {
				n.PowerOff()
			}
			time.Sleep(outage)
			for _, n := range c.Nodes {
				n.Start()
			}
		})
	})
	for store, tune := range storesThatBlockRaft {
		t.Run("leader loses its disk and its peers on "+store, func(t *testing.T) {
			checkJobsOfIsolatedLeader(t, Config{Tune: tune}, 12*time.Second, (*Cluster).Isolate)
		})
	}

	minSeeds := uint64(4)
	if testing.Short() {
		minSeeds = 2
	}
	for i := range max(*seedsFlag, minSeeds) {
		seed := *seedFlag + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { checkJobs(t, seed) })
	}
}

func pauseAllDisks(c *Cluster, length time.Duration) {
	for _, n := range c.Nodes {
		n.PauseDisk(length)
	}
	time.Sleep(length)
}

// checkStaggeredJobs causes an outage while jobs are in every phase between two renewals. Each must keep its key, and a
// dead holder must not.
func checkStaggeredJobs(t *testing.T, cfg Config, jobs int, lease time.Duration, outage func(*Cluster)) {
	Run(t, cfg, func(t *testing.T, c *Cluster) {
		dead := startDeadHolders(t, c, lease)
		startStaggeredJobs(t, c, c.Endpoints(), jobs, lease)
		outage(c)
		c.WaitReady()
		dead.expectSuccessor()

		time.Sleep(lease)
		expectNoRivals(t, c, jobs)
	})
}

// startStaggeredJobs starts jobs that ignore their contexts, each with its own client and its own phase of renewals.
func startStaggeredJobs(t *testing.T, c *Cluster, endpoints []string, jobs int, lease time.Duration) {
	var holders []*client.Client
	for range jobs {
		holders = append(holders, c.ClientOf(endpoints))
	}
	for i, holder := range holders {
		go holder.Do(t.Context(), fmt.Sprint("job", i), func(context.Context) error {
			<-t.Context().Done()
			return nil
		}, client.WithLease(lease))
		time.Sleep(lease / 3 / time.Duration(jobs))
	}
}

func expectNoRivals(t *testing.T, c *Cluster, jobs int) {
	rival := c.Client()
	for i := range jobs {
		if _, err := rival.TryAcquire(t.Context(), fmt.Sprint("job", i)); !errors.Is(err, client.ErrTimeout) {
			t.Errorf("a rival's acquire beside the running job %d returned %v", i, err)
		}
	}
}

func checkJobs(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1<<34))
	// Any four consecutive seeds cover both sizes with both stores.
	nodes := []int{3, 5}[seed%2]
	store := []string{cluster.LogStoreWAL, cluster.LogStoreBolt}[seed/2%2]
	cfg := Config{Seed: seed, Nodes: nodes, TLS: rng.IntN(8) == 0}
	cfg.Tune = func(c *node.Config) { c.Cluster.LogStore = store }
	Run(t, cfg, func(t *testing.T, c *Cluster) {
		t.Logf("%d nodes, %s, TLS: %v", nodes, store, cfg.TLS)
		leases := []time.Duration{promisedLease, defaultLease}
		for range 10 {
			longest := pick(rng, defaultLease, 90*time.Second)
			leases = append(leases, logUniform(rng, time.Second, longest).Round(time.Second))
		}
		var contests []*contest
		for i, lease := range leases {
			contests = append(contests, startContest(t, c, rand.New(rand.NewPCG(seed, uint64(i))), fmt.Sprint("job", i), lease))
		}
		dead := []*deadHolders{startDeadHolders(t, c, promisedLease), startDeadHolders(t, c, defaultLease)}

		faults := &timedFaults{t: t, c: c, rng: rng, until: map[faultSite]time.Time{}}
		for range 3 + rng.IntN(6) {
			faults.run(logUniform(rng, 200*time.Millisecond, 20*time.Second))
			faults.inject()
		}
		for len(faults.until) > 0 {
			faults.run(repairInterval)
		}
		c.WaitReady()
		note(t, "ready")

		var checks sync.WaitGroup
		for _, d := range dead {
			checks.Go(d.expectSuccessor)
		}
		waits := make([]time.Duration, len(contests))
		for i, k := range contests {
			// Some jobs run on, because a grant that is no longer renewed takes a lease to show.
			rest := pick(rng, 0, min(k.lease, defaultLease)+time.Second)
			checks.Go(func() {
				time.Sleep(rest)
				waits[i] = k.expectSuccessor(k.lease + successionSlack)
			})
		}
		checks.Wait()
		for i, k := range contests {
			k.stop()
			t.Logf("%s: %d jobs, %d stopped, %d overlaps, successor after %.2f s",
				k, k.started, k.stopped, k.overlaps, waits[i].Seconds())
		}
	})
}

// timedFaults injects overlapping faults of nodes, disks and the links between nodes, and ends each after a random time.
type timedFaults struct {
	t     *testing.T
	c     *Cluster
	rng   *rand.Rand
	until map[faultSite]time.Time // the faults that last
}

// A faultSite is what a fault affects. node is nil for brokenLinks, which all heal together.
type faultSite struct {
	kind faultKind
	node *Node
}

type faultKind int

const (
	downProcess faultKind = iota
	pausedDisk
	slowDisk
	brokenLinks
)

// repairInterval is how often timedFaults ends the faults that are due.
const repairInterval = 50 * time.Millisecond

func (f *timedFaults) inject() {
	// The longest exceeds --store-timeout. Most timeouts are in the second range.
	length := pick(f.rng, logUniform(f.rng, 50*time.Millisecond, 90*time.Second), upTo(f.rng, 12*time.Second))
	fault := pick(f.rng, f.pauseDisks, f.pauseDisks, f.pauseDisks, f.slowDisks, f.takeDown, f.takeDown,
		f.breakPeerLinks, f.isolateWithDisk, f.stepDown)
	fault(f.victims(), length)
	if length > defaultLease || f.rng.IntN(3) > 0 {
		return
	}
	// The fault returns after short spells of service, each of which uses up a part of every lease.
	for range 1 + f.rng.IntN(5) {
		f.run(length + upTo(f.rng, 2*time.Second))
		fault(f.victims(), length)
	}
}

// victims returns the leader, its followers, all nodes, or a random set.
func (f *timedFaults) victims() []*Node {
	var some []*Node
	for _, i := range f.rng.Perm(len(f.c.Nodes))[:1+f.rng.IntN(len(f.c.Nodes))] {
		some = append(some, f.c.Nodes[i])
	}
	leader := cmp.Or(f.c.Leader(), some[0])
	return pick(f.rng, []*Node{leader}, f.c.Others(leader), f.c.Nodes, f.c.Nodes, some)
}

// extend makes a fault last for at least length from now.
func (f *timedFaults) extend(site faultSite, length time.Duration) {
	if end := time.Now().Add(length); end.After(f.until[site]) {
		f.until[site] = end
	}
}

func (f *timedFaults) lasts(kind faultKind, n *Node) bool {
	_, ok := f.until[faultSite{kind, n}]
	return ok
}

func (f *timedFaults) pauseDisks(nodes []*Node, length time.Duration) {
	for _, n := range nodes {
		note(f.t, "disk of", n.ID, "pauses for", length)
		f.extend(faultSite{pausedDisk, n}, length)
		n.PauseDisk(length)
	}
}

func (f *timedFaults) slowDisks(nodes []*Node, length time.Duration) {
	fsync := logUniform(f.rng, 30*time.Millisecond, 5*time.Second)
	for _, n := range nodes {
		note(f.t, "fsync of", n.ID, fsync, "for", length)
		f.extend(faultSite{slowDisk, n}, length)
		n.SetDiskLatency(fsync)
	}
}

func (f *timedFaults) takeDown(nodes []*Node, length time.Duration) {
	ways := map[string]func(*Node){"kill": (*Node).Kill, "power off": (*Node).PowerOff, "freeze": (*Node).Freeze}
	way := pick(f.rng, "kill", "power off", "freeze")
	for _, n := range nodes {
		if n.Running() {
			note(f.t, way, n.ID, "for", length)
			f.extend(faultSite{downProcess, n}, length)
			ways[way](n)
		}
	}
}

func (f *timedFaults) breakPeerLinks(nodes []*Node, length time.Duration) {
	note(f.t, "links break for", length)
	f.extend(faultSite{kind: brokenLinks}, length)
	for _, peer := range f.c.Others(nodes[0]) {
		breakLinks(f.t, f.c, f.rng, nodes[0].Host, peer.Host)
	}
}

// isolateWithDisk is a failure of the network that carries both a node's storage and its peer links.
func (f *timedFaults) isolateWithDisk(nodes []*Node, length time.Duration) {
	f.pauseDisks(nodes[:1], length)
	f.run(writeDelay)
	note(f.t, nodes[0].ID, "is isolated for", length)
	f.extend(faultSite{kind: brokenLinks}, length)
	f.c.Isolate(nodes[0])
}

// stepDown deposes several leaders in a row, as the node itself or an operator would.
func (f *timedFaults) stepDown(_ []*Node, length time.Duration) {
	const rounds = 4
	for range rounds {
		byOperator := f.rng.IntN(2) == 0
		if leader := f.c.Leader(); leader != nil {
			note(f.t, leader.ID, "steps down, by an operator:", byOperator)
			member := leader.Parts().Cluster
			if byOperator {
				go func() { _ = member.TransferLeadership(f.t.Context()) }() // no voter may be able to take over
			} else {
				member.Resign("test")
			}
		}
		f.run(min(length, defaultLease) / rounds)
	}
}

// run lets time pass, and ends the faults that are due.
func (f *timedFaults) run(length time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); {
		time.Sleep(repairInterval)
		for site, until := range f.until {
			if time.Now().After(until) {
				f.end(site)
			}
		}
		for _, n := range f.c.Nodes {
			f.revive(n)
		}
	}
}

func (f *timedFaults) end(site faultSite) {
	delete(f.until, site)
	switch site.kind {
	case brokenLinks:
		f.c.Net.Heal()
	case slowDisk:
		// The fsync in progress is still slow.
		f.extend(faultSite{pausedDisk, site.node}, site.node.DiskLatency())
		site.node.SetDiskLatency(DiskLatency)
	}
}

// revive is the node's supervisor, which also restarts it after --store-timeout. Start waits for the disk, so it would
// keep the other faults from ending while that is faulty.
func (f *timedFaults) revive(n *Node) {
	switch {
	case n.Running() || f.lasts(downProcess, n):
	case !n.Exited():
		n.Thaw()
	case !f.lasts(pausedDisk, n) && !f.lasts(slowDisk, n):
		note(f.t, "restart", n.ID)
		forgiveHungDisks(f.t, n)
		n.Start()
	}
}
