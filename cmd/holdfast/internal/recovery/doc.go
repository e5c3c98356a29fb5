// Package recovery decides and orders the steps of "cluster.sh recover" and "holdfast recover-pods". It does no I/O: [Run]
// works through a [Site]. The files named hosts* hold the steps that only [Hosts] need.
//
// The saved plan is the nodes' settings. Their new data directory lies inside the old one, and its name identifies the
// survivor and its last log entry (see [Lineage]). Each run derives the progress from what the hosts have, so no record
// can go stale, and any copy of the setup directory comes to the same result.
//
// Invariants:
//
//   - A recovery is committed once its directory has a cluster ID, which its first leader gives it. Until then, a repeat
//     compares the survivors and computes the pause again, because old nodes may have run since. From the same data it
//     gets the same directory, or one inside it if that has too short a pause.
//   - After that, a repeat only adds the missing nodes. A later loss is recovered from the new cluster's data.
//   - If any settings name a recovery, older data is used only if that recovery's survivor proves it uncommitted.
//   - A backup replaces no usable data, unless it is provably newer or the operator has named that data as reverted.
//     It never replaces the usable data of a cluster that was rebuilt from it. If no disk shows that data, the operator
//     must name that cluster's directory, which no repeated command line does. The same holds for a rebuild without a backup.
//   - No node that has a leader or has lost its files is stopped. The hosts are checked again after each question.
//   - A host that returns with an empty disk and its old settings joins by itself, from another directory. Such a
//     stray is removed before it is stopped. It gets the new directory only once a leader has confirmed
//     after the stop that it has no vote, so a restart can always bring the quorum back.
//   - No cluster starts before all nodes that are to start have the new directory and join-only. The pause is in that
//     directory.
//   - No data or backup is deleted, moved or overwritten.
package recovery
