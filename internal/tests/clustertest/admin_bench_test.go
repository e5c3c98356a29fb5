//go:build integration && linux

package clustertest

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

// BenchmarkAdmin measures the CPU time of the admin routes and the operator's commands, on a node with 10,000 locks and
// on one with ten times as much of everything. It runs the last release too.
func BenchmarkAdmin(b *testing.B) {
	for _, version := range []struct{ name, program string }{{"last", lastRelease(b).binary(b)}, {"this", Binary(b)}} {
		for _, locks := range []int{10_000, 100_000} {
			b.Run(fmt.Sprintf("%s/%d", version.name, locks), func(b *testing.B) {
				node := startBusy(b, version.program, locks)
				benchmarkRoutes(b, node, locks)
				benchmarkCommands(b, node, locks)
			})
		}
	}
}

// startBusy starts a node that holds the given number of locks, of which a tenth share the key "shared". As many grants
// have ended, half as many acquires wait, and there is a client for every 50 locks.
func startBusy(b *testing.B, program string, locks int) *Node {
	c := New(b, 1)
	node := c.Nodes[0]
	node.Program = program
	c.Start()

	const hourMS = 3_600_000
	acquire := func(key string, limit uint32) wire.Request {
		return wire.Request{Op: wire.OpAcquireExt, Owner: NewOwner(), Text: []byte(key), Limit: limit, LeaseMS: hourMS}
	}
	jobKey := func(i int) string { return fmt.Sprintf("tenant%d/job/%d", i%100, i) }
	flood(b, node, "old", locks, func(i int) wire.Request { return acquire(fmt.Sprint("old/", i), 1) })
	breakAll(b, node, "old/", locks)
	granted := flood(b, node, "holder", locks, func(i int) wire.Request {
		if i >= locks-locks/10 {
			return acquire("shared", wire.Unlimited)
		}
		return acquire(jobKey(i), 1)
	})
	if granted != locks {
		b.Fatalf("%d of %d locks were granted", granted, locks)
	}

	const waitersPerClient = 25
	for client := range locks / 50 {
		requests := []wire.Request{{Op: wire.OpHello, Version: wire.Version2, Text: fmt.Append(nil, "host", client)}}
		for i := range waitersPerClient {
			request := acquire(jobKey(client*waitersPerClient+i), 1)
			if i < 3 {
				request = acquire("shared", 1)
			}
			request.WaitMS = hourMS
			requests = append(requests, request)
		}
		node.Dial().Send(requests...)
	}
	Eventually(b, func() error {
		if waiters := node.status().Waiters; int(waiters) != locks/2 {
			return fmt.Errorf("%d acquires wait", waiters)
		}
		return nil
	})
	return node
}

// measureNode runs a benchmark, and reports the node's CPU time.
func measureNode(b *testing.B, node *Node, name string, op func(b *testing.B)) {
	b.Run(strings.ReplaceAll(name, "/", "_"), func(b *testing.B) {
		before := cpuMicros(b, node.proc.PID())
		for b.Loop() {
			op(b)
		}
		b.ReportMetric((cpuMicros(b, node.proc.PID())-before)/1000/float64(b.N), "node-ms/op")
	})
}

func benchmarkRoute(b *testing.B, node *Node, path string) {
	measureNode(b, node, "GET "+path, func(b *testing.B) {
		if code, body, err := node.Get(path); code != http.StatusOK {
			b.Fatal(code, body, err)
		}
	})
}

func benchmarkRoutes(b *testing.B, node *Node, locks int) {
	for _, path := range []string{
		"/", "/locks", "/locks?prefix=shared", "/clients", "/history", "/history?key=shared", "/history?prefix=tenant7/",
		"/livez", "/readyz", "/metrics", "/v1/leader", "/v1/status", "/v1/members", "/v1/quorum", "/v1/overview", "/v1/identity",
		"/v1/settings", "/v1/digest", "/v1/snapshot", "/v1/locks", "/v1/locks?prefix=shared", "/v1/locks?limit=10000",
		"/v1/history", "/v1/history?key=old/7", "/v1/history?since=1h&limit=1000", "/v1/waiters", "/v1/waiters?key=shared",
		"/v1/clients", "/v1/contention",
	} {
		benchmarkRoute(b, node, path)
	}

	for _, limit := range []int{100, 1000} {
		measureNode(b, node, fmt.Sprint("all locks in pages of ", limit), func(b *testing.B) {
			read := 0
			query := url.Values{"limit": {fmt.Sprint(limit)}}
			for more := true; more; {
				page := node.Locks("?" + query.Encode())
				last := page.Locks[len(page.Locks)-1]
				query.Set("after", last.Key)
				query.Set("after_token", last.Token)
				read += len(page.Locks)
				more = page.Truncated
			}
			if read != locks {
				b.Fatalf("the pages list %d locks", read)
			}
		})
	}
}

func benchmarkCommands(b *testing.B, node *Node, locks int) {
	backup := filepath.Join(b.TempDir(), "backup")
	for _, line := range []string{
		"status", "top", "member list", "locks", "locks --limit 10000", "clients", "contention", "waiters", "waiters --limit ALL",
		"history", "history --limit ALL", "query shared", "break --prefix tenant --dry-run", "snapshot save BACKUP",
	} {
		args := strings.Fields(strings.NewReplacer("ALL", fmt.Sprint(locks), "BACKUP", backup).Replace(line))
		benchmarkCommand(b, node, line, args)
	}

	measureNode(b, node, "lock times out on a shared key", func(b *testing.B) {
		command := StartProcess(b, nil, node.Program, "lock", "shared", "--wait", "0s", "--endpoints", node.Client, "--", "true")
		if code := command.Wait(Patience); code != 75 {
			b.Fatalf("exit code %d: %s", code, command.Err)
		}
	})
}

func benchmarkCommand(b *testing.B, node *Node, name string, args []string) {
	env := []string{"HOLDFAST_ADMIN_ENDPOINTS=" + node.Admin, "HOLDFAST_ENDPOINTS=" + node.Client}
	measureNode(b, node, name, func(b *testing.B) {
		command := StartProcess(b, env, node.Program, args...)
		if code := command.Wait(4 * Patience); code != 0 {
			b.Fatalf("exit code %d: %s", code, command.Err)
		}
		state := command.cmd.ProcessState
		b.ReportMetric((state.UserTime()+state.SystemTime()).Seconds()*1000, "command-ms/op")
	})
}
