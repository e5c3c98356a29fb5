package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const (
	formed        = "has formed, and its leader is n"
	formedAlready = "formed already; nothing was changed"
	noLeader      = `formed already, but n\d knows no leader`
	takingOver    = "is still taking over"
)

// beforeInit runs a test on empty nodes that have not been started, and that wait for an init.
func beforeInit(t *testing.T, nodes int, test func(all operator, c *virtual.Cluster)) {
	t.Parallel()
	config := virtual.Config{Nodes: nodes, Stopped: true, Tune: func(cfg *node.Config) { cfg.Cluster.AwaitInit = true }}
	virtual.Run(t, config, func(t *testing.T, c *virtual.Cluster) {
		all := operator{t: t, c: c}
		for _, n := range c.Nodes {
			all.admins = append(all.admins, n.Admin)
		}
		test(all, c)
	})
}

func start(nodes ...*virtual.Node) {
	for _, n := range nodes {
		n.Start()
	}
}

func startEmpty(nodes ...*virtual.Node) {
	for _, n := range nodes {
		n.Kill()
		n.WipeDisk()
	}
	start(nodes...)
}

// wantNoCluster lets a long time pass, and checks that the nodes still wait for an init, and say so.
func (o operator) wantNoCluster() {
	o.t.Helper()
	time.Sleep(time.Minute)
	const advice = `need their volumes, and no init.*run "holdfast init"`
	for _, n := range o.c.Nodes {
		_, ready := n.Get("/readyz?verbose")
		if n.Status().ClusterID != "" || !strings.Contains(ready, `"holdfast init"`) || !strings.Contains(n.Log(), "holdfast init") {
			o.t.Fatalf("%s is %s: %s", n.ID, n.Status().Role, ready)
		}
	}
	o.exits(exit.Unavailable, "status", advice)
	if err := o.connectError(o.c.Endpoints()...); !regexp.MustCompile(advice).MatchString(err) {
		o.t.Errorf("a client gets: %s", err)
	}
}

// connectError returns the error of a client that finds no leader at the endpoints.
func (o operator) connectError(endpoints ...string) string {
	o.t.Helper()
	cl, err := client.Open(o.t.Context(), endpoints, o.c.Options()...)
	if err == nil {
		cl.Close()
		o.t.Fatalf("a client has found a leader at %s", endpoints)
	}
	return err.Error()
}

func TestEachEmptyStartNeedsInit(t *testing.T) {
	for name, nodes := range map[string]int{"one node": 1, "three nodes": 3} {
		t.Run(name, func(t *testing.T) {
			beforeInit(t, nodes, func(all operator, c *virtual.Cluster) {
				start(c.Nodes...)
				for _, n := range c.Nodes {
					all.wantNoCluster()
					all.at(n).exits(0, "init", formed)
					all.wantPaused(false)

					c.WaitReady()
					all.at(n).exits(0, "init", formedAlready)
					startEmpty(c.Nodes...)
				}
			})
		})
	}
}

func TestInitWaitsForEveryInitialMember(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		all.exits(exit.Unavailable, "init --timeout 1s")
		start(c.Nodes[:2]...)
		for _, n := range c.Nodes[:2] {
			all.at(n).exits(exit.Unavailable, "init --timeout 10s", "no cluster has formed: .* n3 at ")
		}

		start(c.Nodes[2])
		all.wantNoCluster() // the commands that gave up have left nothing behind

		for _, n := range c.Nodes {
			n.Kill()
		}
		var command sync.WaitGroup
		command.Go(func() { all.exits(0, "init", formed) })
		for _, n := range c.Nodes {
			time.Sleep(10 * time.Second)
			n.Start()
		}
		command.Wait()
	})
}

func TestKilledInitLeavesNothingBehind(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		start(c.Nodes[:2]...)
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(all.t.Context(), time.Second)
		defer cancel()
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, c.URL(c.Nodes[1].Admin, "/v1/init"), strings.NewReader("{}"))
		request.Header.Set("Content-Type", "application/json")
		if response, err := c.HTTPClient().Do(request); err == nil {
			response.Body.Close()
			all.t.Fatalf("the request has ended with %s", response.Status)
		}

		start(c.Nodes[2])
		all.wantNoCluster()
	})
}

func TestInitOnAllNodesAtOnce(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		start(c.Nodes...)
		var commands sync.WaitGroup
		for _, n := range c.Nodes {
			commands.Go(func() { all.at(n).exits(0, "init", "has formed") })
		}
		commands.Wait()
		c.WaitReady()
		c.WaitAgreement()
	})
}

func TestInitFormsNothingBesideANodeWithData(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		start(c.Nodes...)
		all.exits(0, "init", formed)
		id := c.WaitReady().Status().ClusterID

		startEmpty(c.Nodes[0])
		c.WaitReady() // it rejoins without a command
		if c.Leader() != c.Nodes[2] {
			c.Transfer(c.Nodes[2])
		}

		startEmpty(c.Nodes[:2]...)
		time.Sleep(time.Second) // n3 rightly answers "formed already" until it notices its lost quorum
		all.at(c.Nodes[0]).exits(exit.Unavailable, "init", noLeader)
		c.Nodes[2].Kill()
		all.exits(exit.Unavailable, "init", " n3 at ")
		for _, n := range c.Nodes[:2] {
			if got := n.Status().ClusterID; got != "" && got != id {
				all.t.Errorf("%s is in a second cluster", n.ID)
			}
		}
	})
}

// As with the default endpoints on a node's host, only one of the client's addresses leads to a node.
func TestOneNodeTellsAClientOfInit(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		start(c.Nodes...)
		time.Sleep(time.Minute)
		for _, n := range c.Nodes {
			if err := all.connectError(n.Client, n.Host+":1"); strings.Count(err, `"holdfast init"`) != 1 {
				all.t.Errorf("a client of %s gets: %s", n.ID, err)
			}
		}
	})
}

// The nodes need not find a peer that is no initial member. That peer may have data, so the error must not call it empty.
func TestClientCallsOnlyInitialMembersEmpty(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		for _, n := range c.Nodes {
			n.Config.Cluster.Founders = 2
		}
		start(c.Nodes[:2]...)
		time.Sleep(time.Minute)

		if err := all.connectError(c.Endpoints()...); !strings.Contains(err, "all initial members are empty") {
			all.t.Errorf("a client gets: %s", err)
		}
	})
}

// In an outage of a cluster that has formed, init fails, and neither its error nor a client's advises it.
func TestOutageNeedsNoInit(t *testing.T) {
	for name, c := range map[string]struct {
		emptied, killed []int
		initError       string
	}{
		"two nodes are down":           {nil, []int{1, 2}, noLeader + ".*unreachable: n2"},
		"two nodes are empty":          {[]int{0, 1}, nil, noLeader + ".*Lost quorum"},
		"one is empty and one is down": {[]int{0}, []int{1}, noLeader},
		"one is empty and two down":    {[]int{0}, []int{1, 2}, "waiting for n2 at "},
	} {
		t.Run(name, func(t *testing.T) {
			beforeInit(t, 3, func(all operator, cluster *virtual.Cluster) {
				start(cluster.Nodes...)
				all.exits(0, "init", formed)
				cluster.WaitReady()
				for _, i := range slices.Concat(c.killed, c.emptied) {
					cluster.Nodes[i].Kill()
				}
				for _, i := range c.emptied {
					cluster.Nodes[i].WipeDisk()
					cluster.Nodes[i].Start()
				}
				time.Sleep(time.Minute)

				for _, n := range cluster.Running() {
					all.at(n).exits(exit.Unavailable, "init --timeout 1s", c.initError)
					if text := all.connectError(n.Client) + n.Status().Waiting; strings.Contains(text, "holdfast init") {
						t.Errorf("%s advises init: %s", n.ID, text)
					}
				}
			})
		})
	}
}

// formAndKill leaves the data of a formed cluster on nodes that do not run.
func (o operator) formAndKill() {
	o.t.Helper()
	start(o.c.Nodes...)
	o.exits(0, "init", formed)
	o.c.WaitReady()
	for _, n := range o.c.Nodes {
		n.Kill()
	}
}

// wantInitToAwaitALeader repeats init, and checks that a leader serves when it succeeds.
func (o operator) wantInitToAwaitALeader() {
	o.t.Helper()
	o.exits(0, "init", formedAlready)
	if o.c.Leader() == nil {
		o.t.Errorf("init at %s has succeeded without a leader", o.admins)
	}
}

func TestRepeatedInitWaitsForTheLeader(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		all.formAndKill()

		start(c.Nodes[0])
		var command sync.WaitGroup
		command.Go(all.wantInitToAwaitALeader)
		time.Sleep(20 * time.Second)
		start(c.Nodes[1])
		command.Wait()
	})
}

// awaitWinner returns a node within 1 ms after it has won an election. virtual.Eventually can be later than that.
func awaitWinner(t *testing.T, c *virtual.Cluster) *virtual.Node {
	t.Helper()
	for range virtual.Patience / time.Millisecond {
		for _, n := range c.Nodes {
			if n.Status().Role == cluster.RoleElected {
				return n
			}
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatal("no node has won an election")
	return nil
}

// A node that has won an election leads only once a quorum has stored its takeover.
func TestRepeatedInitWaitsForTheTakeover(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		all.formAndKill()
		for _, n := range c.Nodes {
			n.SetDiskLatency(10 * time.Millisecond)
		}

		start(c.Nodes...)
		winner := awaitWinner(all.t, c)
		for _, n := range c.Others(winner) {
			n.PauseDisk(time.Second) // the winner is still writing its first entry, so no follower has begun to
		}
		var follower *virtual.Node
		virtual.Eventually(all.t, func() error {
			for _, follower = range c.Others(winner) {
				if follower.Status().LeaderID == winner.ID {
					return nil
				}
			}
			return errors.New("no follower knows the winner")
		})

		var commands sync.WaitGroup
		for _, n := range []*virtual.Node{winner, follower} {
			commands.Go(func() {
				if err := n.Change("/v1/init", adminapi.Change{}); err == nil || !strings.Contains(err.Error(), takingOver) {
					all.t.Errorf("the route of %s returns %v", n.ID, err)
				}
			})
			commands.Go(func() { all.at(n).exits(exit.Unavailable, "init --timeout 1ms", takingOver) })
			commands.Go(all.at(n).wantInitToAwaitALeader)
		}
		commands.Wait()
	})
}

// The node with the wrong list cannot learn of an init on another node, so it goes on waiting for one.
func TestFailedInitNamesSwappedAddresses(t *testing.T) {
	for wrong := range 3 {
		t.Run(fmt.Sprint("n", wrong+1), func(t *testing.T) {
			beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
				confused := c.Nodes[wrong]
				peers := slices.Clone(confused.Config.Cluster.Peers)
				a, b := &peers[(wrong+1)%3], &peers[(wrong+2)%3]
				a.Addr, b.Addr = b.Addr, a.Addr
				confused.Config.Cluster.Peers = peers
				start(c.Nodes...)

				// The pattern ends with the last peer, so no advice follows it.
				want := confused.ID + ` \(it is waiting for n\d at [^;]*; n\d at [^;]*$`
				for _, n := range c.Others(confused) {
					all.at(n).exits(exit.Unavailable, "init --timeout 20s", want)
				}
			})
		})
	}
}

func TestJoinOnlyRefusesInit(t *testing.T) {
	beforeInit(t, 3, func(all operator, c *virtual.Cluster) {
		c.Nodes[1].Config.Cluster.JoinOnly = true
		start(c.Nodes...)
		all.at(c.Nodes[1]).exits(exit.Refused, "init", "--join-only")
		all.at(c.Nodes[0]).exits(exit.Unavailable, "init", "n2 .*--join-only")
	})
}
