package systemtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// sicknesses are the ways in which a node stays up and is slow. Each returns its cure.
var sicknesses = map[string]func(*Cluster, *Node) func(){
	"slow fsync": slowFsync,
	"starved":    starve,
	"packet loss": func(c *Cluster, n *Node) func() {
		c.Net.SetLoss(memnet.Any, n.Host, 0.1)
		return c.Net.Heal
	},
}

func slowFsync(_ *Cluster, n *Node) func() {
	n.SetDiskLatency(150 * time.Millisecond)
	return func() { n.SetDiskLatency(DiskLatency) }
}

func starve(_ *Cluster, n *Node) func() { return n.Starve(10*time.Millisecond, 100*time.Millisecond) }

var withoutHandover = Config{Tune: func(c *node.Config) { c.Cluster.LeaderHandover = false }}

// handoverLimit is the time within which a sick leader must have been replaced.
const handoverLimit = 5 * time.Second

func forSicknesses(t *testing.T, test func(t *testing.T, c *Cluster, sicken func(*Node) func())) {
	for name, sicken := range sicknesses {
		t.Run(name, func(t *testing.T) {
			forSeeds(t, Config{}, func(t *testing.T, c *Cluster, _ uint64) {
				test(t, c, func(n *Node) func() { return sicken(c, n) })
			})
		})
	}
}

func handovers(c *Cluster) (count uint64) {
	for _, n := range c.Running() {
		count += n.Status().Handovers
	}
	return count
}

// lightLoad keeps the disks and links in use at little cost to the test.
func lightLoad(t *testing.T, c *Cluster) *loadtest.Callers {
	return loadtest.Loop{Period: 200 * time.Millisecond}.Start(t, c.Client())
}

// expectNoHandover requires that no node tries one for longer than a handover takes.
func expectNoHandover(t *testing.T, c *Cluster) {
	t.Helper()
	time.Sleep(handoverLimit + time.Second)
	for _, n := range c.Nodes {
		if strings.Contains(n.Log(), "handing over") {
			t.Fatalf("%s has handed over", n.ID)
		}
	}
}

// With -seeds and -v this prints the distribution of the recovery time. Random loss can delay any step without
// bound, and about one run in fifty misses the limit, so that case requires the median of five runs.
func TestSickLeaderHandsOver(t *testing.T) {
	t.Parallel()
	for name, sicken := range sicknesses {
		t.Run(name, func(t *testing.T) {
			runs := *seedsFlag
			if name == "packet loss" {
				runs = max(runs, 5)
			}
			var times []time.Duration
			for i := range runs {
				Run(t, Config{Seed: *seedFlag + i}, func(t *testing.T, c *Cluster) { times = append(times, recoveryTime(t, c, sicken)) })
			}
			slices.Sort(times)
			t.Logf("recovered after %v", times)
			if times[len(times)/2] > handoverLimit || name != "packet loss" && times[len(times)-1] > handoverLimit {
				t.Errorf("the limit is %v", handoverLimit)
			}
		})
	}
}

// recoveryTime returns the time from the leader's sickness until one caller has had half its healthy rate, under
// another leader, for a tenth of a second.
func recoveryTime(t *testing.T, c *Cluster, sicken func(*Cluster, *Node) func()) time.Duration {
	const sample = 100 * time.Millisecond
	old, callers := c.Leader(), loadtest.Loop{}.Start(t, c.Client())
	healthy := callers.Rate(sample)
	sicken(c, old)
	began := time.Now()
	c.WaitLeader(old)
	for callers.Rate(sample) < healthy/2 {
		if time.Since(began) > Patience {
			t.Fatalf("the rate stays below half of %.0f a second", healthy)
		}
	}
	return time.Since(began).Round(10 * time.Millisecond)
}

func TestHandoverLeavesEvidence(t *testing.T) {
	t.Parallel()
	Run(t, Config{TLS: true}, func(t *testing.T, c *Cluster) {
		old, term, callers := c.Leader(), c.Term(), lightLoad(t, c)
		slowFsync(c, old)
		next := c.WaitLeader(old)
		time.Sleep(2 * time.Second) // events are sampled once a second
		expect := func(what, got, want string) {
			t.Helper()
			if !strings.Contains(got, want) {
				t.Errorf("%s lacks %q:\n%s", what, want, got)
			}
		}
		if errs := callers.Stop(); len(errs) > 0 {
			t.Errorf("calls failed: %v", errs)
		}
		expect("the log", old.Log(), `msg="this leader is slow, handing over" node=`+old.ID+" to="+next.ID+" commit=150ms fsync=150ms")
		expect("the log", old.Log(), "to_fsync=1ms to_round_trip=200µs in_a_row=1")
		_, metrics := old.Get("/metrics")
		expect("the metrics", metrics, "\nholdfast_leader_handovers_total 1\n")
		for _, n := range c.Nodes {
			_, overview := n.Get("/v1/overview")
			expect("the overview of "+n.ID, overview, fmt.Sprintf("%s was slow in term %d and handed over to %s", old.ID, term, next.ID))
		}
	})
}

func TestSickFollowerCostsLittle(t *testing.T) {
	t.Parallel()
	forSicknesses(t, func(t *testing.T, c *Cluster, sicken func(*Node) func()) {
		leader, term, callers := c.Leader(), c.Term(), loadtest.Loop{}.Start(t, c.Client())
		healthy := callers.Rate(100 * time.Millisecond)
		// The nearer follower is in the quorum whenever it can be, which is the worst case.
		followers := c.Others(leader)
		c.Net.SetLatency(leader.Host, followers[0].Host, memnet.DefaultLatency*9/10)
		sicken(followers[0])
		rate := callers.Rate(600 * time.Millisecond)
		t.Logf("%.0f locks a second, and %.0f with a sick follower", healthy, rate)
		if rate < 0.9*healthy {
			t.Error("it costs over 10 %")
		}
		callers.Stop()
		lightLoad(t, c)
		if expectNoHandover(t, c); c.Term() != term {
			t.Errorf("term %d after %d", c.Term(), term)
		}
	})
}

func TestNoHandoverAmongEquals(t *testing.T) {
	t.Parallel()
	forSicknesses(t, func(t *testing.T, c *Cluster, sicken func(*Node) func()) {
		lightLoad(t, c)
		sicken(c.Leader())
		time.Sleep(30 * time.Millisecond) // the followers are starved in step, and the leader is not
		for _, n := range c.Others(c.Leader()) {
			sicken(n)
		}
		expectNoHandover(t, c)
	})
}

func TestNoHandover(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		cfg   Config
		fault func(c *Cluster, leader *Node)
	}{
		"turned off": {withoutHandover, func(c *Cluster, leader *Node) { slowFsync(c, leader) }},
		"one long fsync": {Config{}, func(c *Cluster, leader *Node) {
			cure := slowFsync(c, leader)
			time.Sleep(time.Second)
			leader.SetDiskLatency(2900 * time.Millisecond)
			time.Sleep(300 * time.Millisecond)
			cure()
		}},
		"a short episode": {Config{}, func(c *Cluster, leader *Node) {
			defer starve(c, leader)()
			time.Sleep(1500 * time.Millisecond)
		}},
		"the load exhausts the CPU limit that all nodes have": {Config{}, func(c *Cluster, leader *Node) {
			for _, n := range c.Nodes {
				n.SetCPU(0.02, 0.1)
			}
			leader.SetCPU(0.1, 0.1)
			starve(c, leader)
		}},
		"a follower is down": {Config{}, func(c *Cluster, leader *Node) {
			c.Others(leader)[0].Kill()
			slowFsync(c, leader)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, tc.cfg, func(t *testing.T, c *Cluster) {
				lightLoad(t, c)
				tc.fault(c, c.Leader())
				expectNoHandover(t, c)
			})
		})
	}
}

// The second handover waits for the pause after the first, which another node made, and avoids that node.
func TestHandoverBacksOffAndAvoidsSickNodes(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 5}, func(t *testing.T, c *Cluster) {
		first := c.Leader()
		lightLoad(t, c)
		slowFsync(c, first)
		second, changed := c.WaitLeader(first), time.Now()
		time.Sleep(handoverLimit + time.Second) // measurements cost the test time, so they start late
		slowFsync(c, second)
		third := c.WaitLeader(second)
		elapsed(t, "the second handover", changed, 9500*time.Millisecond, 10*time.Second+handoverLimit)
		if time.Sleep(time.Second); third == first || handovers(c) != 2 || !strings.Contains(second.Log(), "in_a_row=2") {
			t.Fatalf("%s leads after %d handovers", third.ID, handovers(c))
		}
	})
}

// In an idle cluster all logs are equal, so nothing else would keep leadership from the sick node.
func TestSickNodeIsTheLastChoice(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*Node){"stop": (*Node).Stop, "kill": (*Node).Kill} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				sick := c.Leader()
				starve(c, sick)
				callers := lightLoad(t, c)
				next := c.WaitLeader(sick)
				callers.Stop()
				time.Sleep(time.Second)
				if end(next); c.WaitLeader(next) == sick {
					t.Fatalf("%s leads again", sick.ID)
				}
			})
		})
	}
}
