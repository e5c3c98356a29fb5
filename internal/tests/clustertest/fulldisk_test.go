//go:build integration

package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// TestFullDisk checks that a leader with a full disk exits with a clear error, that the others continue
// and lose nothing, and that the node rejoins once there is space.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	disk := NewDisk(t, 80)
	// The log has a few megabytes preallocated. A snapshot has none, and is due soon.
	c := New(t, 3, "--snapshot-interval", "200ms", "--snapshot-threshold", "50")
	node := c.Nodes[0]
	node.Dir = disk.Path("n1")
	c.Start()
	c.WaitReady()
	// Restart the other nodes until the one with the small disk is the leader.
	for c.WaitLeader() != node {
		leader := c.WaitLeader()
		leader.Stop()
		leader.Start()
		c.WaitReady()
	}
	conn := node.Dial()
	token := conn.Lock("job", 250)

	disk.Fill()
	// Every acknowledged grant must survive.
	type grant struct {
		key   string
		token uint64
	}
	acquired := []grant{{"job", token}}
	const together = 20
	for asked := 0; !node.proc.Ended(); asked += together {
		var raw []byte
		for i := asked; i < asked+together; i++ {
			raw, _ = wire.AppendRequest(raw, &wire.Request{Op: wire.OpAcquire, Lease: 250, Owner: uint64(i), Text: fmt.Appendf(nil, "%0500d", i)})
		}
		if _, err := conn.Write(raw); err != nil {
			break
		}
		for range together {
			r, err := conn.ReadReply(Patience)
			if err != nil || r.Op != wire.OpAcquired {
				break
			}
			acquired = append(acquired, grant{fmt.Sprintf("%0500d", r.Owner), r.Token})
		}
	}
	if code := node.WaitExit(); code != 70 {
		t.Errorf("with a full disk the node exited with code %d, want 70", code)
	}
	if log := node.Log(); !strings.Contains(log, "no space left on device") {
		t.Errorf("the node does not say that its disk is full")
	}
	t.Logf("%d locks were granted before the end", len(acquired))
	after := c.WaitReady().Dial()
	for _, g := range append(acquired[:1], acquired[max(1, len(acquired)-1000):]...) {
		if s := after.Query(g.key); s.Token != g.token {
			t.Fatalf("%s says %+v after its leader's disk was full, want token %d", strings.TrimLeft(g.key, "0"), s, g.token)
		}
	}
	disk.Free()
	node.Start()
	c.WaitReady()
	c.WaitApplied(node)
}
