// Package replicacheck detects members whose lock tables differ after the same log entries. Checksums protect the log
// and the snapshots, but not the table in memory, which faulty hardware or a bug can change.
//
// Each node's [Sampler] hashes its table at log indexes that all nodes choose alike, without writing an entry. Each
// node's [Comparer] compares those hashes with the ones that the other members report.
//
// # Invariants
//
//  1. A difference is only reported, unless the node is outvoted: in two consecutive rounds, a quorum of voters has answered
//     with one hash for one index, and the node has another. That quorum runs and does not include the node, so the
//     cluster can spare it, unless those voters cannot reach each other.
//     Only voters of the node's own version count, so that a release whose hash has changed by
//     mistake stops no node during an upgrade. A voter counts even if its table came from a snapshot, as nearly
//     every table does at some time.
//  2. A difference needs proof: two current members with different hashes at one index.
//  3. A report names groups of nodes, never a faulty one. A damaged leader's snapshot can leave the only intact node in
//     the minority.
//  4. The groups of one report come from one index. Otherwise a node could share a group with one that was damaged
//     after their last comparison.
//  5. A Sampler holds at most one view of the table.
package replicacheck
