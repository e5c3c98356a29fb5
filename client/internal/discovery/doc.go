// Package discovery decides how a client finds the leader. It is a state machine without I/O, goroutines or a clock:
// the client reports events to a [Finder], and after each one carries out what [Finder.Plan] returns.
//
// A Finder affects only how soon the leader is found and at what cost. Whether a node may be trusted, and when a
// session may be closed, is up to the client.
//
// The rules have the same names in wire/PROTOCOL.md, and each has a test of that name:
//
//   - search: while a leader is needed, probe every standby session and dial every address.
//   - backoff: pause before dialing an address again.
//   - spare: do not dial a node that has a session, so that a leader change needs no handshake.
//   - balancer: dial its address anyway if that may also lead to other nodes.
//   - members: dial the voters that the leader has listed once a search has outlasted an ordinary leader change.
//   - last-known-addresses: once a name has ceased to exist, dial its former addresses as members, but sooner.
//   - listen: in a fleet, a client whose calls can wait lets the next leader announce itself.
//   - refill: replace missing standby sessions in the background.
//
// The size of the fleet slows down only members, listen and refill. A client cannot tell the loss of its own connections from
// that of the whole fleet's, so it is the nodes that protect themselves from a storm.
package discovery
