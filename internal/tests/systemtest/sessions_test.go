package systemtest

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/internal/verify"
	"github.com/holdfast-lock/holdfast/wire"
)

// A session that stalls is closed exactly at its timeout, and does not delay a good client meanwhile.
func TestStalledSessionsAreClosed(t *testing.T) {
	t.Parallel()
	frame, err := wire.AppendRequest(nil, &wire.Request{Op: wire.OpAcquire, Lease: 60, Owner: 5, Text: bytes.Repeat([]byte("d"), 40)})
	check(t, err)
	const timeout = time.Second
	for name, stall := range map[string]func(*Conn){
		"silent":        func(*Conn) {},
		"partial frame": func(c *Conn) { c.Quiet(); c.SendRaw(frame[:5]) },
		"byte by byte": func(c *Conn) {
			c.Quiet()
			go func() {
				for i := range frame {
					_, _ = c.Write(frame[i : i+1]) // fails once the node has closed
					time.Sleep(timeout / 10)
				}
			}()
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, single(func(c *frontend.Config) { c.FirstFrameTimeout, c.FrameTimeout = timeout, timeout }), func(t *testing.T, c *Cluster) {
				idle := c.Nodes[0].Dial()
				idle.Quiet()
				callers, begin := loadtest.Loop{Period: Prompt}.Start(t, c.Client()), time.Now()
				conn := c.Nodes[0].Dial()
				stall(conn)
				conn.Closed(Patience)
				elapsed(t, "the end of the session", begin, timeout, timeout+Prompt)
				if gap, errs := callers.LongestGap(begin), callers.Stop(); gap > 2*Prompt || len(errs) > 0 {
					t.Errorf("a good client had no grant for %v, and the errors %v", gap, errs)
				}
				time.Sleep(10 * timeout) // a session that has sent a frame may stay idle
				idle.Quiet()
			})
		})
	}
}

// TestReleaseWakesReadersTogether counts the log entries that hold a writer's release and the grants of
// the readers behind it.
func TestReleaseWakesReadersTogether(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		const count = 1000
		leader := c.Leader()
		writer := leader.Dial()
		readers, _ := leader.Dial2()
		token := writer.Lock("job", 255)
		for i := range uint64(count) {
			readers.Send(wire.Request{Op: wire.OpAcquireExt, Owner: i, WaitMS: 60_000, LeaseMS: 60_000, Limit: wire.Unlimited, Text: []byte("job")})
		}
		awaitWaiters(t, Prompt, writer, "job", count)
		released := time.Now()
		release(writer, "job", token)
		for i := range uint64(count) {
			if r := readers.Expect(wire.OpGranted, i); r.Slot != uint32(i) {
				t.Fatalf("reader %d has slot %d", i, r.Slot)
			}
		}
		elapsed(t, "the last grant", released, 0, Prompt)
		leader.Stop()
		log, _ := loadtest.Executed(t, leader.Config.Cluster.DataDir)
		if len(log) != 2+count {
			t.Fatalf("the log has %d operations, want the writer's 2 and %d grants", len(log), count)
		}
		if entries := slices.CompactFunc(log[1:], func(a, b verify.Done) bool { return a.Index == b.Index }); len(entries) > 2 {
			t.Errorf("%d commits woke the readers, want at most 2", len(entries))
		}
	})
}
