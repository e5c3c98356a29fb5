package systemtest

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// TestComplaints checks for bugs that users have reported in other lock services. The reports are named
// in parentheses.
func TestComplaints(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, *Node){
		"a lease does not run while its owner waits (etcd 9921)":          leaseStartsWithGrant,
		"a retried release does not end a newer grant (etcd 22082)":       retriedRelease,
		"similar keys do not disturb each other (etcd website 710)":       similarKeys,
		"a waiter whose session closed does not stall (Redisson 4595)":    closedWaiter,
		"a waiter whose machine lost its power does not stall":            vanishedWaiter,
		"a waiter that gave up, among others, does not stall":             cancelledWaiters,
		"an undeliverable grant is released at once":                      orphan,
		"a waiter that timed out keeps no place and the rest keep theirs": timedOutWaiter,
		"queries, pings and rejected requests do not extend a lease":      leaseNotExtended,
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) { test(t, c.Nodes[0]) })
		})
	}
}

func leaseStartsWithGrant(t *testing.T, node *Node) {
	const lease, queued = 3 * time.Second, 4 * time.Second
	holder, waiter := node.Dial(), node.Dial()
	token := holder.Lock("job", 30)
	begin := time.Now()
	owner := waiter.Queue("job", 60, uint8(lease/time.Second), 1)
	time.Sleep(queued)
	release(holder, "job", token)
	r := waiter.Expect(wire.OpAcquired, owner)
	if waited := time.Duration(r.WaitedMS) * time.Millisecond; waited < queued-Prompt || waited > time.Since(begin) {
		t.Fatalf("waited_ms is %d after %v in the queue", r.WaitedMS, time.Since(begin))
	}
	if rest := remaining(waiter.Query("job")); rest < lease-Prompt {
		t.Fatalf("%v remain of a lease of %v that has just begun", rest, lease)
	}
	time.Sleep(lease - 2*Prompt)
	keep(waiter, "job", r.Token, 5)
}

func retriedRelease(t *testing.T, node *Node) {
	first, second := node.Dial(), node.Dial()
	old := first.Lock("retry", 30)
	owner := second.Queue("retry", 60, 30, 1)
	release := wire.Request{Op: wire.OpRelease, Owner: 77, Token: old, Text: []byte("retry")}
	first.Send(release)
	first.Expect(wire.OpReleased, 77)
	token := second.Expect(wire.OpAcquired, owner).Token
	// Resend the same bytes on old and new sessions, as a client that lost the reply would.
	for _, c := range []*Conn{first, second, node.Dial()} {
		c.Send(release)
		c.Expect(wire.OpNotHeld, 77)
	}
	if s := first.Query("retry"); s.Token != token {
		t.Fatalf("the newer grant %d says %+v", token, s)
	}
	if op := first.Keep("retry", old, 200); op != wire.OpNotHeld {
		t.Fatalf("keep of the old token: %c", op)
	}
	second.Release("retry", token)
}

func similarKeys(t *testing.T, node *Node) {
	c := node.Dial()
	long := strings.Repeat("a", 512)
	keys := []string{
		"a", "a/", "a/b", "a//b", "A", "a ", " a", "a\x00", "a\r", "ä", "a\u0308", "/", "*", "a*", "a%2F", long, long[:511], long[:511] + "b",
	}
	tokens := map[string]uint64{}
	for _, key := range keys {
		tokens[key] = c.Lock(key, 60) // must be free, whichever others are held
	}
	waiter := node.Dial()
	owner := waiter.Queue("a/", 60, 60, 1)
	if op := c.Release("a", tokens["a/"]); op != wire.OpNotHeld {
		t.Fatalf("release of one key with the token of another: %c", op)
	}
	delete(tokens, "a")
	c.Release("a", c.Query("a").Token)
	waiter.Quiet()
	for key, token := range tokens {
		s := c.Query(key)
		want := 0
		if key == "a/" {
			want = 1
		}
		if s.Token != token || int(s.Waiters) != want {
			t.Fatalf("%.20q says %+v, want token %d and %d waiters", key, s, token, want)
		}
		if key != "a/" {
			c.Release(key, token)
		}
	}
	c.Release("a/", tokens["a/"])
	waiter.Release("a/", waiter.Expect(wire.OpAcquired, owner).Token)
}

func closedWaiter(t *testing.T, node *Node) {
	holder, dead, next := node.Dial(), node.Dial(), node.Dial()
	token := holder.Lock("closed-waiter", 60)
	dead.Queue("closed-waiter", 200, 60, 1)
	owner := next.Queue("closed-waiter", 200, 60, 2)
	_ = dead.Close()
	awaitWaiters(t, Prompt, holder, "closed-waiter", 1)
	holder.Release("closed-waiter", token)
	next.Release("closed-waiter", next.Expect(wire.OpAcquired, owner).Token)
}

// vanishedWaiter simulates a machine that has lost power: it closes nothing and acknowledges nothing,
// not even the grant of its first acquire.
func vanishedWaiter(t *testing.T, node *Node) {
	holder, machine := node.Dial(), node.Cluster().Net.Host("waiter")
	token := holder.Lock("job", 60)
	cl := node.Cluster().Client(client.WithDialer(machine.Dial))
	for range 3 {
		cl.Submit("job", client.WithWait(200*time.Second), client.WithLease(time.Minute))
	}
	awaitWaiters(t, Prompt, holder, "job", 3)
	machine.Vanish()
	release(holder, "job", token)
	awaitWaiters(t, tcp.DeadPeerTimeout+Prompt, holder, "job", 0)
}

func cancelledWaiters(t *testing.T, node *Node) {
	holder := node.Dial()
	token := holder.Lock("cancelled", 60)
	c := node.Dial()
	var owners []uint64
	for i := range 10 {
		owners = append(owners, c.Queue("cancelled", 200, 60, uint32(i+1)))
	}
	for i := 0; i < 10; i += 2 { // every other waiter, including the head
		c.Send(wire.Request{Op: wire.OpCancel, Owner: owners[i]})
		c.Expect(wire.OpTimeout, owners[i])
	}
	holder.Release("cancelled", token)
	for i := 1; i < 10; i += 2 {
		r := c.Expect(wire.OpAcquired, owners[i])
		c.Release("cancelled", r.Token)
	}
}

// orphan checks that sessions that send an acquire and disconnect leave no grant behind.
func orphan(t *testing.T, node *Node) {
	node.SetDiskLatency(Prompt / 4) // each session has closed before its grant is committed
	for i := range 50 {
		c := node.Dial()
		c.Send(wire.Request{Op: wire.OpAcquire, Wait: 100, Lease: 200, Owner: uint64(i), Text: []byte("job")})
		_ = c.Conn.(interface{ SetLinger(int) error }).SetLinger(0)
		_ = c.Close()
	}
	begin := time.Now()
	answer(node.Dial(), wire.Request{Op: wire.OpAcquire, Wait: 100, Lease: 2, Text: []byte("job")}, wire.OpAcquired)
	elapsed(t, "the next grant", begin, 0, 2*Prompt)
}

func timedOutWaiter(t *testing.T, node *Node) {
	holder, c := node.Dial(), node.Dial()
	token := holder.Lock("timed-out", 60)
	begin := time.Now()
	first := c.Queue("timed-out", 1, 60, 1)
	second := c.Queue("timed-out", 60, 60, 2)
	c.Expect(wire.OpTimeout, first)
	elapsed(t, "a timeout", begin, time.Second, time.Second+Prompt)
	again := c.Queue("timed-out", 60, 60, 2) // at the tail
	holder.Release("timed-out", token)
	c.Release("timed-out", c.Expect(wire.OpAcquired, second).Token)
	c.Release("timed-out", c.Expect(wire.OpAcquired, again).Token)
}

// leaseNotExtended sends such requests until just before the lease ends, which it must then do on time.
func leaseNotExtended(t *testing.T, node *Node) {
	const lease = 2 * time.Second
	holder, other := node.Dial(), node.Dial()
	sent := time.Now()
	token := holder.Lock("job", uint8(lease/time.Second))
	for ; time.Since(sent) < lease-5*Prompt; time.Sleep(3 * Prompt) {
		for _, c := range []*Conn{holder, other} {
			heldBy(t, c, "job", token)
			c.Quiet()
			answer(c, wire.Request{Op: wire.OpAcquire, Lease: 200, Text: []byte("job")}, wire.OpTimeout)
			answer(c, wire.Request{Op: wire.OpKeep, Token: token - 1, Lease: 200, Text: []byte("job")}, wire.OpNotHeld)
		}
	}
	other.Expect(wire.OpAcquired, other.Queue("job", 60, 5, 1))
	elapsed(t, "the next grant", sent, lease, lease+Prompt)
}
