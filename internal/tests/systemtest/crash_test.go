package systemtest

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// After kill -9 the next leader serves within one election, without a timeout or a split vote.
func TestCrashIsNoticedAtOnce(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		cfg                       Config
		loaded, restarts, oneDown bool
	}{
		"idle":                   {},
		"followers' logs differ": {loaded: true},
		"TLS":                    {cfg: Config{TLS: true}},
		"restarted at once":      {restarts: true},
		"five nodes":             {cfg: Config{Nodes: 5}, loaded: true},
		"five nodes, one silent": {cfg: Config{Nodes: 5}, oneDown: true},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, tc.cfg, func(t *testing.T, c *Cluster) {
				old, term, limit := c.Leader(), c.Term(), 2*Prompt
				if tc.loaded {
					c.Others(old)[0].SetDiskLatency(2 * DiskLatency)
					loadtest.Loop{}.Start(t, c.Client())
					time.Sleep(5 * Prompt)
					limit += Prompt
				}
				if tc.oneDown {
					c.Others(old)[0].PowerOff()
					limit += heartbeatTimeout / 2 // two polls wait for it
				}
				killed := time.Now()
				old.Kill()
				if tc.restarts {
					old.Start()
				}
				c.WaitLeader(old).Dial().Lock("job", 5)
				elapsed(t, "the first grant", killed, 0, limit)
				if c.Term() != term+1 {
					t.Fatalf("term %d after %d", c.Term(), term)
				}
			})
		})
	}
}

// Closed connections and refused ports cause no election while a quorum hears the leader.
func TestWrongSuspicionDeposesNoLeader(t *testing.T) {
	t.Parallel()
	reject := func(c *Cluster, a *Node, others ...*Node) {
		for _, b := range others {
			c.Net.Reject(a.Host, b.Host)
			c.Net.Reject(b.Host, a.Host)
			c.Net.Reset(a.Host, b.Host)
		}
	}
	for name, tc := range map[string]struct {
		nodes int
		lasts time.Duration
		fault func(c *Cluster, leader *Node, followers []*Node)
	}{
		"the first link is rejected":  {3, 2 * time.Second, func(c *Cluster, l *Node, f []*Node) { reject(c, l, f[0]) }},
		"the second link is rejected": {3, 2 * time.Second, func(c *Cluster, l *Node, f []*Node) { reject(c, l, f[1]) }},
		"two links of four":           {5, 2 * time.Second, func(c *Cluster, l *Node, f []*Node) { reject(c, l, f[:2]...) }},
		"all connections are reset": {3, time.Second, func(c *Cluster, l *Node, f []*Node) {
			c.Net.Reset(l.Host, f[0].Host)
			c.Net.Reset(l.Host, f[1].Host)
		}},
		"the proxy of all links restarts": {3, Prompt, func(c *Cluster, l *Node, f []*Node) {
			reject(c, l, f...)
			reject(c, f[0], f[1])
		}},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Nodes: tc.nodes}, func(t *testing.T, c *Cluster) {
				leader, term := c.Leader(), c.Term()
				tc.fault(c, leader, c.Others(leader))
				time.Sleep(tc.lasts)
				c.Net.Heal()
				time.Sleep(time.Second)
				if c.WaitReady() != leader || c.Term() != term {
					t.Fatalf("%s leads in term %d, after %s in term %d", c.Leader().ID, c.Term(), leader.ID, term)
				}
				for _, n := range c.Nodes {
					if strings.Contains(n.Log(), "seen the leader crash") {
						t.Errorf("%s has logged a crash", n.ID)
					}
				}
			})
		})
	}
}
