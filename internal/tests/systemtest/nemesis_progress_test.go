package systemtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// promise is one row of the Progress guarantee in docs/guarantees.md.
type promise struct {
	lease time.Duration // no job with this lease is stopped
	gap   time.Duration // between grants
	fsync time.Duration // of the quorum's disks
	pause time.Duration // of all disks
	// harsh allows distant regions, and pauses of all disks that coincide with other faults.
	harsh bool
}

const (
	defaultLease = 15 * time.Second
	longLease    = 45 * time.Second
	// maxGap is the time without service after which "holdfast lock" may signal a job with the default lease.
	maxGap       = 6500 * time.Millisecond
	workingFsync = 400 * time.Millisecond
	maxDiskPause = 6 * time.Second
)

var promises = map[string]promise{
	"default lease": {lease: defaultLease, gap: maxGap, fsync: 50 * time.Millisecond, pause: 5 * time.Second},
	"long lease":    {lease: longLease, gap: 20 * time.Second, fsync: workingFsync, pause: maxDiskPause, harsh: true},
}

// users are the clients for which the guarantee must hold: jobs that only renew, out of step, and a caller whose
// entries do not fit into one packet.
type users struct {
	t       *testing.T
	lease   time.Duration
	stopped atomic.Int32 // jobs
	callers *loadtest.Callers
	began   time.Time
}

const jobCount = 5

func startUsers(t *testing.T, c *Cluster) *users { return startUsersWithLease(t, c, defaultLease) }

func startUsersWithLease(t *testing.T, c *Cluster, lease time.Duration) *users {
	u := &users{t: t, lease: lease}
	for i := range jobCount {
		name := fmt.Sprint("job", i)
		u.runJob(c.Client(client.WithLabel(name)), name)
		time.Sleep(lease / 3 / jobCount) // spreads the renewals evenly
	}
	u.began, u.callers = time.Now(), loadtest.Loop{
		Period: 250 * time.Millisecond, Options: []client.AcquireOption{client.WithValue(strings.Repeat("v", 1024))},
		Key: func(_, round int) string { return fmt.Sprintf("%0250d", round) },
	}.Start(t, c.Client())
	return u
}

// runJob starts a job that runs until Do stops it, which is earlier than the end of its lease.
func (u *users) runJob(cl *client.Client, key string) {
	var done sync.WaitGroup
	done.Go(func() {
		ran := false
		err := cl.Do(u.t.Context(), key, func(ctx context.Context) error {
			ran = true
			<-ctx.Done()
			u.stopped.Add(1)
			return nil
		}, client.WithLease(u.lease))
		if !ran {
			u.t.Errorf("%s did not start: %v", key, err)
		}
	})
	u.t.Cleanup(done.Wait)
}

func startJob(t *testing.T, c *Cluster, name string) *client.Lock {
	lock, err := c.Client(client.WithLabel(name)).Acquire(t.Context(), name)
	check(t, err)
	return lock
}

// expectProgress lets the faults last for a lease, and checks the whole run.
func (u *users) expectProgress(limit time.Duration) {
	u.t.Helper()
	time.Sleep(u.lease)
	gap, stopped := u.callers.LongestGap(u.began), u.stopped.Load()
	u.t.Logf("longest gap: %.2f s, jobs stopped: %d", gap.Seconds(), stopped)
	if gap > limit {
		u.t.Errorf("no grant for %v, want at most %v", gap, limit)
	}
	if stopped > 0 {
		u.t.Errorf("%d of %d jobs were stopped", stopped, jobCount)
	}
}

// TestNemesisProgress spares a random quorum, apart from slow and pausing disks, and piles lasting faults on
// everything else.
func TestNemesisProgress(t *testing.T) {
	t.Parallel()
	for name, p := range promises {
		for i := range max(*seedsFlag, 2) {
			seed := *seedFlag + i
			t.Run(fmt.Sprint(name, "/seed ", seed), func(t *testing.T) { p.check(t, seed) })
		}
	}
}

func (p promise) check(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1<<33))
	cfg := Config{Seed: seed, Nodes: pick(rng, 3, 3, 5), TLS: rng.IntN(4) == 0}
	distant := p.harsh && rng.IntN(2) == 0
	if distant {
		cfg.Tune = distantSites
	}
	Run(t, cfg, func(t *testing.T, c *Cluster) {
		t.Logf("%d nodes, TLS: %v, distant: %v", cfg.Nodes, cfg.TLS, distant)
		if distant {
			spreadOverRegions(c)
		}
		u := startUsersWithLease(t, c, p.lease)
		s := newSiege(t, c, rng, p)
		for range 2 + rng.IntN(4) {
			s.inject()
			time.Sleep(upTo(rng, pick(rng, 100*time.Millisecond, 3*time.Second, 6*time.Second)))
		}
		u.expectProgress(p.gap)
		forgiveHungDisks(t, s.exposed...)
	})
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// siege injects faults that leave the spared nodes a working quorum.
type siege struct {
	t               *testing.T
	c               *Cluster
	rng             *rand.Rand
	promise         promise
	spared, exposed []*Node
	paused          bool // all disks, which happens once
}

func newSiege(t *testing.T, c *Cluster, rng *rand.Rand, p promise) *siege {
	leader := c.WaitLeader()
	nodes := c.Others(leader)
	rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	nodes = slices.Insert(nodes, pick(rng, 0, 0, 0, len(nodes)), leader) // usually exposed
	return &siege{t: t, c: c, rng: rng, promise: p, spared: nodes[len(nodes)/2:], exposed: nodes[:len(nodes)/2]}
}

func note(t *testing.T, what ...any) { t.Log(time.Now().Format("04:05.000"), what) }

func (s *siege) inject() {
	fault := pick(s.rng, s.slowQuorum, s.slowQuorum, s.pauseAllDisks, s.breakDisk,
		s.breakPeerLinks, s.breakPeerLinks, s.breakClientLinks, s.endOrRestart)
	fault(pick(s.rng, s.exposed...))
}

// pauseAllDisks is a failover of storage that the nodes share.
func (s *siege) pauseAllDisks(*Node) {
	if s.paused {
		return
	}
	s.paused = true
	pause := s.promise.pause - upTo(s.rng, 3*time.Second)
	if !s.promise.harsh {
		time.Sleep(maxGap)
		defer time.Sleep(pause + maxGap)
	}
	note(s.t, "all disks pause for", pause)
	for _, n := range s.c.Nodes {
		n.PauseDisk(pause)
	}
}

// slowQuorum slows a spared disk, and sometimes lets a burst of entries leave it behind.
func (s *siege) slowQuorum(*Node) {
	n, fsync := pick(s.rng, s.spared...), pick(s.rng, s.promise.fsync/12, s.promise.fsync/3, s.promise.fsync)
	note(s.t, "fsync of spared", n.ID, fsync)
	if n.SetDiskLatency(fsync); s.rng.IntN(8) > 0 {
		return
	}
	if cl, err := client.Open(s.t.Context(), s.c.Endpoints(), s.c.Options()...); err == nil {
		burst := loadtest.Loop{}.Start(s.t, cl)
		time.Sleep(time.Second)
		cl.Close()
		burst.Stop()
	}
}

func (s *siege) breakDisk(n *Node) {
	fsync, intermittent := pick[time.Duration](s.rng, 150, 400, 700, 1400, 2500, 60_000)*time.Millisecond, s.rng.IntN(3) == 0
	note(s.t, "fsync of", n.ID, fsync, "intermittent:", intermittent)
	if n.SetDiskLatency(fsync); intermittent {
		go func() {
			for i := 0; s.t.Context().Err() == nil; i++ {
				n.SetDiskLatency([]time.Duration{fsync, DiskLatency}[i%2])
				time.Sleep(700 * time.Millisecond)
			}
		}()
	}
}

func (s *siege) breakPeerLinks(n *Node) {
	breakLinks(s.t, s.c, s.rng, n.Host, pick(s.rng, memnet.Any, pick(s.rng, s.c.Others(n)...).Host))
}

func (s *siege) breakClientLinks(n *Node) { breakLinks(s.t, s.c, s.rng, n.Host, ClientHost) }

// breakLinks injects a random fault between two hosts, in one direction or in both.
func breakLinks(t *testing.T, c *Cluster, rng *rand.Rand, a, b string) {
	kind := pick(rng, "cut", "cut", "reject", "drop large packets", "drop large packets", "lose 20 %")
	for _, way := range pick(rng, [][2]string{{a, b}}, [][2]string{{b, a}}, [][2]string{{a, b}, {b, a}}) {
		note(t, kind, way)
		switch from, to := way[0], way[1]; kind {
		case "cut":
			c.Net.Cut(from, to)
		case "reject":
			c.Net.Reject(from, to)
		case "drop large packets":
			c.Net.DropLarger(from, to, 1400)
		default:
			c.Net.SetLoss(from, to, 0.2)
		}
	}
}

func (s *siege) endOrRestart(n *Node) {
	kind := pick(s.rng, "kill", "power off", "freeze", "planned stop", "planned stop")
	switch {
	case n.Exited():
		note(s.t, "restart", n.ID)
		forgiveHungDisks(s.t, n)
		n.SetDiskLatency(DiskLatency)
		n.Start()
	case !n.Running():
		note(s.t, "thaw", n.ID)
		n.Thaw()
	default:
		note(s.t, kind, n.ID)
		map[string]func(){"kill": n.Kill, "power off": n.PowerOff, "freeze": n.Freeze, "planned stop": n.PlanStop}[kind]()
	}
}

// forgiveHungDisks ends the nodes, which may have stopped themselves because of --store-timeout.
func forgiveHungDisks(t *testing.T, nodes ...*Node) {
	for _, n := range nodes {
		err := n.Reap()
		if err != nil && !strings.Contains(err.Error(), "disk hangs") {
			t.Errorf("%s failed: %v", n.ID, err)
		}
	}
}
