// Package replicacheck detects members whose lock tables differ after the same log entries. Checksums protect the log
// and the snapshots, but not the table in memory, which faulty hardware or a bug can change.
//
// Each node's [Sampler] hashes its table at log indexes that all nodes choose alike, without writing an entry. Each
// node's [Comparer] compares those hashes with the ones that the other members report.
//
// # Invariants
//
//  1. The result is only reported. It never affects elections, readiness, stops, the clock or requests.
//  2. A difference needs proof: two current members with different hashes at one index.
//  3. A report names groups of nodes, never a faulty one. A damaged leader's snapshot can leave the only intact node in
//     the minority.
//  4. The groups of one report come from one index. Otherwise a node could share a group with one that was damaged
//     after their last comparison.
//  5. A Sampler holds at most one view of the table.
package replicacheck
