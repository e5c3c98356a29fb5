//go:build integration

package clustertest

import (
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/verify"
	"github.com/holdfast-lock/holdfast/wire"
)

// This file measures what read locks and watchers cost on a cluster of three processes.

const (
	queuedReaders = 1000
	manyWatchers  = 10_000
)

// queueReaders locks key, queues readers behind that writer, and returns a function that releases the
// key and waits until every reader is granted.
func queueReaders(t testing.TB, leader *Node, key string) (wake func()) {
	t.Helper()
	writer := leader.Dial()
	readers, _ := leader.dial2(t)
	token := writer.Lock(key, 255)
	reqs := make([]wire.Request, queuedReaders)
	for i := range reqs {
		reqs[i] = wire.Request{Op: wire.OpAcquireExt, Owner: NewOwner(), WaitMS: 60_000, LeaseMS: 60_000, Limit: wire.Unlimited, Text: []byte(key)}
	}
	readers.Send(reqs...)
	if n := readers.Query(key).Waiters; n != queuedReaders {
		t.Fatalf("%d readers wait, want %d", n, queuedReaders)
	}
	return func() {
		t.Helper()
		if op := writer.Release(key, token); op != wire.OpReleased {
			t.Fatalf("release: %c", op)
		}
		for i := range reqs {
			if r := readers.Expect(wire.OpGranted, reqs[i].Owner); r.Slot != uint32(i) {
				t.Fatalf("reader %d has slot %d", i, r.Slot)
			}
		}
	}
}

// BenchmarkWakeReaders measures the time from a writer's release to the last of 1,000 readers' grants.
// Its count of commits includes the clock ticks that fall into that time.
func BenchmarkWakeReaders(b *testing.B) {
	leader := Start(b, 3, SteadyTimeouts...).WaitReady()
	var commits uint64
	for i := 0; b.Loop(); i++ {
		b.StopTimer()
		wake := queueReaders(b, leader, fmt.Sprint("k", i))
		before := leader.status().AppliedIndex
		b.StartTimer()
		wake()
		b.StopTimer()
		commits += leader.status().AppliedIndex - before
		b.StartTimer()
	}
	b.ReportMetric(float64(commits)/float64(b.N), "commits/op")
}

// BenchmarkWatchLatency acquires and releases a key that a Go client watches. A client cannot see the
// moment of a commit, so two figures bracket the delay of the notification: "request" counts from before
// the change was requested and so includes the commit, and "reply" from when the change was acknowledged.
func BenchmarkWatchLatency(b *testing.B) {
	c := Start(b, 3, SteadyTimeouts...)
	conn := c.WaitReady().Dial()
	cl, err := client.Open(b.Context(), strings.Split(c.Endpoints(), ","))
	if err != nil {
		b.Fatal(err)
	}
	defer cl.Close()
	type notice struct {
		at      time.Time
		holders int
		err     error
	}
	notices := make(chan notice, 2) // the last one is the error that ends the watch
	go func() {
		for h, err := range cl.Watch(b.Context(), "k") {
			notices <- notice{time.Now(), len(h.List), err}
		}
	}()
	notified := func(holders int) time.Time {
		n := <-notices
		if n.err != nil || n.holders != holders {
			b.Fatalf("%d holders, want %d (error: %v)", n.holders, holders, n.err)
		}
		return n.at
	}
	notified(0)
	var token uint64
	var fromRequest, fromReply []time.Duration
	for i := 1; b.Loop(); i++ {
		At(time.Now().Add(5 * time.Millisecond)) // the cluster is idle before each change
		sent := time.Now()
		if i%2 == 1 {
			token = conn.Lock("k", 255)
		} else {
			conn.Release("k", token)
		}
		replied, at := time.Now(), notified(i%2)
		fromRequest, fromReply = append(fromRequest, at.Sub(sent)), append(fromReply, max(0, at.Sub(replied)))
	}
	b.ReportMetric(0, "ns/op") // mostly the pause
	for name, all := range map[string][]time.Duration{"request": fromRequest, "reply": fromReply} {
		for _, p := range []int{50, 99} {
			b.ReportMetric(verify.Percentile(all, p).Seconds()*1000, fmt.Sprintf("%s-p%d-ms", name, p))
		}
	}
}

// BenchmarkWatcherMemory measures the growth of the leader's live heap and stacks when 10,000 watchers
// wait on ten sessions that were already open.
func BenchmarkWatcherMemory(b *testing.B) {
	for _, keys := range []int{1, manyWatchers} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			grown := 0
			for b.Loop() {
				c := Start(b, 3, append([]string{"--admin-pprof"}, SteadyTimeouts...)...)
				grown += addWatchers(b, c.WaitReady(), keys)
				for _, n := range c.Nodes {
					n.Kill()
				}
			}
			b.ReportMetric(0, "ns/op") // mostly the start of the cluster
			b.ReportMetric(float64(grown)/float64(b.N*manyWatchers), "B/watcher")
		})
	}
}

// addWatchers spreads manyWatchers over free keys, and returns the bytes by which the leader has grown.
func addWatchers(t testing.TB, leader *Node, keys int) int {
	t.Helper()
	key := func(i int) []byte { return fmt.Appendf(nil, "service/%08d/leader", i%keys) }
	var conns [10]*Conn
	for i := range conns {
		conns[i], _ = leader.dial2(t)
	}
	versions := make([]uint64, keys)
	for i := range versions {
		versions[i] = conns[0].Ask(wire.Request{Op: wire.OpHolders, Text: key(i)}).HoldersVersion
	}
	before := liveBytes(t, leader)
	for i := range manyWatchers {
		conns[i%len(conns)].Send(wire.Request{Op: wire.OpHolders, Owner: NewOwner(), WaitMS: 600_000, HoldersVersion: versions[i%keys], Text: key(i)})
	}
	for _, conn := range conns {
		conn.Query("other") // every watch has been handled, and none was answered
	}
	return liveBytes(t, leader) - before
}

var liveStats = regexp.MustCompile(`(?m)^# HeapAlloc = (\d+)$(?s:.*)^# Stack = (\d+) `)

// liveBytes returns the size of a node's heap and stacks after a garbage collection. The node must run
// with --admin-pprof.
func liveBytes(t testing.TB, n *Node) int {
	t.Helper()
	var stats []string
	for range 2 { // the second collection empties the pools
		code, body, err := n.Get("/debug/pprof/heap?gc=1&debug=1")
		if stats = liveStats.FindStringSubmatch(body); code != http.StatusOK || stats == nil {
			t.Fatalf("heap profile of %s: status %d, error %v", n.ID, code, err)
		}
	}
	heap, _ := strconv.Atoi(stats[1])
	stacks, _ := strconv.Atoi(stats[2])
	return heap + stacks
}
