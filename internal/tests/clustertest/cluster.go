package clustertest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// Cluster is a set of nodes that share one peer list.
type Cluster struct {
	Name  string
	Nodes []*Node
	Flags []string // given to every node
	HTTP  bool     // the nodes serve the HTTP API; set it before Start

	t           testing.TB
	proxied     bool          // see StartProxied
	directPeers bool          // with proxied: only the client ports have proxies
	cut         map[path]bool // paths that are cut between nodes

	clientTLS   *tls.Config // nil if the client ports are plain
	clientFlags []string    // the same credentials, for commands that use the client port
}

// New prepares a cluster of nodes n1, n2, ... without starting them. When the test ends, every process
// is killed, and if the test failed the nodes' logs are printed.
func New(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	return newCluster(t, &Cluster{Flags: flags}, size)
}

func newCluster(t testing.TB, c *Cluster, size int) *Cluster {
	t.Helper()
	c.Name, c.t, c.cut = "test", t, map[path]bool{}
	dir := t.TempDir()
	for i := range size {
		id := fmt.Sprintf("n%d", i+1)
		n := &Node{ID: id, Dir: filepath.Join(dir, id), t: t, c: c, log: &Log{}}
		port := testport.Reserve(t, 3)
		n.Client, n.Peer, n.Admin = testport.Addr(port), testport.Addr(port+1), testport.Addr(port+2)
		if c.proxied {
			n.interpose()
		}
		c.Nodes = append(c.Nodes, n)
	}
	t.Cleanup(c.finish)
	return c
}

// Start creates a cluster, starts its nodes and waits until all are ready.
func Start(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	c := New(t, size, flags...)
	c.Start()
	c.WaitReady()
	return c
}

// StartHTTP is Start for nodes that also serve the HTTP API.
func StartHTTP(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	c := newCluster(t, &Cluster{Flags: flags, HTTP: true}, size)
	c.Start()
	c.WaitReady()
	return c
}

// Start starts all nodes of a cluster that has never run.
func (c *Cluster) Start() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if c.HTTP {
			n.HTTP = testport.Addr(testport.Reserve(c.t, 1))
		}
		n.Start()
	}
}

// binary returns the nodes' program. Only proxied clusters, which run under load, get the race detector,
// because it makes a start four times as expensive.
func (c *Cluster) binary() string {
	c.t.Helper()
	return binary(c.t, c.proxied)
}

func (c *Cluster) peers() string {
	var list []string
	for _, n := range c.Nodes {
		list = append(list, n.ID+"="+n.peerAddr())
	}
	return strings.Join(list, ",")
}

// For returns a view of the cluster that reports failures to the subtest t. Start and stop nodes only
// through the original cluster.
func (c *Cluster) For(t testing.TB) *Cluster {
	view := *c
	view.t, view.Nodes = t, nil
	for _, n := range c.Nodes {
		node := *n
		node.t, node.c = t, &view
		view.Nodes = append(view.Nodes, &node)
	}
	return &view
}

// finish kills the remaining nodes, and prints the logs if the test failed.
func (c *Cluster) finish() {
	for _, n := range c.Nodes {
		if n.running {
			n.proc.Kill()
			n.ended()
		}
		n.closeProxies()
	}
	if !c.t.Failed() {
		return
	}
	var text Log
	for _, n := range c.Nodes {
		dump(&text, n.ID, n.log)
	}
	_, _ = io.WriteString(c.t.Output(), text.String())
}

// Endpoints returns the client addresses of all nodes, in the format of --endpoints.
func (c *Cluster) Endpoints() string {
	var list []string
	for _, n := range c.Nodes {
		list = append(list, n.Advertised())
	}
	return strings.Join(list, ",")
}

// CLI starts a holdfast command against this cluster.
func (c *Cluster) CLI(args ...string) *Process {
	c.t.Helper()
	return StartProcess(c.t, c.cliEnv(), Binary(c.t), args...)
}

// cliEnv returns the environment that points a holdfast command at this cluster.
func (c *Cluster) cliEnv() []string {
	var admins []string
	for _, n := range c.Nodes {
		admins = append(admins, n.Admin)
	}
	return []string{"HOLDFAST_ENDPOINTS=" + c.Endpoints(), "HOLDFAST_ADMIN_ENDPOINTS=" + strings.Join(admins, ",")}
}

// Leader returns the node that reports being leader in the highest term, or nil if there is none.
func (c *Cluster) Leader() *Node {
	var leader *Node
	var term uint64
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		if s, err := n.Status(); err == nil && s.Role == "leader" && s.Term > term {
			leader, term = n, s.Term
		}
	}
	return leader
}

// WaitLeader waits until a running node is the leader.
func (c *Cluster) WaitLeader() (leader *Node) {
	c.t.Helper()
	Eventually(c.t, func() error {
		if leader = c.Leader(); leader == nil {
			return errors.New("no leader")
		}
		return nil
	})
	return leader
}

// WaitReady waits until every running node is ready and redirects clients to the same leader.
func (c *Cluster) WaitReady() (leader *Node) {
	c.t.Helper()
	Eventually(c.t, func() error {
		leader = c.Leader()
		if leader == nil {
			return errors.New("no leader")
		}
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			s, err := n.Status()
			switch {
			case err != nil:
				return err
			case !s.Ready:
				return fmt.Errorf("%s is not ready: %s", n.ID, s.NotReady)
			case s.Leader.ClientAddr != leader.Advertised():
				return fmt.Errorf("%s names %q as its leader, not %s", n.ID, s.Leader.ClientAddr, leader.ID)
			}
		}
		return nil
	})
	return leader
}

// WaitApplied waits until the node has applied every entry that the leader has applied.
func (c *Cluster) WaitApplied(n *Node) {
	c.t.Helper()
	Eventually(c.t, func() error {
		leader := c.Leader()
		if leader == nil {
			return errors.New("no leader")
		}
		want, err := leader.Status()
		if err != nil {
			return err
		}
		got, err := n.Status()
		if err == nil && got.AppliedIndex < want.AppliedIndex {
			err = fmt.Errorf("%s has applied %d of %d entries", n.ID, got.AppliedIndex, want.AppliedIndex)
		}
		if err == nil && got.Replaying { // Raft counts an entry as applied before the table has it
			err = fmt.Errorf("%s has not replayed its log", n.ID)
		}
		return err
	})
}

// WaitVoters waits until the leader's configuration has exactly these voters, such as "n1 n2 n3".
func (c *Cluster) WaitVoters(want string) {
	c.t.Helper()
	Eventually(c.t, func() error {
		leader := c.Leader()
		if leader == nil {
			return errors.New("no leader")
		}
		s, err := leader.Status()
		if got := voters(s); err == nil && got != want {
			err = fmt.Errorf("the voters are %s, not %s", got, want)
		}
		return err
	})
}

// Others returns all nodes except the given one.
func (c *Cluster) Others(not *Node) (others []*Node) {
	for _, n := range c.Nodes {
		if n != not {
			others = append(others, n)
		}
	}
	return others
}

// status is Status, but fails the test if the node does not respond.
func (n *Node) status() adminapi.Status {
	n.t.Helper()
	s, err := n.Status()
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}
