package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// trio is a cluster of three with its first leader and followers.
type trio struct {
	*Cluster
	leader, a, b *Node
}

func runTrio(t *testing.T, name string, test func(*testing.T, trio)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		Run(t, Config{}, func(t *testing.T, c *Cluster) {
			followers := c.Others(c.Leader())
			test(t, trio{c, c.Leader(), followers[0], followers[1]})
		})
	})
}

func (c trio) part(a, b string) { c.Net.Partition([]string{a}, []string{b}) }

func TestProgress(t *testing.T) {
	t.Parallel()
	besideSlowVoter := func(end func(*Node)) func(trio) {
		return func(c trio) {
			c.a.SetDiskLatency(workingFsync)
			time.Sleep(time.Second)
			end(c.leader)
		}
	}
	for name, tc := range map[string]struct {
		gap   time.Duration
		fault func(trio)
	}{
		"leader killed beside a slow voter":      {6 * time.Second, besideSlowVoter((*Node).Kill)},
		"leader powered off beside a slow voter": {6 * time.Second, besideSlowVoter((*Node).PowerOff)},
		"large packets dropped":                  {4 * time.Second, func(c trio) { c.Net.DropLarger(c.leader.Host, memnet.Any, 1400) }},
		"clients cut off, and large packets dropped": {5 * time.Second, func(c trio) {
			c.part(c.leader.Host, ClientHost)
			c.Net.DropLarger(c.leader.Host, memnet.Any, 1400)
		}},
		"clients reach only the followers": {5 * time.Second, func(c trio) { c.part(c.leader.Host, ClientHost) }},
	} {
		runTrio(t, name, func(t *testing.T, c trio) {
			u := startUsers(t, c.Cluster)
			tc.fault(c)
			u.expectProgress(tc.gap)
		})
	}
}

// The old leader must not use its faster disk to overtake its successor's election.
func TestDesertedLeaderGivesWayToSlowDisks(t *testing.T) {
	t.Parallel()
	runTrio(t, "clients cut off", func(t *testing.T, c trio) {
		u, term := startUsersWithLease(t, c.Cluster, longLease), c.Term()
		c.a.SetDiskLatency(workingFsync)
		c.b.SetDiskLatency(workingFsync)
		time.Sleep(2 * time.Second)
		c.part(c.leader.Host, ClientHost)
		u.expectProgress(2 * maxGap)
		if elections := c.Term() - term; elections != 1 {
			t.Errorf("%d elections", elections)
		}
	})
}

func TestIdleLeaderThatNoCommandReaches(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(*testing.T, trio){
		"never used":      func(*testing.T, trio) {},
		"after a command": func(_ *testing.T, c trio) { c.Client().Close() },
		"after an HTTP request": func(t *testing.T, c trio) {
			code, body, err := ReadResponse(c.HTTPClient().Get(c.URL(c.leader.HTTP, "/v1/holders?key=job")))
			if code != http.StatusOK {
				t.Fatal(code, body, err)
			}
		},
	} {
		runTrio(t, name, func(t *testing.T, c trio) {
			before(t, c)
			time.Sleep(Prompt)
			c.part(c.leader.Host, ClientHost)
			for i, began := 0, time.Now(); !t.Failed(); i++ { // a new process for each attempt
				cl, err := client.Open(t.Context(), c.Endpoints(), c.Options(client.WithLabel(fmt.Sprint("pid", i)))...)
				elapsed(t, "an attempt ended", began, 0, 8*time.Second)
				if err == nil {
					cl.Close()
					return
				}
			}
		})
	}
}

// A voter's four fsyncs take longer than the timeout of an RPC.
func TestThrottledDisksElectALeader(t *testing.T) {
	t.Parallel()
	runTrio(t, "leader killed", func(t *testing.T, c trio) {
		const fsync = 700 * time.Millisecond
		c.a.SetDiskLatency(fsync)
		c.b.SetDiskLatency(fsync)
		began := time.Now()
		c.leader.Kill()
		c.WaitLeader()
		elapsed(t, "a new leader", began, 0, 12*fsync)
	})
}

func TestSlowVotersNeedOneElection(t *testing.T) {
	t.Parallel()
	for i := range 4 { // raft's main loop makes random choices
		runTrio(t, fmt.Sprint(i), func(t *testing.T, c trio) {
			term := c.Term()
			c.a.SetDiskLatency(workingFsync)
			c.b.SetDiskLatency(workingFsync)
			c.leader.PowerOff()
			if elections := c.Term() - term; elections != 1 {
				t.Errorf("%d elections", elections)
			}
		})
	}
}

func TestSlowVoterKeepsUp(t *testing.T) {
	t.Parallel()
	runTrio(t, "other follower killed", func(t *testing.T, c trio) {
		c.a.SetDiskLatency(workingFsync)
		began, callers := time.Now(), loadtest.Loop{}.Start(t, c.Client())
		time.Sleep(2 * time.Second)
		c.b.Kill()
		time.Sleep(3 * time.Second)
		if gap := callers.LongestGap(began); gap > 3*workingFsync+Prompt { // a batch in progress, a release and a grant
			t.Errorf("no grant for %v", gap)
		}
	})
}

func TestWorseDiskIsReplacedNoLater(t *testing.T) {
	t.Parallel()
	for _, ms := range []time.Duration{150, 350, 500, 900, 1400, 2500} {
		runTrio(t, fmt.Sprint(ms*time.Millisecond), func(t *testing.T, c trio) {
			lightLoad(t, c.Cluster)
			began := time.Now()
			c.leader.SetDiskLatency(ms * time.Millisecond)
			c.WaitLeader(c.leader)
			t.Log("replaced after", time.Since(began))
			elapsed(t, "a new leader", began, 0, 4*time.Second)
			forgiveHungDisks(t, c.leader)
		})
	}
}

func TestLeaderStays(t *testing.T) {
	t.Parallel()
	// search is a client that looks for the leader in vain.
	search := func(t *testing.T, c trio, label string) {
		c.part(c.leader.Host, "outsider")
		options := c.Options(client.WithDialer(c.Net.Host("outsider").Dial), client.WithLabel(label))
		go func() {
			for ; t.Context().Err() == nil; time.Sleep(Prompt) {
				if cl, err := client.Open(t.Context(), c.Endpoints(), options...); err == nil {
					cl.Close()
				}
			}
		}()
	}
	for name, fault := range map[string]func(*testing.T, trio){
		"all disks stall": func(t *testing.T, c trio) {
			lightLoad(t, c.Cluster)
			for _, n := range c.Nodes {
				n.SetDiskLatency(2500 * time.Millisecond)
			}
		},
		"one of two clients is cut off": func(t *testing.T, c trio) {
			startJob(t, c.Cluster, "quiet")
			loadtest.Loop{Period: 100 * time.Millisecond}.Start(t, c.Client(client.WithDialer(c.Net.Host("outsider").Dial)))
			time.Sleep(time.Second)
			c.part(c.leader.Host, "outsider")
		},
		"strangers outnumber its clients": func(t *testing.T, c trio) {
			startJob(t, c.Cluster, "quiet")
			for i := range 3 {
				search(t, c, fmt.Sprint("stranger", i))
			}
		},
		"a stranger searches between two renewals of a long lease": func(t *testing.T, c trio) {
			_, err := c.Client().Acquire(t.Context(), "quiet", client.WithLease(time.Hour))
			check(t, err)
			time.Sleep(20 * time.Second)
			search(t, c, "stranger")
		},
		"its clients fall silent": func(t *testing.T, c trio) {
			startJob(t, c.Cluster, "quiet")
			c.Net.Isolate(ClientHost)
		},
	} {
		runTrio(t, name, func(t *testing.T, c trio) {
			fault(t, c)
			time.Sleep(5 * time.Second)
			expectNoHandover(t, c.Cluster)
		})
	}
}

func TestFaultOfAllLinksDoesNotKeepMovingTheLeader(t *testing.T) {
	t.Parallel()
	runTrio(t, "large packets dropped", func(t *testing.T, c trio) {
		for _, n := range c.Nodes {
			c.Net.DropLarger(n.Host, memnet.Any, 1400)
		}
		time.Sleep(2 * time.Minute)
		before := c.Term()
		time.Sleep(time.Minute)
		if changes := c.Term() - before; changes > 2*uint64(len(c.Nodes)) {
			t.Errorf("%d leader changes in the third minute", changes)
		}
	})
}

func expectServed(t *testing.T, n *Node, path, want string) {
	t.Helper()
	if _, body := n.Get(path); !strings.Contains(body, want) {
		t.Errorf("%s of %s lacks %q:\n%.600s", path, n.ID, want, body)
	}
}

// The status, the metric for the alerts and a planned stop agree on who could take over.
func TestOnlyUsefulVotersCount(t *testing.T) {
	t.Parallel()
	for problem, fault := range map[string]func(trio){
		"cannot reach":    func(c trio) { c.part(c.a.Host, c.b.Host) },
		"has a slow disk": func(c trio) { c.a.SetDiskLatency(700 * time.Millisecond) },
		"is not ready":    func(c trio) { c.Net.DropLarger(c.leader.Host, c.a.Host, 1400) },
	} {
		runTrio(t, problem, func(t *testing.T, c trio) {
			startUsers(t, c.Cluster)
			expectServed(t, c.b, "/metrics", "\nholdfast_failures_tolerated 1\n")
			fault(c)
			time.Sleep(4 * time.Second)
			observer := c.leader
			if problem == "is not ready" {
				observer = c.b
				expectServed(t, c.a, "/readyz?verbose", "lagging")
			}
			expectServed(t, observer, "/v1/overview", c.a.ID+" "+problem)
			expectServed(t, observer, "/v1/overview", "If one more node fails")
			expectServed(t, observer, "/metrics", "\nholdfast_failures_tolerated 0\n")
			safe := terminate(t, c.leader)
			wantNoStop(t, safe, 200*time.Millisecond) // a new leader may then cure the fault
			expectServed(t, c.leader, "/metrics", "\nholdfast_stop_delayed 1\n")
			c.Net.Heal()
			c.a.SetDiskLatency(DiskLatency)
			stopNext(t, safe, 2*outageTime)
		})
	}
}

func TestStopWaitsForDegradedCluster(t *testing.T) {
	t.Parallel()
	runTrio(t, "the followers have just lost each other", func(t *testing.T, c trio) {
		time.Sleep(1100 * time.Millisecond)
		c.part(c.a.Host, c.b.Host)
		wantNoStop(t, terminate(t, c.leader), 2*outageTime)
		if c.Leader() != c.leader {
			t.Error("the only node that reaches both others no longer leads")
		}
	})
	runTrio(t, "the other follower lags", func(t *testing.T, c trio) {
		startUsers(t, c.Cluster)
		c.Net.DropLarger(c.leader.Host, c.a.Host, 1400)
		time.Sleep(4 * time.Second)
		wantNoStop(t, terminate(t, c.b), outageTime)
	})
	runTrio(t, "the leader cannot be dialed", func(t *testing.T, c trio) {
		c.b.Kill()
		c.Net.RefuseDials(c.a.Host, c.leader.Host)
		wantNoStop(t, terminate(t, c.a), 2*outageTime)
	})
	runTrio(t, "the leader pauses", func(t *testing.T, c trio) {
		c.b.Kill()
		safe := terminate(t, c.a)
		wantNoStop(t, safe, time.Second)
		c.leader.Freeze()
		wantNoStop(t, safe, 50*time.Second)
		stopNext(t, safe, 10*time.Second+2*stopAttempt) // but not forever
	})
}

func TestTransferReportsTheWinner(t *testing.T) {
	t.Parallel()
	runTrio(t, "slow target", func(t *testing.T, c trio) {
		c.a.SetDiskLatency(workingFsync)
		lightLoad(t, c.Cluster)
		time.Sleep(2 * time.Second)
		check(t, c.leader.Change("/v1/leader/transfer", adminapi.Change{Node: c.a.ID}))
		if got := c.leader.Status().LeaderID; got != c.a.ID {
			t.Errorf("the leader is %q", got)
		}
	})
	runTrio(t, "the target dies in its election", func(t *testing.T, c trio) {
		c.b.Kill()
		c.a.SetDiskLatency(100 * time.Millisecond)
		done := make(chan error)
		go func() { done <- c.leader.Change("/v1/leader/transfer", adminapi.Change{Node: c.a.ID}) }()
		time.Sleep(100 * time.Millisecond)
		c.a.Kill()
		time.Sleep(2 * heartbeatTimeout)
		if c.b.Start(); <-done == nil {
			t.Errorf("success, although %s leads", c.WaitLeader().ID)
		}
	})
}
