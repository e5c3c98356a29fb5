package operatorcmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// undialableWithin is the time in which the manual promises a report.
const undialableWithin = 30 * time.Second

func wantServed(t *testing.T, n *virtual.Node, path string, texts ...string) {
	t.Helper()
	_, body := n.Get(path)
	for _, text := range texts {
		if !strings.Contains(body, text) {
			t.Errorf("%s of %s lacks %q:\n%s", path, n.ID, text, body)
		}
	}
}

func TestStatusNamesUndialableLinks(t *testing.T) {
	for name, tc := range map[string]struct {
		fault   func(c *virtual.Cluster, n1, n2, n3 *virtual.Node)
		peers   int // that n3 cannot dial
		warning string
		page    string // of n1
	}{
		"a firewall before every node": {func(c *virtual.Cluster, _, _, _ *virtual.Node) {
			for _, from := range c.Nodes {
				for _, to := range c.Others(from) {
					c.Net.DropDials(from.Host, to.Host)
				}
			}
		}, 2, `n1 at \S+ \(no answer\) or n2 at`, "n3 cannot dial n2. If one more node fails"},
		"one direction between the followers": {func(c *virtual.Cluster, _, n2, n3 *virtual.Node) {
			c.Net.RefuseDials(n3.Host, n2.Host)
		}, 1, `n2 at \S+ \(connection refused\), so`, "n3 cannot dial n2. If one more node fails"},
		"a node restarts and finds no peer": {func(c *virtual.Cluster, n1, n2, n3 *virtual.Node) {
			n3.Stop()
			c.Net.DropDials(n3.Host, n1.Host)
			c.Net.DropDials(n3.Host, n2.Host)
			n3.Start()
		}, 2, `n1 at .* or n2 at`, "n3 cannot reach n2. If one more node fails"},
	} {
		t.Run(name, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				t := all.t
				n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
				c.Transfer(n1)
				time.Sleep(time.Second) // until all links are open
				term := c.Term()

				tc.fault(c, n1, n2, n3)
				time.Sleep(undialableWithin)
				all.exits(0, "status", "warning: node n3 cannot dial "+tc.warning, "tolerates: 0$")
				all.exits(exit.Unavailable, "status --expect-voters 3 -o json", `"kind": "undialable"`)
				wantServed(t, n1, "/", "<h2>The next leader change may fail", tc.page)
				wantServed(t, n3, "/", "Node n3 cannot dial")
				wantServed(t, n1, "/metrics", "\nholdfast_failures_tolerated 0")
				wantServed(t, n3, "/metrics", fmt.Sprint("\nholdfast_peers_undialable ", tc.peers), "\nholdfast_ready 1")
				if c.Term() != term {
					t.Error("there was an election")
				}

				c.Net.Heal()
				all.exits(0, "status --expect-voters 3 --wait 10s")
				wantServed(t, n3, "/metrics", "\nholdfast_peers_undialable 0")
			})
		})
	}
}

func TestOtherFaultsMakeNoPeerUndialable(t *testing.T) {
	for name, fault := range map[string]func(c *virtual.Cluster){
		"rolling restart": func(c *virtual.Cluster) {
			for i, down := range []time.Duration{0, 2 * time.Second, 20 * time.Second} {
				c.Nodes[i].Stop()
				time.Sleep(down)
				c.Nodes[i].Start()
				c.WaitReady()
			}
		},
		"frozen node": func(c *virtual.Cluster) {
			c.Nodes[2].Freeze()
			time.Sleep(undialableWithin)
			c.Nodes[2].Thaw()
		},
		"slow link": func(c *virtual.Cluster) {
			c.Net.SetLatency(c.Nodes[1].Host, c.Nodes[2].Host, time.Second)
			time.Sleep(undialableWithin)
		},
	} {
		t.Run(name, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				c.Transfer(c.Nodes[0])
				time.Sleep(time.Second)
				fault(c)
				time.Sleep(5 * time.Second)
				for _, n := range c.Nodes {
					if strings.Contains(n.Log(), "cannot dial") {
						all.t.Errorf("%s has reported an undialable peer", n.ID)
					}
				}
			})
		})
	}
}

// A recreated pod pings its peers at once, while their DNS caches still have its old address.
func TestRestartedPodIsUndialableOnlyAfterTheDNSCacheTime(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		leader, pod := c.Nodes[0], c.Nodes[2]
		c.Transfer(leader)
		pod.Stop()
		c.Net.RefuseDials(leader.Host, pod.Host)
		pod.Config.Admin.ReadyDelay = 35 * time.Second
		pod.Start()

		time.Sleep(pod.Config.Admin.ReadyDelay)
		if strings.Contains(leader.Log(), "cannot dial") {
			all.t.Error("a stale DNS cache was reported as an undialable peer")
		}

		time.Sleep(undialableWithin)
		all.exits(0, "status", "warning: node n1 cannot dial n3")
	})
}
