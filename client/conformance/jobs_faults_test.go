//go:build linux

package conformance

import (
	"crypto/tls"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/nameserver"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
)

// A jobFault is a row of the table. inject returns when the nodes can serve again. Faults of DNS and of files last until
// the end of the row.
type jobFault struct {
	name   string
	inject func(*testbed)

	eachChange bool // TestJobs runs it even without -adapter
	mayStop    bool // the cluster is down, or the job is starved, for so long that it may be told to stop
	partition  bool // needs proxies between the nodes
}

// jobFaults lists first the rows that take longest. Those in which DNS fails are too long for each change, which has
// dnsCases instead.
var jobFaults = []jobFault{
	{name: "new-ips:rolling-restart", inject: rollOntoNewIPs},

	{name: "dns-silent:reset", inject: whileDNSFails(nameserver.Silent, forceLookups)},
	{name: "dns-servfail:reset", inject: whileDNSFails(nameserver.ServFail, forceLookups)},
	{name: "dns-nxdomain:reset", inject: whileDNSFails(nameserver.NXDomain, forceLookups)},
	{name: "dns-silent:rolling-restart", inject: whileDNSFails(nameserver.Silent, rollingRestart)},
	{name: "dns-servfail:rolling-restart", inject: whileDNSFails(nameserver.ServFail, rollingRestart)},
	{name: "dns-nxdomain:rolling-restart", inject: whileDNSFails(nameserver.NXDomain, rollingRestart)},

	{name: "new-ips:all-nodes", inject: moveAllNodes, mayStop: true, eachChange: true},
	{name: "new-ips:old-ones-silent", inject: moveAllNodesSilently, mayStop: true},

	{name: "busy-job", inject: starveJobs, mayStop: true},
	{name: "late-replies:1.2s", inject: delayReplies(1200 * time.Millisecond)},
	{name: "late-replies:3s", inject: delayReplies(3 * time.Second)},
	{name: "silent-connection", inject: silenceLeaderConnections},

	{name: "crash:all-nodes", inject: deposing(crashAllNodes), mayStop: true},
	{name: "crash:followers", inject: deposing(crashFollowers), mayStop: true},
	{name: "crash:leader", inject: deposing(crashLeader)},
	{name: "freeze:all-nodes", inject: freezeAllNodes, mayStop: true},
	{name: "freeze:leader", inject: deposing(freezeLeader)},
	{name: "partition:all-nodes", inject: deposing(isolateAllNodes), mayStop: true, partition: true},
	{name: "partition:leader", inject: deposing(isolateLeader), partition: true},

	{name: "tls:deleted", inject: breakFiles((*tlsFiles).deleteAll)},
	{name: "tls:truncated", inject: breakFiles((*tlsFiles).truncateAll)},
	{name: "tls:renewed-without-key", inject: breakFiles((*tlsFiles).renewWithoutKey), eachChange: true},
}

const (
	// longOutage outlasts every lease, so only renewals after the loss keep the rivals out.
	longOutage = defaultLease + 2*time.Second
	// moveTime is how long nodes are down when all of them move.
	moveTime = 6 * time.Second
)

// resetConnections strikes each job just before a renewal. It then has the least of its lease left, and no refill can
// replace the session first.
func resetConnections(b *testbed) {
	now := time.Now()
	byTime := func(x, y *host) int { return x.beforeRenewal(now).Compare(y.beforeRenewal(now)) }
	for _, h := range slices.SortedFunc(slices.Values(b.exposed), byTime) {
		sleepUntil(h.beforeRenewal(now))
		h.resetConnections()
	}
}

// whileDNSFails makes the clients reconnect once DNS has failed for longer than their runtimes cache an answer.
func whileDNSFails(mode nameserver.Mode, reconnect func(*testbed)) func(*testbed) {
	return func(b *testbed) {
		b.note("DNS: %s", mode)
		for _, h := range b.exposed {
			h.dns.SetMode(mode)
		}
		time.Sleep(cacheLifetime + time.Second)
		reconnect(b)
	}
}

// forceLookups resets the connections, and requires that every client then asks DNS. A rolling restart need not cause a
// lookup, because a client may refill its standby sessions from the last known addresses.
func forceLookups(b *testbed) {
	resetConnections(b)
	b.t.Cleanup(func() {
		for _, h := range b.exposed {
			if len(h.dns.Lookups()) == 0 {
				b.t.Errorf("the fault had no effect, because a client never asked DNS:\n%s", h.tail())
			}
		}
	})
}

func breakFiles(damage func(*tlsFiles)) func(*testbed) {
	return func(b *testbed) {
		for _, h := range b.exposed {
			damage(h.files)
			_, err := tls.LoadX509KeyPair(h.files.cert, h.files.key)
			h.require(err != nil, "the fault had no effect: the TLS files are still valid")
			h.logf("fault: %v", err)
		}
		resetConnections(b)
	}
}

// starveJobs makes each job compute on many threads, under the CPU limit of a small container.
func starveJobs(b *testbed) {
	const busyTime = 2 * defaultLease
	var limits []*cpuLimit
	for _, h := range b.holders() {
		limits = append(limits, limitCPU(h, 100))
		h.send("spin", command{Threads: busyThreads(h), WaitMS: int(busyTime.Milliseconds())}).optional().succeeds()
	}
	time.Sleep(busyTime)

	for _, limit := range limits {
		limit.requireThrottled(busyTime / 2)
	}
}

// busyThreads returns the number of busy threads beside which a host's client must keep its key. A renewal in Python waits
// behind those threads for the GIL several times, so that client's README says that dozens of them can lose the lock.
func busyThreads(h *host) int {
	if h.hasGIL {
		return 8
	}
	return 32
}

// delayReplies delays all that the nodes send to the jobs. No new handshake succeeds meanwhile.
func delayReplies(delay time.Duration) func(*testbed) {
	return func(b *testbed) {
		set := func(faults proxy.Faults) {
			for _, h := range b.holders() {
				for _, r := range h.routes {
					r.Link("").Set(faults)
				}
			}
		}
		b.note("replies are %v late", delay)
		set(proxy.Faults{Down: proxy.Flow{Delay: delay}})
		time.Sleep(2 * defaultLease)
		set(proxy.Faults{})
	}
}

// silenceLeaderConnections drops all data on the open connections to the leader, as a firewall does that has lost its state.
func silenceLeaderConnections(b *testbed) {
	leader := b.cluster.WaitLeader()
	b.note("the connections to %s drop everything", leader.ID)
	for _, h := range b.exposed {
		link := h.routes[leader].Link("")
		h.require(link.Conns() > 0, "the fault had no effect: there is no connection to the leader")
		link.End(proxy.HalfOpen)
	}
}

// leaderLast returns the nodes in the order of a rolling restart.
func leaderLast(b *testbed) []*clustertest.Node {
	leader := b.cluster.WaitLeader()
	return append(b.cluster.Others(leader), leader)
}

func rollingRestart(b *testbed) {
	for _, n := range leaderLast(b) {
		b.stopNodes((*clustertest.Node).Stop, n)
		b.startNodes(n)
		b.waitReady()
	}
}

// rollOntoNewIPs is a rollout on Kubernetes. Its DNS server caches each old address for as long as it can, and the ready
// delay holds the next restart back for a little longer.
//
// It forces the worst order of events: the clients reconnect just before DNS has a node's new address, so that a runtime
// caches the old one again, and that node becomes the next leader.
func rollOntoNewIPs(b *testbed) {
	const serverCache = 30 * time.Second
	const readyDelay = 35 * time.Second
	nodes := leaderLast(b)
	successor := nodes[1]
	for _, n := range nodes {
		b.stopNodes((*clustertest.Node).Stop, n)
		b.moveNodes(n)
		moved := time.Now()
		if n == successor {
			time.Sleep(serverCache - defaultLease/2) // time for the resets and the lookups
			resetConnections(b)
		}
		sleepUntil(moved.Add(serverCache))
		b.updateDNS()
		sleepUntil(moved.Add(readyDelay))
		b.waitReady()
		if n == successor {
			transferLeadership(b, n)
		}
	}
}

func transferLeadership(b *testbed, to *clustertest.Node) {
	b.note("%s becomes the leader", to.ID)
	transfer := b.cluster.CLI("leader", "transfer", to.ID)
	if transfer.Wait(clustertest.Patience) != 0 {
		b.t.Fatalf("transfer leadership to %s: %s", to.ID, transfer.Err)
	}
}

// moveAllNodes follows the clients' first lookups so closely that a cached answer outlasts the lease.
func moveAllNodes(b *testbed) {
	b.stopNodes((*clustertest.Node).Kill, b.cluster.Nodes...)
	returnAtNewIPs(b)
}

// moveAllNodesSilently leaves addresses behind that drop packets. It waits for the cached answers to expire first, so that
// the lookups during the outage cache the old addresses again.
func moveAllNodesSilently(b *testbed) {
	time.Sleep(cacheLifetime)
	b.stopNodes((*clustertest.Node).Kill, b.cluster.Nodes...)
	for _, h := range b.exposed {
		for _, r := range h.routes {
			h.dropPackets(r)
		}
	}
	returnAtNewIPs(b)
}

// returnAtNewIPs starts all nodes with shorter Raft timeouts than the harness's, which would add seconds to the outage.
func returnAtNewIPs(b *testbed) {
	down := time.Now()
	time.Sleep(moveTime)
	b.cluster.Flags = []string{"--heartbeat-timeout", "500ms", "--election-timeout", "500ms", "--leader-lease-timeout", "500ms"}
	for _, n := range b.cluster.Nodes {
		b.moveNodes(n)
		b.updateDNS() // now, because the leases run again as soon as two nodes are back
	}
	b.waitReady()
	b.t.Logf("the outage lasted %.1f s", time.Since(down).Seconds())
}

// deposing requires that a fault ends the leader's term.
func deposing(inject func(*testbed)) func(*testbed) {
	return func(b *testbed) {
		before := b.waitReady().Term
		inject(b)
		if b.waitReady().Term == before {
			b.t.Errorf("the fault had no effect: the term is still %d", before)
		}
	}
}

func crashLeader(b *testbed) { b.stopNodes((*clustertest.Node).Kill, b.cluster.WaitLeader()) }

func crashFollowers(b *testbed) { crashAndRestart(b, b.cluster.Others(b.cluster.WaitLeader())) }

func crashAllNodes(b *testbed) { crashAndRestart(b, b.cluster.Nodes) }

func crashAndRestart(b *testbed, nodes []*clustertest.Node) {
	b.stopNodes((*clustertest.Node).Kill, nodes...)
	time.Sleep(longOutage)
	b.startNodes(nodes...)
}

func freezeLeader(b *testbed) {
	b.note("the leader freezes")
	b.cluster.WaitLeader().Pause()
}

func freezeAllNodes(b *testbed) {
	b.note("all nodes freeze for %v", longOutage)
	probe := b.witness.acquire(command{Key: "probe", WaitMS: long, LeaseMS: int(defaultLease.Milliseconds()), Retry: true})
	probe.succeeds()
	for _, n := range b.cluster.Nodes {
		n.Pause()
	}
	time.Sleep(longOutage)
	b.witness.require(!probe.held(), "the fault had no effect: a lock was renewed")
	for _, n := range b.cluster.Nodes {
		n.Continue()
	}
}

func isolateLeader(b *testbed) { isolate(b, b.cluster.WaitLeader()) }

func isolateAllNodes(b *testbed) { isolate(b, b.cluster.Nodes...) }

// isolate cuts nodes off from their peers for a while. The clients still reach them.
func isolate(b *testbed, nodes ...*clustertest.Node) {
	for _, n := range nodes {
		b.note("%s is isolated for %v", n.ID, longOutage)
		b.cluster.Isolate(n)
	}
	time.Sleep(longOutage)
	b.cluster.HealPaths()
}
