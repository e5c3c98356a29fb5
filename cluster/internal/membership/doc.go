// Package membership makes a leader's changes to the Raft configuration: those that a joining node asks for (join.go),
// those that an operator asks for (operator.go), and new addresses (address.go).
//
// One loop, which lives for the leader's term, makes one change at a time. Each change is conditional on
// the index of the configuration that it was decided on. Raft's GetConfiguration always reports index 0,
// so [replica.Applier] takes the index from applied entries and snapshots. Membership operations are idempotent.
//
// # Joining
//
// Each join request takes one step. The leader:
//
//   - adds a fresh node that is in its own peer list, and whose ID has never been a member (see [peers.EverMembers]);
//   - adds a fresh node that has a member's node ID and answers at that member's address, and removes the
//     old incarnation;
//   - requires "member replace" if that node is at another address, as the old one may still exist;
//   - requires "member add" for any other fresh node, and for a data directory that was removed from the
//     cluster. A removed node thus stays out with or without its data, even if it is listed: its host may still have old
//     access rules.
//
// A join has three steps: add as non-voter, remove the old incarnation, and promote once the applied index
// is within [replica.InFlight] entries of what was committed up to a second earlier. A node ID thus never has two
// votes. A removal is refused unless the reachable, caught-up voters are a majority of those that remain.
// A leader transfers leadership before it is removed.
//
// # Copies of a data directory
//
// A copy of a data directory is indistinguishable from the original, so each process also has a random
// run ID. The leader rejects a server's new address while another process answers at the old one, and
// keeps rejecting that process for the rest of its term. This catches mistakes but proves nothing: a copy
// that first appears while the original is unreachable looks like a node that has moved.
package membership
