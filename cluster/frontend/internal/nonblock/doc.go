// Package nonblock lets a readiness loop read and write a TLS connection as it does a plain socket.
//
//	session <-> [TLS] <-> crypto/tls <-> transport <-> socket
//
// # Invariants
//
//  1. After the handshake, crypto/tls never waits for a [Socket] to take its output. It writes under a mutex that
//     reads need too, for alerts and key updates, so one blocked write would block every user of the connection.
//     What the socket does not take goes to a bounded send queue.
//  2. Plaintext counts as written once its record is in the socket or in that queue. So what a write reports as
//     unwritten can never reach the peer.
//  3. A read takes input from the socket at most once, and only if crypto/tls has no complete record left.
//  4. Unless [TLS.Buffered] reports true, all unread input is in the socket, where a readiness loop sees it.
//
// These rely on behavior that crypto/tls does not document. assumptions_test.go has a test for each assumption.
package nonblock
