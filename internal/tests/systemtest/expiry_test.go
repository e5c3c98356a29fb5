package systemtest

import (
	"fmt"
	"testing"
	"time"

	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// TestExpiry lets more leases expire at once than fit into one log entry. Each key has a waiter, whose grant
// shows when the lease ended.
func TestExpiry(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		expire(t, c.Nodes[0], 5*c.Nodes[0].Config.FrontEnd.MaxBatchOps)
	})
}

func expire(t *testing.T, node *Node, keys int) {
	const kept = 3 // every third is renewed once, halfway
	holder, waiter := node.Dial(), node.Dial()
	key := func(i int) []byte { return []byte(fmt.Sprint("key", i)) }
	lease := func(i int) uint8 { return uint8(1 + i%2) }

	var acquires, waits, keeps []wire.Request
	for i := range keys {
		owner := uint64(i)
		acquires = append(acquires, wire.Request{Op: wire.OpAcquire, Lease: lease(i), Owner: owner, Text: key(i)})
		waits = append(waits, wire.Request{Op: wire.OpAcquire, Wait: 60, Lease: 1, Owner: owner, Text: key(i)})
	}
	tokens := make([]uint64, keys)
	from, to := make([]time.Time, keys), make([]time.Time, keys) // each lease starts between the two
	sent := time.Now()
	holder.Send(acquires...)
	for range keys {
		r := holder.Next()
		if r.Op != wire.OpAcquired {
			t.Fatalf("got %v", r)
		}
		tokens[r.Owner], from[r.Owner], to[r.Owner] = r.Token, sent, time.Now()
	}
	waiter.Send(waits...)
	time.Sleep(500 * time.Millisecond)
	renewed := time.Now()
	for i := 0; i < keys; i += kept {
		keeps = append(keeps, wire.Request{Op: wire.OpKeep, Lease: lease(i), Owner: uint64(i), Token: tokens[i], Text: key(i)})
	}
	holder.Send(keeps...)
	for range keeps {
		r := holder.Next()
		if r.Op != wire.OpKept {
			t.Fatalf("a keep within the lease got %v", r)
		}
		from[r.Owner], to[r.Owner] = renewed, time.Now()
	}
	for range keys {
		r := waiter.Next()
		if r.Op != wire.OpAcquired || r.Token <= tokens[r.Owner] {
			t.Fatalf("got %v with token %d after %d", r, r.Token, tokens[r.Owner])
		}
		length := time.Duration(lease(int(r.Owner))) * time.Second
		elapsed(t, "the end of a lease", from[r.Owner], length, to[r.Owner].Sub(from[r.Owner])+length+Prompt)
	}
}
