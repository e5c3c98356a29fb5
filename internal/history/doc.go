// Package history records how each grant ended, on every node, and answers queries about it.
//
//	Table.Apply -> Recorder -> open block -> queue -> writer goroutine -> segment files
//	Recorder.Query <- all three
//
// The history is derived from the log and is not replicated state. Its times are those at which the leader
// appended the entries, so all nodes record the same rows, also when they replay the log.
//
// # Streams
//
// Rows go to one of four streams: releases within a second, other releases, expiries, and breaks. Each has a
// fixed share of the disk budget and its own queue, so a flood of one kind displaces only that kind.
//
// A stream is a chain of blocks. A block holds all of the stream's rows for a range of log indexes, and the next
// block begins where it ends. A gap is a break in that chain, so nothing has to record one: an installed snapshot,
// a full queue, a failed write, a power cut, corruption and a deleted segment all look the same to a query.
//
// When a stream is full, the rows of its oldest segment move to one archive per identity (retention.go). The largest
// archive is trimmed first, so a flood displaces only the rows of identities that exceed an equal share. Likewise, when a
// full queue drops a block, the next block carries its rows of the smallest identities, ahead of its own range.
//
// # Start times
//
// The lock table does not know when a grant began. Tokens increase in log order, so one record per entry dates all
// of its grants (starts.go). These records are saved with each snapshot, and the log supplies the later ones.
// They move with each step of the wall clock (steps.go). Only there can nodes differ: in the log, a step forward looks
// like a stop of the cluster clock, in an outage or a pause of lease expiry. A node that applies the entry late, or
// replays it, assumes such a stop, and counts the time as held.
//
// # Jobs
//
// The Recorder also feeds the index of package jobs (jobs.go). The index is saved with each snapshot, like the start
// times. Its file may take a quarter of the budget, and the streams share what two copies of it leave.
//
// # Outages
//
// What the wall clock gains on the cluster clock while grants are held, other than by a step, is a stop. Outages adds
// up consecutive stops (outages.go). It only reports, stores nothing, and also runs on a node that keeps no history.
//
// # Invariants
//
//  1. The goroutine that applies the log does no I/O here, and waits for no goroutine that does.
//  2. Only the files that are replaced whole are fsynced, by the writer, and no error stops the node.
//  3. A stream skips the entries that its blocks already cover, so replaying the log adds no duplicates.
//  4. Every grant that ended is either in a row or within a reported gap.
//  5. The files take at most Config.MaxBytes, and at most half of the space that would be free without them.
//
// # Format
//
// The notation is that of package fsm. A field marked :v is a uvarint, and times are Unix milliseconds. A segment is
// named STREAM-AFTER.v1, after its first block, or STREAM.OWNER-AFTER.v1 in an archive.
// Another format needs another suffix: such files are ignored.
//
//	segment  block...
//	block    length:4 crc32c:4 after:8 through:8 from:8 to:8 entry...
//	entry    index:v time:v length:v row...
//	row      flags:1 token:v key [held:v] [label addr identity limit:v lease:v] [slot:v] [delay:v] [by]
//	starts   crc32c:4 (first:v count:v time:v)...
//
// A block's length and checksum cover what follows them. The bits of flags say which optional fields are present,
// the first in the lowest bit. A row without a holder or an author has that of the previous row of its entry, if any.
// The upper 32 bits of limit are the job's result, or 0.
// In the file starts.v1, first and time are differences from the previous record, modulo 2^64.
package history
