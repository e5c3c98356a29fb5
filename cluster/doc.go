// Package cluster runs one replica of the lock table. A [Node] is hashicorp/raft plus everything around it
// that safety depends on: server identity, bootstrap, membership, leadership and the response to disk
// failures. It knows nothing of the client protocol, which a [FrontEnd] implements.
//
//	Node.Propose -> raft -> log (internal/storage) and peers (internal/transport)
//	             -> commit -> replica.Applier -> fsm.Table -> done(Result)
//	raft's leadership notifications -> leadership -> FrontEnd.Lead and Follow
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// Durability is described in internal/storage and the peer port in internal/transport. Code that depends
// on raft's internals is listed in docs/internals/raft-workarounds.md, and the rules for mixed versions are in
// docs/internals/changing-formats.md.
//
// # Layers
//
// Each layer imports only those below it, and documents its own invariants.
//
//	cluster              the public API; assembles, starts and stops the parts; decides what needs the whole node
//	internal/membership  the leader's changes to the configuration
//	internal/peers       asks other nodes, and remembers their answers
//	internal/replica     one Raft instance: proposals, snapshots, liveness and storage failures
//
// # Files
//
// The public API:
//
//	config.go            Config, its defaults and its validation
//	node.go              Node: assembly, start and proposals
//	node_divergence.go   the stop of a follower whose lock table differs
//	node_health.go       readiness, liveness and what the node measures of its disk and links
//	node_membership.go   an operator's changes to the members and the leader
//	node_referral.go     what a client is told of the cluster, its leader and its voters
//	node_relay.go        requests that one node forwards to another
//	node_restore.go      the restore of a backup; missinggrants.go makes it idempotent
//	node_shutdown.go     the order of the stop
//	status.go            Status: the node, as it describes itself without asking a peer
//	role.go              Role, and how it follows from raft's state
//	roster.go            Roster: the members, as they answer a probe
//	formermember.go      FormerMember: the same for a stopped node
//	offline.go           operations on a stopped node's data directory
//
// The parts that name what they need, as a new part should:
//
//	leadership.go        turns raft's notifications into Lead and Follow
//	leaderwatch.go       samples a leader for the rules in internal/failover
//	discovery.go         probes all peers in rounds for otherClusters too, which starts one before a Takeover
//	tokenwatch.go        warns while the token counter is ahead of the clock
//
// The parts that hold the Node. Each combines the state of several parts that also depend on it, so a list of its
// needs would only mirror Node:
//
//	joiner.go            bootstraps or joins, and paces the probes by readiness, links and other clusters
//	otherclusters.go     gives way unless the node serves, which depends on leadership, pings and the replay
//	readiness.go         judges the node by its role, the joiner and other clusters
//	gracefulshutdown.go  delays a stop, for which it checks liveness and transfers leadership
//	peermonitor.go       exchanges pings, which carry the node's readiness, leadership and wish to stop
//	healthmeter.go       measures the node, and reports that with its readiness and its past handovers
//	peerhandler.go       passes each request of a peer to its part, and describes the whole node in a probe
//	raftstate.go         lets the transport reach the election timer, which is itself built on the transport
//
// The rest supports them:
//
//	failoverenv.go       the node as internal/failover sees it
//	ping.go              the messages of the peer monitor and the health meter
//	foreignpeer.go       describes a peer of another cluster to the operator
//	noleader.go          explains why there is no leader
//	machine.go           virtual disks and CPUs for tests
//	wallclock.go         the time of day, which tests can skew
//
// # Identity
//
// Each data directory has an incarnation: 64 random bits drawn when it is created. The raft server ID is
// node.incarnation and the raft address is node.incarnation@host:port, so every connection can verify that
// it reached the intended server. A node that loses its disk returns as a different server, and cannot
// vote or acknowledge entries as the old one.
//
// Every Takeover proposes a random cluster ID. The table adopts the first, and each node saves it in
// node.json.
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
// Once all nodes are empty, only Config.AwaitInit or Config.JoinOnly keeps the cluster from forming again, or a data
// directory inside a node's own, where a recovery puts it. One such node blocks the bootstrap for all. The permission of
// [Node.Init] is stored nowhere: a node reports its open calls in each probe, and the others use only their latest round.
//
// In a newly bootstrapped or single-node cluster the first election starts without waiting for a timeout.
//
// # Membership
//
// A node that is in no configuration finds the leader by probing and repeats a join request. Package
// internal/membership has the leader's rules for joins, removals and new addresses.
//
// # Leadership
//
// One goroutine reads raft's notifications and calls the front end. Every gain of leadership is a new
// term, even if the loss before it was coalesced. The node calls Follow if it was leading, commits a
// Takeover, checks that leadership has not changed again, and calls Lead with the Takeover's index and
// clock. A Takeover that certainly was not executed is attempted five times in all. After that, or if its
// outcome is unknown, the node resigns: see [Node.Resign]. A leader whose process was paused for 10 s starts a new term too.
//
// Package internal/failover decides when a leader steps down and when a follower campaigns. Safety depends on none of
// its rules. Stepping down needs neither the leader's links nor its disk.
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
// # Readiness
//
// A follower is ready once it has applied the log it started with and is within [InFlight] entries of the
// leader's commit index, and for as long as it has every entry that was committed two seconds ago.
// During a rolling restart, wait for readiness before stopping the next node.
// [Node.AwaitSafeStop] does that for an orchestrator that does not.
//
// # Backups and recovery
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
