// Package transport carries everything that nodes send each other.
//
// A [Stream] owns the peer port. It makes and accepts connections, runs TLS and the handshake, and serves
// the three control requests (probe, join, forward) through a [Handler], and the pings of a [Pinger]. A
// [Transport] is the raft.Transport on top of a Stream. It wraps raft's NetworkTransport with the workarounds
// in docs/internals/raft-workarounds.md, and sees its node only through [RaftState] and [LocalLog].
//
// # Handshake
//
// No byte reaches raft before the handshake, in which both sides check the protocol version, the cluster
// name, the cluster ID (if both know one) and each other's server name. Connections that have not finished
// it are limited in number and have five seconds. The handshake is not authentication: it keeps out
// misconfigured and renamed nodes. The dialer also compares the nodes' namespaces: see namespace.go.
//
// With TLS, a peer's certificate must be valid for the host under which that node is listed (see
// [Handler.Hosts]), whichever side dials. A certificate of the right CA is not enough, because clients may
// have one too.
//
// A new handshake version must keep speaking the old one, or a rolling upgrade would partition the cluster.
//
// # Addresses
//
// Host names are resolved on every dial. While DNS does not respond, a peer is dialed at its last known
// address. A server that a probe found at a new address is dialed there even if the configuration still has
// the old one: if all nodes move at once, there is no leader to update it.
//
// An address that is not in the peer list is dialed only after an inquiry has shown that the cluster there shares an
// address with that list. Otherwise the listed address is dialed instead, so a copy of a cluster stays apart from its
// original. See routes.
//
// # Replication
//
// One AppendEntries is in flight per follower; raft's pipeline is not used. A response is withheld from raft
// until the leader's own copy of the entries is durable, because the leader fsyncs in parallel with
// replication. A follower outside the commit quorum gets its entries up to 10 ms later, in larger batches.
//
// # Heartbeats
//
// Heartbeats are coalesced to three per heartbeat timeout, and repeated on another connection if they are not
// answered promptly, so that packet loss does not end the leader lease. Replication is not repeated in this
// way: a lost segment delays one commit by TCP's retransmission timeout.
package transport
