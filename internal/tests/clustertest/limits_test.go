//go:build integration

package clustertest

import (
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// These tests and those of bad input need real sockets, which the front end reads with epoll.

// TestCapacity reaches the limits of total waiters, sessions, and in-flight requests.
func TestCapacity(t *testing.T) {
	t.Parallel()
	c := startOnTransport(t, "--max-waiters", "2", "--max-sessions", "6", "--max-inflight-per-session", "8")
	node := c.Nodes[0]
	holder, conn := node.Dial(), node.Dial()
	for _, key := range []string{"a", "b", "c"} {
		holder.Lock(key, 60)
	}
	first := conn.Queue("a", 60, 1, 1)
	conn.Queue("b", 60, 1, 1)
	if r := conn.Ask(wire.Request{Op: wire.OpAcquire, Wait: 60, Lease: 1, Text: []byte("c")}); r.Op != wire.OpBusy {
		t.Fatalf("a third waiter got %v", r)
	}
	conn.Send(wire.Request{Op: wire.OpCancel, Owner: first})
	conn.Expect(wire.OpTimeout, first)
	conn.Queue("c", 60, 1, 1) // the cancel freed a slot

	// A session over the limit is closed at its first request. The others are unaffected.
	for range 4 {
		node.Dial().Quiet()
	}
	extra := node.Dial()
	extra.Send(wire.Request{Op: wire.OpPing, Owner: 1})
	extra.Closed(replyWait)
	conn.Quiet()

	// A session at its in-flight limit gets backpressure: the server stops reading and resumes later. No
	// request is lost or rejected.
	var reqs []wire.Request
	for i := range 200 {
		reqs = append(reqs, wire.Request{Op: wire.OpQuery, Owner: uint64(i), Text: []byte("a")})
	}
	holder.Send(reqs...)
	seen := map[uint64]bool{}
	for range reqs {
		r := holder.Next()
		if r.Op != wire.OpState || seen[r.Owner] {
			t.Fatalf("got %v", r)
		}
		seen[r.Owner] = true
	}
}

// TestFramesInPieces sends frames full of 0x0A bytes, one byte at a time. The header is binary, so the
// server must parse it by length and not search it for a newline.
func TestFramesInPieces(t *testing.T) {
	t.Parallel()
	c := startOnTransport(t).Nodes[0].Dial()
	const owner = 0x0a0a0a0a0a0a0a0a
	bytewise := func(r wire.Request) {
		t.Helper()
		raw, err := wire.AppendRequest(nil, &r)
		if err != nil {
			t.Fatal(err)
		}
		for i := range raw {
			c.SendRaw(raw[i : i+1])
		}
	}
	bytewise(wire.Request{Op: wire.OpAcquire, Wait: 10, Lease: 10, Owner: owner, Text: []byte("k")})
	token := c.Expect(wire.OpAcquired, owner).Token
	bytewise(wire.Request{Op: wire.OpAcquire, Wait: 10, Lease: 10, Owner: owner + 1, Text: []byte("k")})
	bytewise(wire.Request{Op: wire.OpRelease, Owner: owner + 2, Token: 0x0a0a0a0a0a0a0a0a, Text: []byte("k")})
	c.Expect(wire.OpNotHeld, owner+2)
	bytewise(wire.Request{Op: wire.OpKeep, Lease: 10, Owner: owner + 3, Token: token, Text: []byte("k")})
	c.Expect(wire.OpKept, owner+3)
	bytewise(wire.Request{Op: wire.OpCancel, Owner: owner + 1})
	c.Expect(wire.OpTimeout, owner+1)
	bytewise(wire.Request{Op: wire.OpQuery, Owner: owner + 4, Text: []byte("k")})
	if s := c.Expect(wire.OpState, owner+4); s.Token != token || s.Holder != owner {
		t.Fatalf("got %+v", s)
	}
}

// A waiter whose process was killed does not stall the queue (Redisson 4595).
func TestKilledWaiterLeavesTheQueue(t *testing.T) {
	t.Parallel()
	c := startOnTransport(t)
	holder, next := c.Nodes[0].Dial(), c.Nodes[0].Dial()
	token := holder.Lock("job", 200)
	proc := c.CLI(append([]string{"acquire", "job", "--wait", "200s", "--lease", "60s"}, c.clientFlags...)...)
	Eventually(t, func() error { return waiters(holder.Query("job"), 1) })
	owner := next.Queue("job", 200, 60, 2)
	proc.Kill()
	Eventually(t, func() error { return waiters(holder.Query("job"), 1) })
	holder.Release("job", token)
	next.Expect(wire.OpAcquired, owner)
}

// The kernel ends the session of a machine that has lost power: it closes nothing and acknowledges nothing, not
// even the grant of its first acquire.
func TestVanishedWaiterLeavesTheQueue(t *testing.T) {
	t.Parallel()
	node := startOnTransport(t).Nodes[0]
	holder, dead := node.Dial(), node.Dial()
	token := holder.Lock("job", 200)
	for i := range uint32(3) {
		dead.Queue("job", 200, 60, i+1)
	}
	dead.Vanish()
	holder.Release("job", token)
	Eventually(t, func() error { return waiters(holder.Query("job"), 0) })
}
