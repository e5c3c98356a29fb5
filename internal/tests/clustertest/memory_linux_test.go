//go:build integration

package clustertest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// BenchmarkBreakAMillion takes a million read locks with 64-byte keys in pods of 1 GiB, and breaks them by prefix
// while a bystander locks and unlocks. Run it with -benchtime 1x.
func BenchmarkBreakAMillion(b *testing.B) {
	const grants = 999_999 // leaves the bystander one
	c := startWithMemory(b, 1024, func(*Node) {})
	for b.Loop() {
		leader := c.Leader()
		if n := flood(b, leader, "host/app/1234", grants, func(i int) wire.Request {
			return wire.Request{Op: wire.OpAcquireExt, Text: fmt.Appendf(nil, "a/%062d", i), Limit: wire.Unlimited, LeaseMS: 3_600_000}
		}); n != grants {
			b.Fatalf("only %d locks fit", n)
		}
		bystander, begin := leader.Dial(), time.Now()
		var longest time.Duration
		cli := c.CLI("break", "--now", "--prefix", "a/", "--yes")
		for ; !cli.Ended(); time.Sleep(time.Millisecond) {
			start := time.Now()
			token := bystander.Lock("other", 10)
			longest = max(longest, time.Since(start))
			bystander.Release("other", token)
		}
		b.ReportMetric(time.Since(begin).Seconds(), "break-s")
		b.ReportMetric(longest.Seconds()*1000, "bystander-max-ms")
		b.ReportMetric(float64(peakMiB(b, leader)), "leader-peak-MiB")
		if left := leader.Locks("").Total; left != 0 {
			b.Fatalf("%d locks are left: %s", left, cli.Err)
		}
	}
}

// BenchmarkLoadBesideAMillion compares the working tree with the last release, in pods of 1 GiB that hold a million locks.
// The load lasts a minute, so each node hashes its table once. Short leases on new keys meanwhile change all
// shards, which a view forces the table to copy. Run it with -benchtime 1x.
func BenchmarkLoadBesideAMillion(b *testing.B) {
	const grants, rounds = 1_000_000, 3
	last := lastRelease(b)
	measure := func(b *testing.B, program string) {
		c := startWithMemory(b, 1024, func(n *Node) { n.Program = program }, "--max-grants", "2000000")
		if n := flood(b, c.Leader(), "host/app/1234", grants, func(i int) wire.Request {
			return wire.Request{Op: wire.OpAcquireExt, Text: fmt.Appendf(nil, "a/%062d", i), Limit: 1, LeaseMS: 3_600_000}
		}); n != grants {
			b.Fatalf("only %d locks fit", n)
		}

		load := c.CLI("bench", "--clients", "256", "--duration", "1m", "-o", "json")
		for tick := time.Tick(250 * time.Millisecond); !load.Ended(); <-tick {
			flood(b, c.Leader(), "host/app/1234", 4000, func(int) wire.Request {
				return wire.Request{Op: wire.OpAcquireExt, Text: fmt.Appendf(nil, "b/%062d", NewOwner()), Limit: 1, LeaseMS: 1000}
			})
		}

		var result struct {
			Rate float64 `json:"pairs_per_s"`
			P99  float64 `json:"lock_p99_ms"`
		}
		if load.Wait(Patience) != 0 || json.Unmarshal([]byte(load.Out.String()), &result) != nil {
			b.Fatal(load.Out, load.Err)
		}
		b.ReportMetric(result.Rate, "pairs/s")
		b.ReportMetric(result.P99, "p99-ms")
		b.ReportMetric(float64(max(peakMiB(b, c.Nodes[0]), peakMiB(b, c.Nodes[1]), peakMiB(b, c.Nodes[2]))), "peak-MiB")
	}
	for range rounds {
		b.Run(last.String(), func(b *testing.B) { measure(b, last.binary(b)) })
		b.Run("tree", func(b *testing.B) { measure(b, Binary(b)) })
	}
}

// startWithMemory starts three nodes with the GOMEMLIMIT that the chart derives from a pod's limit.
func startWithMemory(t testing.TB, podMiB int, tune func(*Node), flags ...string) *Cluster {
	c := New(t, 3, flags...)
	c.useTransport(*transportFlag)
	for _, n := range c.Nodes {
		n.Env = append(n.Env, fmt.Sprintf("GOMEMLIMIT=%dMiB", podMiB*900/1024))
		tune(n)
	}
	c.Start()
	c.WaitReady()
	return c
}

// flood pipelines n acquires, or fewer if one is not granted, and returns how many were granted.
func flood(t testing.TB, leader *Node, label string, n int, acquire func(i int) wire.Request) (granted int) {
	const window = 4000
	conn := leader.Dial()
	defer conn.Close()
	replies := wire.NewReplyReader2(bufio.NewReader(conn))
	frames, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: wire.Version2, Text: []byte(label)})
	for sent, answered := 0, -1; sent < n && granted == sent; frames = frames[:0] { // -1 for the hello
		for end := min(sent+window, n); sent < end; sent++ {
			req := acquire(sent)
			frames, _ = wire.AppendRequest(frames, &req)
		}
		_ = conn.SetDeadline(time.Now().Add(Patience))
		_, err := conn.Write(frames)
		for reply := (wire.Reply{}); answered < sent && err == nil; answered++ {
			if err = replies.Read(&reply); reply.Op == wire.OpGranted {
				granted++
			}
		}
		if err != nil {
			t.Fatalf("after %d grants: %v", granted, err)
		}
	}
	return granted
}

func breakAll(t testing.TB, leader *Node, prefix string, want int) {
	cli := StartProcess(t, nil, Binary(t), "break", "--now", "--prefix", prefix, "--yes", "--admin-endpoints", leader.Admin)
	if code := cli.Wait(4 * Patience); code != 0 || !cli.Out.Has(fmt.Sprintf("broke %d ", want)) {
		t.Fatalf("break exited with %d: %s%s", code, cli.Out, cli.Err)
	}
}

// peakMiB returns the most memory that the node's process has had resident.
func peakMiB(t testing.TB, n *Node) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.proc.PID()))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kiB int
	if _, errScan := fmt.Sscan(rest, &kiB); err != nil || errScan != nil {
		t.Fatal(err, errScan)
	}
	return kiB >> 10
}
