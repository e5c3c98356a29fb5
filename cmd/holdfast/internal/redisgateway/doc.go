// Package redisgateway serves holdfast's locks to Redis clients. It is a client of the cluster and has no state that
// matters beyond a connection. docs/redis.md describes it for users.
//
//	connection -> command, script or transaction -> view of one key -> at most one operation on the cluster
//
// A command runs on a private copy of one key, a view. The difference that it makes there is committed as an acquire,
// a renewal, a regrant or a release. If the cluster rejects that, the key has changed, and the command runs again. A
// grant's value never changes, so its token serves as the version. That also makes it safe to try a guess before reading
// the key: that it is free, or that it still has the grant that this gateway made or renewed last.
// Type execution has these phases, and command.mayWait and expiryTimer decide how long they may take.
//
// # Invariants
//
//  1. A reply that reports a change is sent only after the cluster has committed the change.
//  2. Drivers resend a command whose connection closes or times out. So the gateway settles an unknown outcome, and
//     ends a release that checks no value within Config.CommandTimeout. An extension or a read waits until its lock
//     may have expired. An error invites a retry only if nothing was changed.
//  3. Every other reply comes from a read that a quorum has confirmed, unless it is a "no" that another holder's lock
//     would also get. So a deposed leader never says "still yours", and polling a held key commits nothing.
//  4. A lease is never less than the TTL that was asked for, but for 1 ms in a renewal of 24 hours. A shortening names the
//     lease that it replaces, so it cannot cut a later renewal. So does a renewal that depends on the TTL, so that no
//     addition to it is lost.
//  5. Only grants that a gateway made are changed. The cluster checks the identity.
//  6. A refusal commits nothing, even if a script catches it.
//  7. A command releases at most one grant, however often the release has to be repeated. That grant existed while
//     the caller still waited for the reply. An acquire that extends its own lock gives that a new token
//     (wire.OpRegrant), so no earlier release ends it.
//  8. A grant is renewed before any reply but that to its acquire confirms it, unless a plain read goes to the gateway
//     that delivered it. Orphans are released with wire.OpAbandon, which spares a renewed grant. So is every other
//     grant that is not known to be renewed, and wire.OpRelease follows only while the caller waits (release.go).
//  9. A connection's replies are in order, and so are its commands on one key. A lock that has expired while its
//     reply waited is not reported.
//  10. A command's reply comes from a read that began after it arrived, and after its connection's earlier changes.
//
// Orphans are released, although Redis lets them expire, because every leader change makes some. Each would fail its
// caller's SET NX and block the key for a whole TTL.
//
// # Bounds
//
// A connection buffers a bounded pipeline, and one command or transaction of maxFrame bytes. Scripts run on a fixed number of
// interpreters, which are not held during I/O, and each run has a budget of steps and bytes (sandbox.go).
//
// The RESP codec is this package's own, because tidwall/redcon buffers frames of any size and lacks RESP3.
package redisgateway
