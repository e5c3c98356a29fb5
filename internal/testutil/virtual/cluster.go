package virtual

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
)

// Config describes a cluster. The zero value is three running nodes with the default settings.
type Config struct {
	Nodes   int    // 0 means 3
	Name    string // empty means "test"
	TLS     bool   // every port uses TLS and requires a certificate
	Stopped bool   // the test starts the nodes
	Seed    uint64 // of the network's packet loss
	// Handshakes, if not nil, replaces TLS on the client ports.
	Handshakes *HandshakeModel
	// Tune changes each node's configuration.
	Tune func(*node.Config)
}

// Cluster is a set of nodes that share one peer list. Use it only from the test's goroutine.
type Cluster struct {
	Name  string
	Nodes []*Node
	Net   *memnet.Network

	t   *testing.T
	log *clustertest.Log // of all nodes on the network
	pki *pki             // nil without TLS

	handshakes *handshakes // nil without a HandshakeModel
}

// Run runs test in a new bubble, with a cluster that is ready unless cfg.Stopped is set.
func Run(t *testing.T, cfg Config, test func(*testing.T, *Cluster)) {
	t.Helper()
	bubble.Run(t, func(t *testing.T) {
		network := &Cluster{Net: memnet.New(cfg.Seed), t: t, log: &clustertest.Log{}}
		t.Cleanup(func() {
			if t.Failed() {
				const most = 24 << 10
				text := network.log.String()
				_, _ = io.WriteString(t.Output(), text[max(0, len(text)-most):])
			}
		})
		test(t, network.Neighbor(cfg))
	})
}

// Neighbor adds another cluster to the network. It needs a name of its own.
func (c *Cluster) Neighbor(cfg Config) *Cluster {
	c.t.Helper()
	c = &Cluster{Name: cmp.Or(cfg.Name, "test"), Net: c.Net, t: c.t, log: c.log}
	dir := bubble.TempDir(c.t)
	if cfg.TLS {
		c.pki = newPKI(c.t)
	}
	if cfg.Handshakes != nil {
		c.handshakes = newHandshakes(*cfg.Handshakes)
	}
	var peers []cluster.Peer
	for i := range cmp.Or(cfg.Nodes, 3) {
		n := newNode(c, fmt.Sprint("n", i+1))
		c.Nodes, peers = append(c.Nodes, n), append(peers, cluster.Peer{ID: n.ID, Addr: n.Peer})
	}
	for _, n := range c.Nodes {
		n.configure(filepath.Join(dir, n.ID), peers)
		if cfg.Tune != nil {
			cfg.Tune(&n.Config)
		}
		c.t.Cleanup(n.finish)
	}
	if !cfg.Stopped {
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitReady()
	}
	return c
}

// Others returns all nodes except the given one.
func (c *Cluster) Others(not *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == not })
}

// Leader returns the running node that leads in the highest term, or nil if there is none.
func (c *Cluster) Leader() (leader *Node) {
	var term uint64
	for _, n := range c.Running() {
		if s := n.Status(); s.Role == cluster.RoleLeader && s.Term > term {
			leader, term = n, s.Term
		}
	}
	return leader
}

// Running returns the nodes that run and are not frozen.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Running() })
}

// WaitLeader waits until a running node leads, other than the given ones.
func (c *Cluster) WaitLeader(except ...*Node) (leader *Node) {
	c.t.Helper()
	Eventually(c.t, func() error {
		if leader = c.Leader(); leader == nil || slices.Contains(except, leader) {
			return errors.New("no leader")
		}
		return nil
	})
	return leader
}

// Term waits for a leader and returns its term.
func (c *Cluster) Term() uint64 {
	c.t.Helper()
	return c.WaitLeader().Status().Term
}

// WaitReady waits until every running node is a ready voter and redirects clients to the same leader.
func (c *Cluster) WaitReady() (leader *Node) {
	c.t.Helper()
	Eventually(c.t, func() error {
		if leader = c.Leader(); leader == nil {
			return errors.New("no leader")
		}
		for _, n := range c.Running() {
			if err := n.Parts().Cluster.Ready(); err != nil {
				return fmt.Errorf("%s is not ready: %w", n.ID, err)
			}
			if n.Status().Epoch != leader.Status().Epoch {
				return fmt.Errorf("%s has not applied the Takeover of %s", n.ID, leader.ID)
			}
			want := leader.Config.Cluster
			if s := n.Status(); s.LeaderClientAddr != want.AdvertiseClientAddr || s.LeaderHTTPAddr != want.AdvertiseHTTPAddr {
				return fmt.Errorf("%s has its leader at %q and %q, but %s leads", n.ID, s.LeaderClientAddr, s.LeaderHTTPAddr, leader.ID)
			}
		}
		return nil
	})
	return leader
}

// WaitApplied waits until the node has applied every entry that the leader has applied by now.
func (c *Cluster) WaitApplied(n *Node) {
	c.t.Helper()
	want := c.WaitLeader().Status().AppliedIndex
	Eventually(c.t, func() error {
		if got := n.Status().AppliedIndex; got < want {
			return fmt.Errorf("%s has applied %d of %d entries", n.ID, got, want)
		}
		return nil
	})
	synctest.Wait() // Raft counts an entry as applied when it hands it to the state machine
}

// Voters returns the sorted IDs of the voters in the leader's configuration, such as "n1 n2 n3".
func (c *Cluster) Voters() string {
	c.t.Helper()
	var ids []string
	for _, m := range c.WaitLeader().Status().Members {
		if m.Voter {
			ids = append(ids, m.NodeID)
		}
	}
	slices.Sort(ids)
	return strings.Join(ids, " ")
}

// WaitAgreement waits until the running nodes have found by themselves, from now on, that all members' tables agree.
func (c *Cluster) WaitAgreement() {
	c.t.Helper()
	since := time.Now()
	Within(c.t, 3*time.Minute, func() error {
		for _, n := range c.Running() {
			if r := n.Parts().Replicas(); r.Groups != "" || !r.LastAgreement.After(since) {
				return fmt.Errorf("%s has found no agreement since %v: %+v", n.ID, since, r)
			}
		}
		return nil
	})
}

// CheckReplicas waits until the running nodes have applied the same entries, and compares their state. The nodes must come to
// the same result by themselves, and must never have reported a difference.
func (c *Cluster) CheckReplicas() {
	c.t.Helper()
	nodes := c.Running()
	Eventually(c.t, func() error {
		for _, n := range nodes[1:] { // a digest is too expensive to poll
			if got, want := n.Status().AppliedIndex, nodes[0].Status().AppliedIndex; got != want {
				return fmt.Errorf("%s has applied %d entries, and %s %d", n.ID, got, nodes[0].ID, want)
			}
		}
		first := nodes[0].Digest()
		for _, n := range nodes[1:] {
			d := n.Digest()
			if d.AppliedIndex != first.AppliedIndex || d.Configuration != first.Configuration {
				return fmt.Errorf("%s is at %+v, and %s at %+v", n.ID, d, nodes[0].ID, first)
			}
			if d.Digest != first.Digest {
				c.t.Fatalf("after the same %d entries %s has\n%+v\nand %s\n%+v", d.AppliedIndex, n.ID, n.Locks(""), nodes[0].ID, nodes[0].Locks(""))
			}
		}
		return nil
	})

	c.WaitAgreement()
	for _, n := range c.Nodes {
		if strings.Contains(n.Log(), "replicas differ") {
			c.t.Errorf("%s has reported that the replicas differ", n.ID)
		}
	}
}

// Isolate cuts a node off from the other nodes, until c.Net.Heal. Clients still reach it.
func (c *Cluster) Isolate(n *Node) {
	for _, other := range c.Others(n) {
		c.Net.Partition([]string{n.Host}, []string{other.Host})
	}
}
