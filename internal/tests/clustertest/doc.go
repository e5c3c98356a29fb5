// Package clustertest runs clusters of real holdfast processes for tests. Each node has its own
// process, data directory and loopback ports, and can be killed, paused, partitioned or given a
// failing disk. The binary is built once for each state of the working tree, and kept in the directory
// holdfast-test of the user's cache. HOLDFAST_TEST_BINARY names a prebuilt one instead (see [Binary]).
//
// Tests control nodes through [Cluster] and [Node], send raw protocol frames through [Conn], and run
// commands with [Cluster.CLI]. [StartProxied] adds network faults and [Disk] adds storage faults.
//
// # Invariants
//
//   - On Linux, no process outlives the test process: each is started with Pdeathsig SIGKILL, and killed with its
//     descendants when its test ends. The kernel ties that signal to the starting thread, and Go ends a thread when a
//     goroutine that is locked to it exits, so do not start nodes from such a goroutine.
//   - Ports lie below the ephemeral range. A restarted node keeps its ports, because its peers know it by
//     them. No other test that uses this package takes them meanwhile, even in another process.
//   - A node that logs a data race, a panic or a stack trace fails its test.
//   - Tests never sleep to wait for a state. They poll with [Eventually].
//   - Nodes have long Raft timeouts, and a wait may take up to [Patience], so that a busy machine fails no
//     test. Exact bounds are checked in virtual time, in internal/tests/systemtest, as is all that needs no kernel.
//   - A failed test prints the end of each node's log.
//
// # Fault tests
//
// TestFaults is a table of scenarios. Each gets its own three-node cluster with 31 clients, and injects
// one kind of fault in rounds. TestNemesis injects all kinds at random. After at most eight rounds,
// package verify checks the recorded history. At the end:
//
//   - tokens must have increased from each history to the next;
//   - a lock that the official client renewed throughout must still be held;
//   - all nodes must have the same state at the same log index;
//   - the histories must match the committed log of a stopped node, unless that log is compacted.
//
// The flag -scale (test, long or soak) selects the size for "make test-integration", "make test-long"
// or "make soak". To run one scenario for longer, or to repeat a run:
//
//	go test -tags hashicorpmetrics,integration -v ./internal/tests/clustertest -run TestFaults/power_cut -rounds 50
//	go test -tags hashicorpmetrics,integration -v ./internal/tests/clustertest -run TestNemesis -seed 4711 -artifacts
//
// Scenarios run over plain TCP or mutual TLS. The default scale divides them between the two, larger ones run each on
// both, and -transport (plain or tls) forces one. The tests of bad input, limits and memory use TLS only with that flag,
// so set it after a change to how sessions read or write. A partition needs plain peer ports, because its proxy reads
// which node dialed. With TLS, "leader cut off" therefore secures only the other ports, and TestNemesis injects no partition.
//
// The check for late expiries cannot tell idle clients from an outage, and excuses both. The long outage therefore keeps
// a client busy, as "holdfast drill" does.
//
// A seed reproduces the sequence of faults, but not the timing. A history with violations is saved as a
// test artifact, with a visualization of each key that is not linearizable.
//
// Scenarios that test recovery from disk run once per log store, and the others use the default.
// HOLDFAST_TEST_LOG_STORE=bolt (or wal) selects the store of all nodes instead. Nodes are built with
// the tag "faults", with which CLUSTERTEST_WALL_CLOCK=1h offsets a node's wall clock, and 1h,-1h makes
// it jump every second. CLUSTERTEST_SAMPLE_PERIOD=1s makes it hash its lock table that often, and
// CLUSTERTEST_SIGN_IN_LIFE=5s shortens the sign-ins of its status page. Tests with
// a [Disk] or a mount namespace need root, and are skipped with a message without it.
//
// # Specification and compatibility tests
//
// TestBadInput reads its tables from wire/PROTOCOL.md.
//
// TestRollingUpgrade, TestReleasedClient and the TestCompatible tests build the last release in .ci/releases from
// the git history. Without the history they are skipped, or fail if CI=true. TestReleasedData
// opens the data directories and backups that every release has written. See docs/internals/changing-formats.md.
//
// Directory mutants holds the mutation tests, and directory browser tests the status page.
package clustertest
