package systemtest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestLeaderKilled follows one lock through kill -9 of the leader, that node's return, and a restart of
// all three nodes.
func TestLeaderKilled(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		holder, waiter := c.Leader().Dial(), c.Leader().Dial()
		sent := time.Now()
		token := holder.Lock("job", 200)
		owner := holder.Query("job").Holder
		waiter.Queue("job", 100, 200, 1)

		old, leader := killLeader(t, c)
		waiter.Closed(Prompt) // its outcome is indeterminate: the session ends without a reply
		conn, next := leader.Dial(), leader.Dial()
		if s := heldBy(t, conn, "job", token); s.Holder != owner || s.Waiters != 0 || remaining(s) < 200*time.Second-time.Since(sent) {
			t.Fatalf("after the failover the lock says %+v, want holder %d and an empty queue", s.Reply, owner)
		}
		keep(conn, "job", token, 201)
		nextOwner := next.Queue("job", 100, 202, 1)
		release(conn, "job", token)
		second := next.Expect(wire.OpAcquired, nextOwner).Token
		if second <= token {
			t.Fatalf("token %d after %d", second, token)
		}

		old.Start()
		c.WaitApplied(old)
		if l := old.Locks(""); len(l.Locks) != 1 || l.Locks[0].Token != fmt.Sprint(second) || !l.Stale {
			t.Fatalf("the node that came back has %+v, want token %d", l, second)
		}

		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		conn = c.WaitReady().Dial()
		if s := heldBy(t, conn, "job", second); s.Holder != nextOwner {
			t.Fatalf("after the restart of all nodes the holder is %d, want %d", s.Holder, nextOwner)
		}
		if third := conn.Lock("other", 5); third <= second {
			t.Fatalf("token %d after the restart of all nodes, %d before", third, second)
		}
		release(conn, "job", second)
	})
}

// Every follower redirects every request to the leader, and then closes the session cleanly.
func TestFollowersRedirect(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		leader, key := c.Leader(), []byte("job")
		reqs := []wire.Request{
			{Op: wire.OpAcquire, Owner: 1, Lease: 1, Text: key}, {Op: wire.OpAcquire, Owner: 2, Wait: 9, Lease: 1, Text: key},
			{Op: wire.OpRelease, Owner: 3, Token: 1, Text: key}, {Op: wire.OpKeep, Owner: 4, Token: 1, Lease: 1, Text: key},
			{Op: wire.OpQuery, Owner: 5, Text: key}, {Op: wire.OpPing, Owner: 6},
		}
		for _, n := range c.Others(leader) {
			conn, sent := n.Dial(), time.Now()
			conn.Send(reqs...)
			for _, req := range reqs {
				if r := conn.Expect(wire.OpMoved, req.Owner); r.Text != leader.Client {
					t.Fatalf("%s sends clients to %q, the leader is at %s", n.ID, r.Text, leader.Client)
				}
			}
			elapsed(t, "the redirects", sent, 0, Prompt)
			conn.Closed(Patience)
			elapsed(t, "the end of the session", sent, closeGrace, closeGrace+Prompt)
		}
	})
}

// A planned leader change redirects every waiter to the new leader without an election timeout, and the lock
// stays held throughout.
func TestPlannedLeaderChange(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Cluster, *Node){
		"stop":     func(_ *Cluster, old *Node) { old.Stop() },
		"transfer": func(c *Cluster, old *Node) { c.Transfer(c.Others(old)[0]) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				old, term := c.Leader(), c.Term()
				token := old.Dial().Lock("job", 60)
				conns, owners := make([]*Conn, 3), make([]uint64, 3)
				for i := range conns {
					conns[i] = old.Dial()
					owners[i] = conns[i].Queue("job", 60, 5, uint32(i+1))
				}
				change(c, old)
				leader := c.Leader()
				if leader == nil || leader == old || c.Term() != term+1 {
					t.Fatalf("term %d after %d, or no other leader yet", c.Term(), term)
				}
				for i, conn := range conns {
					if r := conn.Expect(wire.OpMoved, owners[i]); r.Text != leader.Client {
						t.Fatalf("the waiter is sent to %q, the leader is at %s", r.Text, leader.Client)
					}
					conns[i] = leader.Dial()
					owners[i] = conns[i].Queue("job", 60, 5, uint32(i+1))
				}
				release(leader.Dial(), "job", token)
				for i, conn := range conns {
					r := conn.Expect(wire.OpAcquired, owners[i])
					if r.Token <= token {
						t.Fatalf("token %d after %d", r.Token, token)
					}
					token = r.Token
					release(conn, "job", token)
				}
			})
		})
	}
}

// A lease survives several leader changes and never expires early. Each change may delay its end by the outage
// and one tick interval.
func TestFailoversWithinOneLease(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		const lease = 30 * time.Second
		conn, sent := c.Leader().Dial(), time.Now()
		token := conn.Lock("job", uint8(lease/time.Second))
		late := Prompt
		for i := range 3 {
			killed := time.Now()
			old, leader := killLeader(t, c)
			late += time.Since(killed) + tickInterval
			rest := remaining(heldBy(t, leader.Dial(), "job", token))
			if due := lease - time.Since(sent); rest < due || rest > due+late {
				t.Fatalf("after failover %d %v of the lease remain, want %v and at most %v more", i+1, rest, due, late)
			}
			old.Start()
			c.WaitReady()
		}
		conn = c.Leader().Dial()
		conn.Queue("job", 60, 5, 1)
		if r := conn.Await(Patience); r.Op != wire.OpAcquired || r.Token <= token {
			t.Fatalf("got %v with token %d after %d", r, r.Token, token)
		}
		elapsed(t, "the end of the lease", sent, lease, lease+late)
	})
}

// A leader that has been replaced without knowing it expires no lease early and grants nothing, whatever its
// clients have sent meanwhile.
func TestDeposedLeaderGrantsNothing(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]struct{ begin, end func(*Cluster, *Node) }{
		"frozen":  {func(_ *Cluster, n *Node) { n.Freeze() }, func(_ *Cluster, n *Node) { n.Thaw() }},
		"cut off": {(*Cluster).Isolate, func(c *Cluster, _ *Node) { c.Net.Heal() }},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				const lease = 20 * time.Second
				old, term := c.Leader(), c.Term()
				waiter, late, sent := old.Dial(), old.Dial(), time.Now()
				token := late.Lock("job", uint8(lease/time.Second))
				waiter.Queue("job", 60, 5, 1)

				fault.begin(c, old)
				began := time.Now()
				late.Send(wire.Request{Op: wire.OpAcquire, Lease: 5, Owner: 7, Text: []byte("free")},
					wire.Request{Op: wire.OpRelease, Owner: 8, Token: token, Text: []byte("job")})
				conn := failover(t, c, old, term).Dial()
				outage := time.Since(began)
				if rest := remaining(heldBy(t, conn, "job", token)); rest < lease-time.Since(sent) {
					t.Fatalf("%v of the lease remain, %v after its start", rest, time.Since(sent))
				}
				taken := conn.Lock("free", 60)
				fault.end(c, old)
				movedOrClosed(t, waiter)
				movedOrClosed(t, late)

				conn = c.WaitReady().Dial()
				heldBy(t, conn, "free", taken)
				conn.Queue("job", 60, 5, 1)
				if r := conn.Await(Patience); r.Op != wire.OpAcquired || r.Token <= token {
					t.Fatalf("got %v with token %d after %d", r, r.Token, token)
				}
				elapsed(t, "the end of the lease", sent, lease, lease+outage+tickInterval+Prompt)
			})
		})
	}
}

// movedOrClosed requires that a node that has lost its leadership sends nothing but redirects, and ends the
// session.
func movedOrClosed(t *testing.T, conn *Conn) {
	t.Helper()
	for {
		r, err := conn.ReadReply(heartbeatTimeout + 2*closeGrace)
		if errors.Is(err, os.ErrDeadlineExceeded) || err == nil && r.Op != wire.OpMoved {
			t.Fatalf("a node that does not lead answered %v, %v", r, err)
		}
		if err != nil {
			return
		}
	}
}

// Nothing is granted without a quorum, a pending acquire is redirected or disconnected, and the lock is unchanged
// once the quorum is back.
func TestNoQuorum(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		leader := c.Leader()
		conn := leader.Dial()
		token := conn.Lock("job", 60)
		for _, n := range c.Others(leader) {
			n.Kill()
		}
		conn.Send(wire.Request{Op: wire.OpAcquire, Lease: 5, Owner: 9, Text: []byte("other")})
		Within(t, heartbeatTimeout+Prompt, func() error {
			if leader.Status().Role == cluster.RoleLeader {
				return errors.New("a node without a quorum leads")
			}
			return nil
		})
		movedOrClosed(t, conn)
		if code, body := leader.Get("/readyz?verbose"); code != http.StatusServiceUnavailable || !strings.Contains(body, "leader") {
			t.Fatalf("readyz without a quorum: %d %q", code, body)
		}
		if code, body := leader.Get("/livez"); code != http.StatusOK {
			t.Fatalf("livez without a quorum: %d %q", code, body)
		}
		for _, n := range c.Others(leader) {
			n.Start()
		}
		heldBy(t, c.WaitReady().Dial(), "job", token)
	})
}
