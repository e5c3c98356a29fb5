// Package jobindex knows how the jobs of "holdfast lock" have ended. It does no I/O.
//
//	holdfast lock -> jobs.Result -> wire.OpReport -> fsm.ResultNote -> history.Recorder -> Index -> List -> List.Check
//
// A job is a key that has had a scheduled run, has reported a result, or whose --once marker has recorded a success. Every
// node derives an [Index] of the jobs from the log, dated by the leaders' wall clocks. The index is not replicated state. A
// node whose log begins at a snapshot completes its index with the [Records] of the other members.
//
// # Invariants
//
//  1. Missing data never reads as a success. Only a result or a marker in the log records one.
//  2. Missing data never reads as a failure either. The index knows since when it has seen every entry, and for each key
//     the latest time at which a success may have gone unrecorded.
//  3. An entry that the index covers already changes nothing, so the log may be replayed.
//  4. The index is bounded. Unscheduled keys never displace a scheduled job, and within each of the two pools, a flood
//     displaces only the groups that exceed an equal share. The loss of a job that ran regularly is reported (eviction.go).
//  5. No value of a grant is stored.
//  6. A record has the runs of one rank, the highest that its key has had: scheduled, plain, or a reader or a further
//     key (rank.go).
//
// # The ranks are frozen
//
// Add no rule to rank.go. Its remaining errors come from facts that the log lacks, such as what a holder did that reported
// no result, so a further rule only moves an error to another case. For example, a report that a run could not start
// raises a plain job to the scheduled rank, which drops its last success. If it left that record alone, the check of a
// prefix would pass for a job that has never run.
//
// # Format
//
// [Records] are stored and exchanged as JSON in gzip, which supplies the checksum. Times that are numbers are Unix
// milliseconds. The fixtures in testdata and in internal/history/testdata pin the names of the fields.
package jobindex
