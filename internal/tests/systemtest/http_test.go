package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// acquireOverHTTP follows redirects, and returns the final status, address and body as one text.
func acquireOverHTTP(n *Node, request string) string {
	c := n.Cluster()
	resp, err := c.HTTPClient().Post(c.URL(n.HTTP, "/v1/acquire"), "application/json", strings.NewReader(request))
	code, body, err := ReadResponse(resp, err)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(code, " from ", resp.Request.URL.Host, " ", body)
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("got %s, want %q in it", text, part)
		}
	}
}

// Every node names the leader's HTTP address, and sends an acquire there.
func TestHTTPRedirects(t *testing.T) {
	t.Parallel()
	for name, secured := range map[string]bool{"plain": false, "TLS": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{TLS: secured}, func(t *testing.T, c *Cluster) {
				leader := c.Leader()
				for _, n := range c.Nodes {
					contains(t, acquireOverHTTP(n, `{"key":"`+n.ID+`"}`), "200 from "+leader.HTTP)
					var s adminapi.Status
					if n.GetJSON("/v1/status", &s); s.HTTPAddr != n.HTTP || s.Leader.HTTPAddr != leader.HTTP {
						t.Errorf("%s reports HTTP at %q, and at the leader %q", n.ID, s.HTTPAddr, s.Leader.HTTPAddr)
					}
					if code, _ := n.Get("/v1/leader"); (code == http.StatusOK) != (n == leader) {
						t.Errorf("/v1/leader of %s: %d; the leader is %s", n.ID, code, leader.ID)
					}
				}
			})
		})
	}
}

// A request that waits at a leader that is stopped moves on to the next one.
func TestHTTPWaiterFollowsTheLeader(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		old := c.Leader()
		conn := old.Dial()
		token := conn.Lock("job", 255)
		waiter := make(chan string, 1)
		go func() { waiter <- acquireOverHTTP(old, `{"key":"job","wait":"1h"}`) }()
		awaitWaiters(t, Prompt, conn, "job", 1)
		old.Stop()
		leader := c.WaitLeader()
		release(leader.Dial(), "job", token)
		contains(t, <-waiter, "200 from "+leader.HTTP)
	})
}

// Followers notice when a node returns with another HTTP address, or with none.
func TestHTTPAddressChanges(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		n := c.Leader()
		n.HTTP = n.Host + ":8080"
		for _, addr := range []string{n.HTTP, ""} {
			n.Stop()
			n.Config.Cluster.AdvertiseHTTPAddr = addr
			n.Start()
			c.WaitReady()
			c.Transfer(n)
			if got := acquireOverHTTP(c.Others(n)[0], `{"key":"job"}`); addr != "" {
				contains(t, got, "200 from "+addr)
			} else {
				contains(t, got, "503 from ", n.ID+", has advertised no HTTP address")
			}
		}
	})
}

// A caller follows a follower of "prod" to an address at which "staging" answers, and gets no lock there.
func TestHTTPRedirectToAnotherCluster(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1, Name: "staging"}, func(t *testing.T, staging *Cluster) {
		wrong := staging.Nodes[0]
		prod := staging.Neighbor(Config{Name: "prod", Tune: func(c *node.Config) { c.Cluster.AdvertiseHTTPAddr = wrong.HTTP }})
		contains(t, acquireOverHTTP(prod.Others(prod.Leader())[0], `{"key":"job"}`), "412 from "+wrong.HTTP, "wrong_cluster")
		heldBy(t, wrong.Dial(), "job", 0)
	})
}

// TestOperatorsView checks what the admin API of each node reports about a lock.
func TestOperatorsView(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		leader := c.Leader()
		holder := leader.Dial()
		answer(holder, wire.Request{Op: wire.OpHello, Version: wire.Version, Text: []byte("host/batch/1")}, wire.OpHelloOK)
		token := fmt.Sprint(holder.Lock("jobs/1", 60))
		leader.Dial().Queue("jobs/1", 60, 5, 1)

		l := leader.Locks("?prefix=jobs/&limit=10")
		if l.Stale || l.Total != 1 || l.Truncated || len(l.Locks) != 1 {
			t.Fatalf("the leader lists %+v", l)
		}
		if got := l.Locks[0]; got.Key != "jobs/1" || got.Token != token || got.HolderLabel != "host/batch/1" ||
			got.HolderAddr != holder.LocalAddr().String() || got.RemainingMS < 60_000-Prompt.Milliseconds() || got.RemainingMS > 60_000 ||
			got.Waiters == nil || *got.Waiters != 1 {
			t.Fatalf("the leader lists %+v", got)
		}
		var s adminapi.Status
		if leader.GetJSON("/v1/status", &s); s.Grants != 1 || s.Waiters != 1 || s.Sessions != 2 || s.Leader.Node != leader.ID || s.Leader.AdminAddr != leader.Admin {
			t.Fatalf("the leader's status is %+v", s)
		}
		for _, n := range c.Others(leader) {
			c.WaitApplied(n)
			if l := n.Locks(""); !l.Stale || l.LeaderAdminAddr != leader.Admin || len(l.Locks) != 1 || l.Locks[0].Token != token || l.Locks[0].Waiters != nil {
				t.Fatalf("%s lists %+v", n.ID, l)
			}
		}
		_, metrics := leader.Get("/metrics")
		contains(t, metrics, "\nholdfast_leader 1\n", "\nholdfast_grants 1\n", "\nholdfast_waiters 1\n", "\n"+`holdfast_members{suffrage="voter"} 3`+"\n")
	})
}
