// Package virtual runs whole clusters inside [testing/synctest]: real nodes, with Raft, transport, stores, front
// end, HTTP API and admin server, and the real Go client, on the network of package memnet. Time passes only while
// every goroutine waits, so a minute of a cluster's life takes a fraction of a second, the default timeouts apply,
// and no result depends on the machine's speed. This is the harness; the tests are in internal/tests/systemtest.
//
// # Writing a test
//
//	virtual.Run(t, virtual.Config{}, func(t *testing.T, c *virtual.Cluster) {
//		callers := loadtest.Loop{}.Start(t, c.Client())
//		healthy := callers.Rate(time.Second)
//		failed := time.Now()
//		c.Leader().PowerOff()
//		time.Sleep(5 * time.Second)
//		t.Log(callers.LongestGap(failed), callers.Rate(time.Second)/healthy)
//	})
//
// A [Node] can be killed, powered off, frozen, stopped, wiped and restarted, and its disk and CPU can be slowed.
// [Cluster.Net] changes the links between hosts, by [Node.Host] and [ClientHost]. [Node.Dial] sends raw frames,
// [Cluster.Client] opens the Go client, and [Cluster.Workload] feeds the history checker. A [HandshakeModel] replaces
// TLS for a large fleet. A failed test prints the end of the nodes' log.
//
// Rules for a test that cannot flake:
//
//   - Derive each bound from the timeouts: [Prompt] for a reply, [FailoverLimit] for an election. Goroutine order
//     and Raft's random timers are not seeded, so a bound must hold for all of them. Check with -count 200.
//   - Call t.Run and t.Parallel outside [Run]; a bubble allows neither. A cluster is cheap, so give each subtest
//     its own.
//   - A loop must wait for the network, the disk or a timer, and no goroutine may sleep while it holds a mutex
//     that another one wants. Otherwise time stops and the test hangs.
//
// # Limits
//
// Computation takes no time. Files are real, and only an fsync takes virtual time; no fault loses written data. A
// frozen node's timers keep running. Tests of epoll, signals, real pauses, failing disks and older releases need
// real processes: see package clustertest.
package virtual
