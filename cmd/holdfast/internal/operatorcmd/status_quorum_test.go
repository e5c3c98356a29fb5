package operatorcmd

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// In each case every node answers the operator and the leader, and no log is many entries behind.
func TestStatusCountsOnlyVotersThatCouldTakeOver(t *testing.T) {
	for problem, fault := range map[string]func(c *virtual.Cluster, n2, n3 *virtual.Node){
		"n2 cannot reach n3, n3 cannot reach n2": func(c *virtual.Cluster, n2, n3 *virtual.Node) { c.Net.Cut(n2.Host, n3.Host) },
		"n3 has a slow disk":                     func(_ *virtual.Cluster, _, n3 *virtual.Node) { n3.SetDiskLatency(550 * time.Millisecond) },
	} {
		t.Run(problem, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				c.Transfer(c.Nodes[0])
				c.Leader().Dial().Lock("job", 60)
				all.exits(0, "status --expect-voters 3 -o json", `"failures_tolerated": 1`)

				fault(c, c.Nodes[1], c.Nodes[2])
				time.Sleep(3 * time.Second)
				all.exits(0, "status", "warning: "+problem+".*; failures that the cluster tolerates: 0$")
				all.exits(exit.Unavailable, "status --expect-voters 3", problem)
				all.at(c.Nodes[1]).exits(exit.Unavailable, "status --expect-voters 3", "n3.*tolerates: 0")

				c.Net.Heal()
				c.Nodes[2].SetDiskLatency(virtual.DiskLatency)
				all.exits(0, "status --expect-voters 3 --wait 10s")
			})
		})
	}
}

// Scripts use the check to decide whether a node may stop. Here, each node has just cached a list of healthy members.
func TestStatusDoesNotCountAVoterThatJustStopped(t *testing.T) {
	for fault, stop := range map[string]func(*virtual.Node){
		"stop":      (*virtual.Node).Stop,
		"kill":      (*virtual.Node).Kill,
		"power off": (*virtual.Node).PowerOff,
		"restart without peers": func(n *virtual.Node) {
			n.Kill()
			for _, peer := range n.Cluster().Others(n) {
				n.Cluster().Net.Cut(n.Host, peer.Host)
			}
			n.Start()
		},
	} {
		for name, tc := range map[string]struct{ victim, endpoints int }{
			"leader":            {0, 3},
			"follower":          {1, 3},
			"unlisted follower": {1, 1},
		} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				operate(t, func(o operator, c *virtual.Cluster) {
					o.admins = o.admins[:tc.endpoints]
					c.Transfer(c.Nodes[0])
					time.Sleep(time.Second)
					for _, n := range c.Nodes {
						n.Get("/v1/members")
					}

					stop(c.Nodes[tc.victim])
					o.exits(exit.Unavailable, "status --expect-voters 3 --wait 2s")
				})
			})
		}
	}
}

func TestStatusShowsAVoterThatReturnsDuringTheCheck(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		c.Transfer(c.Nodes[0])
		time.Sleep(time.Second)
		all.exits(0, "status --expect-voters 3")

		c.Nodes[1].Kill()
		var restart sync.WaitGroup
		defer restart.Wait()
		restart.Go(func() {
			time.Sleep(100 * time.Millisecond)
			c.Nodes[1].Start()
		})
		out := all.exits(0, "status --expect-voters 3 --wait 10s")
		if strings.Contains(out, "unreachable") {
			t.Errorf("the check passed with an outdated table:\n%s", out)
		}
	})
}

// An endpoint may be outdated or behind a firewall, so its silence proves nothing about the voters.
func TestStatusCountsVotersDespiteADeadEndpoint(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		c.Transfer(c.Nodes[0])
		time.Sleep(time.Second)
		n1, n2, n3 := all.admins[0], all.admins[1], all.admins[2]
		refusing := c.Nodes[2].Host + ":1"
		const silent = "silent.test:1"
		c.Net.Host("silent.test")
		c.Net.Cut(virtual.ClientHost, "silent.test")

		for _, tc := range []struct {
			endpoints []string
			within    time.Duration
		}{
			{[]string{n1, n2, n3}, freshMembersAfter},
			{[]string{n1, n2, n3, refusing}, freshMembersAfter},
			{[]string{n1, n2, refusing}, time.Second},
			{[]string{n1}, time.Second},
			{[]string{n1, n2, silent}, 3 * time.Second}, // --timeout passes only once
		} {
			start := time.Now()
			all.admins = tc.endpoints
			all.exits(0, "status --expect-voters 3")
			if took := time.Since(start); took >= tc.within {
				t.Errorf("with the endpoints %q, the check took %v, want less than %v", tc.endpoints, took, tc.within)
			}
		}
	})
}

func TestStatusNamesAHungDisk(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		hung := c.Leader()
		hung.Dial().Lock("job", 60)
		hung.PauseDisk(20 * time.Second)
		time.Sleep(10 * time.Second)
		reason := hung.ID + " is not ready: .*check its disk"
		all.exits(0, "status", reason, "warning: "+hung.ID+" has a slow disk")
		all.at(hung).exits(exit.Unavailable, "status", reason)
		all.exits(0, "status --expect-voters 3 --wait 20s")
	})
}

// The status of a joining node can be older than the leader's list of voters.
func TestExpectVotersAgreesWithTheRows(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		for node, want := range map[string]int{"n3": exit.Unavailable, "n4": exit.OK} { // a voter, and a spare node
			host := c.Net.Host(virtual.ClientHost)
			addr := virtual.ClientHost + ":808" + node[1:]
			ln, err := host.Listen(addr)
			if err != nil {
				all.t.Fatal(err)
			}
			joining := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/v1/status" {
					http.Error(w, "no leader", http.StatusServiceUnavailable)
					return
				}
				w.Header().Set("Content-Type", "application/json")
				_ = json.NewEncoder(w).Encode(adminapi.Status{Node: node, Cluster: "test", Role: "forming", NotReady: "not a member of a cluster yet"})
			})}
			go func() { _ = joining.Serve(ln) }()

			o := operator{all.t, c, []string{c.Nodes[0].Admin, c.Nodes[1].Admin, addr}}
			o.exits(want, "status --wait 5s --expect-voters 3", node+" is not ready: not a member")
			_ = joining.Close()
		}
	})
}
