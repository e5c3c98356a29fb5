// Package admin implements a node's admin HTTP server: the status page, health probes, status and
// lock queries, metrics, backups and operator changes. docs/reference/http.md specifies the routes
// and docs/reference/metrics.md the metrics; tests compare both pages with the server.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// # Data flow
//
//	read   -> routes -> Node, Clients, Monitor, Locks.Freeze -> JSON or the page template
//	change -> authorize -> Node or Clients -> audit log and event
//	                    -> Node.Relay -> Server.Relayed on the leader
//	scrape -> collector (one sample per scrape) -> Prometheus
//	ticker -> eventLog (rates, leader and membership changes)
//
// The server depends only on the interfaces [Node], [Clients] and [Monitor], and on the lock table. Data that
// needs a call to other nodes or to the sequencer is cached for half a second, or until the membership changes.
//
// # Changes
//
// A follower forwards changes over the peer port, because the leader's admin port may listen only
// on loopback. Only members can forward. The receiving node authenticates the operator, and both it
// and the leader check the operator's permissions. The leader writes the audit log. Every change is
// idempotent, so a client can retry when the outcome is unknown.
//
// # Reads on a follower
//
// A follower serves its own applied state and marks lock lists as stale. It does not redirect: the
// operator usually wants to see that particular node, especially when there is no leader, and the
// leader's admin port is often unreachable from the client. Instead, any node relays a read under
// /nodes/ID/ to that member over the peer port. For that reason, and because a proxy may serve the port under a
// path of its own, every URL on a page is relative (baseOf).
//
// # Status page
//
// The files in web/ are embedded and need no build step or external resource. The server renders
// the whole page for every request, so it works without JavaScript. Keys, labels and values are
// untrusted: html/template escapes them, escape.Text exposes invisible characters, and the
// Content-Security-Policy forbids inline scripts and styles.
//
// Routes write their errors for programs. The node that a browser talks to turns each into a page (errorPage),
// also one that another member wrote. That node also serves the script and the style sheet for a relayed page,
// so during an upgrade they meet the pages of the other release: both rely on the elements #lost and #pause.
//
// # Invariants
//
//   - A route refuses an anonymous caller on another machine unless it is marked open or public, or
//     Config.Insecure is set. Both ends of a relayed read check that.
//   - A read changes nothing, never waits for Raft and holds no lock that the state machine needs.
//     It scans a copy-on-write snapshot of the lock table.
//   - Until the node has replayed its log, its table is incomplete, and no route or page lists what is in it
//     (checkReplayed). The status and the digest say how far the node is.
//   - At most one scan for a lock list or digest and one for a backup run at a time. A list holds
//     at most limit locks, so a large table costs time but not memory.
//   - A list is ordered by key and then by token, and that pair is the paging cursor, so a page may
//     end among the holders of one key.
//   - Every connection has a deadline for each phase. Header size, body size and the number of
//     connections are limited.
//   - Tokens and owners are JSON strings, because some parsers lose precision above 2^53.
//   - Metrics go to Config.Registry, never to the global registry.
package admin
