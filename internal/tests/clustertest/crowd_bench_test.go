//go:build integration

package clustertest

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// BenchmarkCrowdedKey measures a bystander's acquires while n connections hold and watch one key, and another
// holder joins it every second. The watchers fetch every page, but do not parse them.
func BenchmarkCrowdedKey(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			leader := Start(b, 3, "--max-sessions-per-address", "0").Leader()
			var crowd []net.Conn
			for range n {
				crowd = append(crowd, joinCrowd(b, leader))
			}
			for _, conn := range crowd {
				go watchCrowd(conn)
			}
			bystander := leader.Dial()
			var latencies []time.Duration
			for joined := time.Now(); b.Loop(); time.Sleep(time.Millisecond) {
				if time.Since(joined) > time.Second {
					joinCrowd(b, leader)
					joined = time.Now()
				}
				start := time.Now()
				token := bystander.Lock("other", 10)
				latencies = append(latencies, time.Since(start))
				bystander.Release("other", token)
			}
			slices.Sort(latencies)
			for name, i := range map[string]int{"p50": len(latencies) / 2, "p99": len(latencies) * 99 / 100, "max": len(latencies) - 1} {
				b.ReportMetric(latencies[i].Seconds()*1000, name+"-ms")
			}
		})
	}
}

// joinCrowd returns a connection that holds the crowded key.
func joinCrowd(b *testing.B, leader *Node) net.Conn {
	conn, err := net.Dial("tcp", leader.Client)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = conn.Close() })
	frames, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version2, Text: []byte("crowd")})
	frames, _ = wire.AppendRequest(frames, &wire.Request{Op: wire.OpAcquireExt, Owner: 1, Text: []byte("crowded"),
		Limit: wire.Unlimited, WaitMS: 10_000, LeaseMS: 600_000})
	_, err = conn.Write(frames)
	var reply wire.Reply
	for replies := wire.NewReplyReader2(conn); err == nil && (reply.Op == 0 || reply.Op == wire.OpWelcome); {
		err = replies.Read(&reply)
	}
	if reply.Op != wire.OpGranted {
		b.Fatalf("join: %c, %v", reply.Op, err)
	}
	return conn
}

// watchCrowd follows the holders of the crowded key until the connection is closed.
func watchCrowd(conn net.Conn) {
	replies := wire.NewReplyReader2(conn)
	for page := (wire.Reply{}); ; {
		req := wire.Request{Op: wire.OpHolders, Owner: 2, Text: []byte("crowded"), Token: page.Token}
		if page.Token == 0 {
			req.HoldersVersion, req.WaitMS = page.HoldersVersion, 200_000
		}
		frame, _ := wire.AppendRequest(nil, &req)
		if _, err := conn.Write(frame); err != nil || replies.Read(&page) != nil {
			return
		}
	}
}
