//go:build integration && linux

package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// BenchmarkJobs measures each way to read the jobs, with a tenth of the scheduled jobs that the index holds and with all.
func BenchmarkJobs(b *testing.B) {
	for _, count := range []int{jobindex.MaxScheduled / 10, jobindex.MaxScheduled} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			node := startWithJobs(b, count)
			for _, line := range []string{"jobs", "jobs team7/nightly-report-7 --max-age 1h", "jobs --prefix team --max-age 1h"} {
				benchmarkCommand(b, node, line, strings.Fields(line))
			}
			for _, path := range []string{"/jobs", "/v1/jobs/metrics"} {
				benchmarkRoute(b, node, path)
			}
		})
	}
}

// BenchmarkAcquireBesideListsOfJobs measures the latency of acquires on a node with a full index, which is read once a second.
func BenchmarkAcquireBesideListsOfJobs(b *testing.B) {
	measureAcquiresBeside(b, startWithJobs(b, jobindex.MaxScheduled), []watcher{
		{"alone", 10 * time.Second, nil},
		{"page", 10 * time.Second, []string{"/jobs"}},
		{"scrape", 10 * time.Second, []string{"/v1/jobs/metrics"}},
	})
}

// startWithJobs starts a node on which count scheduled jobs have succeeded.
func startWithJobs(b *testing.B, count int) *Node {
	c := New(b, 1)
	c.Nodes[0].Program = Binary(b)
	c.Start()
	node := c.WaitReady()

	conn, _ := node.dial2(b)
	succeeded := jobs.Result{Kind: jobs.Succeeded, Scheduled: true}.Pack()
	const batch = 500
	for first := 0; first < count; first += batch {
		keys := make(map[uint64][]byte)
		for i := first; i < first+batch; i++ {
			owner := NewOwner()
			keys[owner] = fmt.Appendf(nil, "team%d/nightly-report-%d", i%20, i)
			conn.Send(wire.Request{Op: wire.OpAcquireExt, Owner: owner, Text: keys[owner], Limit: 1, LeaseMS: 60_000})
		}

		var reports []wire.Request
		for range batch {
			grant := conn.Next()
			reports = append(reports, wire.Request{
				Op: wire.OpReport, Owner: NewOwner(), Text: keys[grant.Owner], Token: grant.Token, Result: succeeded,
			})
		}
		conn.Send(reports...)
		for range batch {
			if reply := conn.Next(); reply.Op != wire.OpReleased {
				b.Fatalf("report: %v", reply)
			}
		}
	}
	return node
}
