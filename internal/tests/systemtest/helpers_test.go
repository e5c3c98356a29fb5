package systemtest

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

type (
	Conn  = clustertest.Conn
	Reply = clustertest.Reply
)

var newOwner = clustertest.NewOwner

// The defaults from which the tests derive their bounds.
var (
	tickInterval     = frontend.DefaultConfig().TickInterval
	closeGrace       = frontend.DefaultConfig().CloseGrace
	heartbeatTimeout = cluster.DefaultConfig().HeartbeatTimeout
)

const (
	// peerTimeout is the default of --peer-timeout.
	peerTimeout = 2 * time.Second
	// clientBackoff is the Go client's longest pause between two searches for the leader during an election, and
	// the time for the search and the request.
	clientBackoff = 100*time.Millisecond + 2*Prompt
)

var (
	seedFlag  = flag.Uint64("seed", 1, "first seed of the tests with random choices")
	seedsFlag = flag.Uint64("seeds", 1, "number of seeds for each test with random choices")
)

// forSeeds runs a subtest with a new cluster for each seed.
func forSeeds(t *testing.T, cfg Config, test func(t *testing.T, c *Cluster, seed uint64)) {
	for i := range *seedsFlag {
		cfg.Seed = *seedFlag + i
		t.Run(fmt.Sprint("seed ", cfg.Seed), func(t *testing.T) {
			Run(t, cfg, func(t *testing.T, c *Cluster) { test(t, c, cfg.Seed) })
		})
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// single configures a cluster of one node, with the front end's limits changed by tune.
func single(tune func(*frontend.Config)) Config {
	return Config{Nodes: 1, Tune: func(c *node.Config) { tune(&c.FrontEnd) }}
}

// elapsed requires that the time since begin is from least to most.
func elapsed(t testing.TB, what string, begin time.Time, least, most time.Duration) {
	t.Helper()
	if took := time.Since(begin); took < least || took > most {
		t.Fatalf("%s after %v, want %v to %v", what, took, least, most)
	}
}

// failover waits for a leader other than old, which was lost just now in the given term, and checks the time.
func failover(t *testing.T, c *Cluster, old *Node, term uint64) *Node {
	t.Helper()
	lost := time.Now()
	leader := c.WaitLeader(old)
	elapsed(t, "a new leader", lost, 0, FailoverLimit(leader.Status().Term-term))
	return leader
}

// killLeader kills the leader and returns it with its successor.
func killLeader(t *testing.T, c *Cluster) (old, next *Node) {
	t.Helper()
	old, term := c.WaitLeader(), c.Term()
	old.Kill()
	return old, failover(t, c, old, term)
}

// answer is Conn.Ask for a request that must be answered with op.
func answer(c *Conn, req wire.Request, op wire.Op) Reply {
	req.Owner = newOwner()
	c.Send(req)
	return c.Expect(op, req.Owner)
}

// enqueue sends a request that must wait, and returns its owner.
func enqueue(c *Conn, req wire.Request) uint64 {
	req.Owner = newOwner()
	c.Send(req)
	c.Quiet()
	return req.Owner
}

// release releases a grant that must be held.
func release(c *Conn, key string, token uint64) {
	answer(c, wire.Request{Op: wire.OpRelease, Token: token, Text: []byte(key)}, wire.OpReleased)
}

// keep renews a grant that must be held.
func keep(c *Conn, key string, token uint64, lease uint8) {
	answer(c, wire.Request{Op: wire.OpKeep, Token: token, Lease: lease, Text: []byte(key)}, wire.OpKept)
}

// heldBy requires that the key is held with this token, or is free if token is 0.
func heldBy(t testing.TB, c *Conn, key string, token uint64) Reply {
	t.Helper()
	s := c.Query(key)
	if s.Token != token {
		t.Fatalf("%s says %+v, want token %d", key, s.Reply, token)
	}
	return s
}

// awaitWaiters waits until the key has this many waiters.
func awaitWaiters(t testing.TB, limit time.Duration, c *Conn, key string, want int) {
	t.Helper()
	Within(t, limit, func() error {
		if got := c.Query(key).Waiters; int(got) != want {
			return fmt.Errorf("%d waiters, want %d", got, want)
		}
		return nil
	})
}

func remaining(r Reply) time.Duration { return time.Duration(r.RemainingMS) * time.Millisecond }
