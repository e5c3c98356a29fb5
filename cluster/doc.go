// Package cluster runs one replica of the lock table. A [Node] is hashicorp/raft plus everything around it
// that safety depends on: server identity, bootstrap, membership, leadership and the response to disk
// failures. It knows nothing of the client protocol, which a [FrontEnd] implements.
//
//	Node.Propose -> raft -> log (internal/storage) and peers (internal/transport)
//	             -> commit -> applier -> fsm.Table -> done(Result)
//	raft's leadership notifications -> leadership -> FrontEnd.Lead and Follow
//
// Durability is described in internal/storage and the peer port in internal/transport. Code that depends
// on raft's internals is listed in docs/internals/raft-workarounds.md, and the rules for mixed versions are in
// docs/internals/changing-formats.md.
//
// # Identity
//
// Each data directory has an incarnation: 64 random bits drawn when it is created. The raft server ID is
// node.incarnation and the raft address is node.incarnation@host:port, so every connection can verify that
// it reached the intended server. A node that loses its disk returns as a different server, and cannot
// vote or acknowledge entries as the old one.
//
// A copy of a data directory is indistinguishable from the original, so each process also has a random
// run ID. The leader rejects a server's new address while another process answers at the old one, and
// keeps rejecting that process for the rest of its term. This catches mistakes but proves nothing: a copy
// that first appears while the original is unreachable looks like a node that has moved.
//
// Every Takeover proposes a random cluster ID. The table adopts the first, and each node saves it in
// node.json. A node whose log has a different cluster ID than its data directory fails.
//
// # Discovery
//
// The configuration in the log alone defines membership; Config.Peers only says where to look for the
// cluster. Members probe each other continuously while they have no leader, and otherwise every 10 s,
// because a follower talks only to the leader. Raft dials a server at the address where a probe found it,
// whatever the log says: if all nodes move at once, there is no leader to commit their new addresses.
// A node whose known peers are all gone needs a newer peer list.
//
// Without Config.PeerNamespace, only the peer list tells a copy of a cluster from its original, so a node ignores a stored
// address whose cluster has no address in that list: see package transport. Only a member at its configured address
// can prove this node's configuration wrong.
//
// # Other clusters
//
// A recovery makes a second cluster on the machines of the first, and old nodes can return. Package internal/giveway
// decides whether a node gives way to another cluster or only reports it, from their states and their origins (see
// peers.OriginRecord). So that two cannot begin together, a leader that ends an outage or a start probes all peers before its
// Takeover. A cluster of one replays its log first, because the decision depends on whether it holds a grant.
//
// A superseded node takes no part in Raft, and presents no cluster ID to clients, which then accept the other cluster.
// It marks its data directory, because the other cluster's locks outlast that cluster's outages. It resumes if an
// operator deletes the marker, or if the peer that it gave way to answers as a member of its own cluster within a minute.
//
// # Bootstrap
//
// The initial members are the whole peer list, or its first Config.Founders entries. Only the one with the
// lowest ID bootstraps, and only after every other one has answered that it is fresh (no log, snapshot,
// term, vote or cluster ID) and has the same initial members. The configuration contains exactly the
// incarnations that answered. An unreachable initial member blocks the bootstrap because it may hold the
// state. One or two wiped nodes out of three therefore never form a new cluster, and a cluster that has
// lost its majority needs an operator. The initial members must be a majority of the list, so that if all
// of them are wiped, the remaining nodes are no quorum of the old cluster.
//
// A cluster can outgrow the list that a node was started with. If that node loses its disk, its list
// would let it bootstrap a second cluster. Members call a missing member at least once per heartbeat
// timeout, so a fresh node listens first (see bootstrapDelay) and takes part in no bootstrap once it has
// been called. This does not help if all other members are down; only a list with at least two nodes does.
// Nothing but Config.JoinOnly keeps a cluster from forming again once all its nodes are empty.
//
// In a newly bootstrapped or single-node cluster the first election starts without waiting for a timeout.
//
// # Membership
//
// A node that is in no configuration finds the leader by probing and repeats a join request. The leader:
//
//   - adds a fresh node that is in its own peer list;
//   - adds a fresh node that has a member's node ID and answers at that member's address, and removes the
//     old incarnation;
//   - requires "member replace" if that node is at another address, as the old one may still exist;
//   - requires "member add" for any other fresh node, and for a data directory that was removed from the
//     cluster, even if it is listed.
//
// A join has three steps: add as non-voter, remove the old incarnation, and promote once the applied index
// is within [InFlight] entries of what was committed up to a second earlier. A node ID thus never has two
// votes. A removal is refused unless the reachable, caught-up voters are a majority of those that remain.
// A leader transfers leadership before it is removed.
//
// One loop, which lives for the leader's term, makes one change at a time. Each change is conditional on
// the index of the configuration that it was decided on. Raft's GetConfiguration always reports index 0,
// so the applier takes the index from applied entries and snapshots. Membership operations are idempotent.
//
// # Protocol versions
//
// Extended operations (see package fsm) stop a node of release 0.1, so a leader writes the first one
// only when every member, voter or not, has reported protocol version 2: see [Node.CheckExtendedOps]. A probe
// carries the version in both directions, and every release probes its peers when it starts. Each node
// therefore learns of an upgrade or downgrade at once, and remembers the report of a peer that has died.
// Reports are not saved: a restarted node probes once a second until it has heard from every member.
//
// Once the table has applied an extended operation, reports no longer restrict the leader, and it neither
// adds nor promotes a server of an older release.
//
// # Leadership
//
// One goroutine reads raft's notifications and calls the front end. Every gain of leadership is a new
// term, even if the loss before it was coalesced. The node calls Follow if it was leading, commits a
// Takeover, checks that leadership has not changed again, and calls Lead with the Takeover's index and
// clock. A Takeover that certainly was not executed is attempted five times in all. After that, or if its
// outcome is unknown, the node resigns: see [Node.Resign].
//
// Package internal/failover decides when a leader steps down and when a follower campaigns. Safety depends on none of
// its rules. Stepping down needs neither the leader's links nor its disk. While its disk hangs, raft still takes the
// node for the leader, so read the role and the leader from replica, not from raft.
//
// # Elections
//
// A node votes for a candidate that is not in its configuration if the candidate's log is up to date,
// because it may have missed a membership change and its vote may be needed. A removed node cannot win,
// since its log lacks the removal. No vote is granted while a leader is in contact.
//
// Every message wakes several threads on both sides, so an idle cluster's CPU use depends on the message
// rate. The default CommitTimeout is therefore long; it delays only a follower's view of the commit index.
//
// # Proposals
//
// [Node.Propose] calls done exactly once, within Config.ProposeTimeout, whatever raft does. It reports
// "not executed" only where raft's source shows that the entry never entered the log (see classify).
// Every other failure has an unknown outcome.
//
// # Readiness and liveness
//
// A follower is ready once it has applied the log it started with and is within [InFlight] entries of the
// leader's commit index, and for as long as it has every entry that was committed two seconds ago.
// During a rolling restart, wait for readiness before stopping the next node.
// [Node.AwaitSafeStop] does that for an orchestrator that does not.
//
// Liveness never depends on peers. The node periodically sends raft's main loop a request without side
// effects, and reports the loop stuck after six consecutive checks with neither an answer nor progress.
// Progress is a storage write, snapshot bytes received or restored, or an applied entry. Reads count only
// on non-leaders, because a leader's replication repeats them independently of the loop.
//
// # Storage failures
//
// Raft continues after a failed write on a follower, panics if it cannot write a term, and remains leader
// forever if a write hangs. Here the first storage error, panic or timeout is fatal: peer connections are
// closed, Follow is called, [Node.Failed] delivers the error, and the process must exit. Raft futures may
// then never resolve, and the few goroutines that wait for them remain until the process exits.
// If files of the data directory are missing, the error is withheld until they are back: see fileWatch.
// The timeout is long, because storage that all nodes share can pause. A leader does not wait for it to step down.
//
// # Snapshots, backups and recovery
//
// A snapshot is requested after Config.SnapshotBytes of log, or twice the size of the last snapshot if
// that is more. Log retention is fixed, so no follower can pin the log. Snapshot writes are throttled
// unless the node is stopping, because on one core they would otherwise starve commits.
//
// [Node.Restore] restores a backup through the log, with a Takeover that installs staged grants. Raft's
// own Restore would give the leader a snapshot that no majority has. [Recover] forces a new cluster from
// the last surviving node. It keeps uncommitted entries, since no node is left to tell them apart.
//
// # Tests
//
// The tests run clusters in virtual time on an in-memory network (simulate in harness_test.go);
// HOLDFAST_TEST_LOG=1 prints the nodes' logs. options.hook fails, delays or hangs a storage call, and
// options.trans intercepts raft's RPCs.
package cluster
