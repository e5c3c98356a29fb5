// Package replica runs one Raft instance with its log and its state machine. It is the lowest layer of package cluster,
// and the only one that can fail a node. It decides nothing about membership or leadership.
//
// A node calls the methods of a [Replica] in this order, with steps of its own in between:
//
//	Open, Connect, OpenStateMachine
//	StartRaft, Publish
//	StopRaft, ReleaseWaiters, Close
//
// After Publish, the node runs the loops of [IdentityWriter], [Watchdog], [FileWatch] and [Compactor].
//
// While the disk of a leader that has stepped down hangs, raft still takes the node for the leader, so read the role
// and the leader from Replica, not from raft.
//
// # Proposals
//
// [Replica.Propose] calls done exactly once, within Config.ProposeTimeout, whatever raft does. It reports
// "not executed" only where raft's source shows that the entry never entered the log (see classify).
// Every other failure has an unknown outcome.
//
// # Liveness
//
// Liveness never depends on peers. [Watchdog] periodically sends raft's main loop a request without side
// effects, and reports the loop stuck after six consecutive checks with neither an answer nor progress.
// Progress is a storage write, snapshot bytes received or restored, or an applied entry. Reads count only
// on non-leaders, because a leader's replication repeats them independently of the loop.
//
// # Storage failures
//
// Raft continues after a failed write on a follower, panics if it cannot write a term, and remains leader
// forever if a write hangs. Here the first storage error, panic or timeout is fatal: peer connections are
// closed, the node stops leading, [Replica.Failed] delivers the error, and the process must exit. Raft futures may
// then never resolve, and the few goroutines that wait for them remain until the process exits.
// If files of the data directory are missing, the error is withheld until they are back: see [FileWatch].
// The timeout is long, because storage that all nodes share can pause. A leader does not wait for it to step down.
//
// A node also fails if its log has a different cluster ID than its data directory, or if it counts other voters than
// its log or its peers: see [IdentityWriter] and [DivergenceCheck]. A follower fails if its lock table differs from a quorum's.
//
// # Snapshots
//
// A snapshot is requested after cluster.Config.SnapshotBytes of log, or twice the size of the last snapshot if
// that is more. Log retention is fixed, so no follower can pin the log. Snapshot writes are throttled
// unless the node is stopping, because on one core they would otherwise starve commits.
package replica
