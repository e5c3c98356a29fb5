package systemtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/testutil/spectest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// The states of a key, by the column headers of the specification.
const (
	free       = "free"
	held       = "held"
	queued     = "held, others wait"
	queueFull  = "queue full"
	serverFull = "server full"
	follower   = "not the leader"
)

var states = []string{free, held, queued, queueFull, serverFull, follower}

// Limits of the node under test, small enough to be reached.
const (
	maxWaitersPerKey = 2
	maxGrants        = 6
)

// cell is one request on a key in one state.
type cell struct {
	*testing.T
	node    *Node
	state   string
	key     string
	holder  *Conn  // session that acquired the key; nil if it is free
	token   uint64 // of its grant
	owner   uint64 // of its acquire
	lease   uint8
	sent    time.Time // just before the acquire was sent
	waiting []waiter
	c       *Conn // the unused session that sends the request
}

// waiter is a queued acquire and its session.
type waiter struct {
	c     *Conn
	owner uint64
}

const otherToken = 1 // below any token that was ever granted

// withNode runs test on a single node or, for the state follower, on one of three whose peers never start.
func withNode(t *testing.T, state string, tune func(*frontend.Config), test func(*testing.T, *Node)) {
	cfg := single(tune)
	if state == follower {
		cfg.Nodes, cfg.Stopped = 3, true
	}
	Run(t, cfg, func(t *testing.T, c *Cluster) {
		if cfg.Stopped {
			c.Nodes[0].Start()
		}
		test(t, c.Nodes[0])
	})
}

// newCell puts a key into the given state. For "server full" the key is held and other keys fill the table.
func newCell(t *testing.T, n *Node, state string, lease uint8) *cell {
	x := &cell{T: t, node: n, state: state, key: "matrix", lease: lease, c: n.Dial()}
	if state == follower || state == free {
		return x
	}
	x.holder = n.Dial()
	x.owner, x.sent = newOwner(), time.Now()
	x.holder.Send(wire.Request{Op: wire.OpAcquire, Lease: lease, Owner: x.owner, Text: []byte(x.key)})
	x.token = x.holder.Expect(wire.OpAcquired, x.owner).Token
	for i := range map[string]int{queued: 1, queueFull: maxWaitersPerKey}[state] {
		c := n.Dial()
		x.waiting = append(x.waiting, waiter{c, c.Queue(x.key, 60, 30, uint32(i+1))})
	}
	if state == serverFull {
		for i := range maxGrants - 1 {
			x.holder.Lock(fmt.Sprintf("%s/%d", x.key, i), 60)
		}
	}
	return x
}

func (x *cell) acquire(wait uint8, owner uint64, key string) wire.Request {
	return wire.Request{Op: wire.OpAcquire, Wait: wait, Lease: 30, Owner: owner, Text: []byte(key)}
}

// granted expects a grant of the key to this owner, and its release to work.
func (x *cell) granted(c *Conn, owner uint64) {
	x.Helper()
	r := c.Expect(wire.OpAcquired, owner)
	if r.Token <= x.token {
		x.Fatalf("token %d after %d: tokens must rise", r.Token, x.token)
	}
	s := c.Query(x.key)
	if s.Token != r.Token || s.Holder != owner || s.RemainingMS == 0 || s.RemainingMS > 30_000 {
		x.Fatalf("after the grant of %d to %d the key says %+v", r.Token, owner, s)
	}
	if op := c.Release(x.key, r.Token); op != wire.OpReleased {
		x.Fatalf("release: %c", op)
	}
}

// untouched expects the holder's grant and the queue to be unchanged.
func (x *cell) untouched() {
	x.Helper()
	if x.state == follower {
		return
	}
	s := x.node.Dial().Query(x.key)
	if s.Token != x.token || s.Holder != x.owner || int(s.Waiters) != len(x.waiting) {
		x.Fatalf("token %d holder %d waiters %d, want %d %d %d", s.Token, s.Holder, s.Waiters, x.token, x.owner, len(x.waiting))
	}
	if x.token != 0 && s.RemainingMS > uint32(x.lease)*1000 {
		x.Fatalf("%d ms remain of a lease of %d s", s.RemainingMS, x.lease)
	}
	for _, w := range x.waiting {
		w.c.Quiet()
	}
}

// answered sends the request and expects this reply, and nothing else to change.
func (x *cell) answered(req wire.Request, op wire.Op) Reply {
	x.Helper()
	req.Owner = newOwner()
	sent := time.Now()
	x.c.Send(req)
	r := x.c.Expect(op, req.Owner)
	elapsed(x, "a reply", sent, 0, Prompt)
	x.untouched()
	return r
}

// handedOver expects the waiters to be granted the key in order, each after the previous one has
// released it.
func (x *cell) handedOver() {
	x.Helper()
	for len(x.waiting) > 0 {
		w := x.waiting[0]
		x.waiting = x.waiting[1:]
		x.granted(w.c, w.owner)
	}
	if s := x.holder.Query(x.key); s.Token != 0 {
		x.Fatalf("after the last release the key says %+v", s)
	}
}

// TestMatrix checks every cell of the table in wire/PROTOCOL.md. It also fails if a cell is specified but not
// tested, tested but not specified, or reworded.
func TestMatrix(t *testing.T) {
	t.Parallel()
	limits := func(c *frontend.Config) { c.MaxWaitersPerKey, c.MaxGrants = maxWaitersPerKey, maxGrants }
	table := spectest.Table(t, "11. Request × key state")
	tested := map[string]bool{}
	for _, row := range table[1:] {
		for i, state := range states {
			if table[0][i+1] != state {
				t.Fatalf("column %d of the specification is %q, the test's is %q", i+1, table[0][i+1], state)
			}
			says := row[i+1]
			find := matrix[row[0]][state]
			tested[row[0]+"|"+state] = true
			switch {
			case says == "" && find.check == nil:
				continue
			case find.check == nil:
				t.Errorf("%s on a key that is %s is specified (%s) and not tested", row[0], state, says)
				continue
			case find.says != says:
				t.Errorf("%s, %s: the specification says %q, the test checks %q", row[0], state, says, find.says)
				continue
			}
			t.Run(row[0]+"/"+state, func(t *testing.T) {
				lease := uint8(30)
				if row[0] == "lease runs out" {
					lease = 2
				}
				withNode(t, state, limits, func(t *testing.T, n *Node) { find.check(newCell(t, n, state, lease)) })
			})
		}
	}
	for request, cells := range matrix {
		for state := range cells {
			if !tested[request+"|"+state] {
				t.Errorf("%s on a key that is %s is tested and not specified", request, state)
			}
		}
	}
}
