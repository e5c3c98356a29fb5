//go:build integration

package clustertest

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// TestLeaderPaused checks that a leader that was paused and resumed expires no lease early and grants
// nothing, whatever is buffered in its sockets.
func TestLeaderPaused(t *testing.T) {
	t.Parallel()
	c := Start(t, 3)
	old := c.WaitLeader()
	conn := old.Dial()
	sent := time.Now()
	token := conn.Lock("job", 5)
	waiter := old.Dial()
	waiterOwner := waiter.Queue("job", 60, 5, 1)
	late := old.Dial()

	old.Pause()
	c.WaitReady()
	// These requests stay in the paused leader's socket buffers.
	late.Send(wire.Request{Op: wire.OpAcquire, Lease: 5, Owner: 7, Text: []byte("free")},
		wire.Request{Op: wire.OpRelease, Owner: 8, Token: token, Text: []byte("job")})
	if s := c.Query("job"); s.Token != token || time.Duration(s.RemainingMS)*time.Millisecond < 5*time.Second-time.Since(sent) {
		t.Fatalf("while the old leader is frozen the lock says %+v, want token %d", s, token)
	}
	taken := c.Obtain("free", 60)
	old.Continue()

	// The old leader must execute neither its waiter nor the buffered requests. They are redirected, or
	// their sessions end.
	for conn, owners := range map[*Conn][]uint64{waiter: {waiterOwner}, late: {7, 8}} {
		for range owners {
			r, err := conn.ReadReply(replyWait)
			if errors.Is(err, os.ErrDeadlineExceeded) || err == nil && r.Op != wire.OpMoved && r.Op != wire.OpTimeout {
				t.Fatalf("the thawed leader answered %v, %v", r, err)
			}
		}
	}
	c.WaitReady()
	if s := c.Query("free"); s.Token != taken {
		t.Fatalf("the lock taken meanwhile says %+v, want token %d", s, taken)
	}
	next := c.Obtain("job", 5)
	if took := time.Since(sent); next <= token || took < 5*time.Second {
		t.Fatalf("the lease of 5 s and token %d ended after %v with token %d", token, took, next)
	}
}

// TestFrozenNodeReadsRenewalsFirst pauses a node for longer than a lease. A renewal that waited in the
// socket must still succeed, because the pause does not count against the lease.
func TestFrozenNodeReadsRenewalsFirst(t *testing.T) {
	t.Parallel()
	node := Start(t, 1).Nodes[0]
	holder, waiter := node.Dial(), node.Dial()
	token := holder.Lock("job", 4)
	owner := waiter.Queue("job", 60, 5, 1)
	node.Pause()
	frozen := time.Now()
	raw, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpKeep, Lease: 4, Owner: 3, Token: token, Text: []byte("job")})
	holder.SendRaw(raw)
	At(frozen.Add(5 * time.Second))
	node.Continue()
	holder.Expect(wire.OpKept, 3)
	if op := holder.Release("job", token); op != wire.OpReleased {
		t.Fatalf("release: %c", op)
	}
	waiter.Expect(wire.OpAcquired, owner)
}
