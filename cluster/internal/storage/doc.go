// Package storage implements a node's data directory: the Raft log, term and vote, snapshots and identity.
//
// [Open] returns a [Store], which holds the three stores that raft.NewRaft takes. [OpenStopped], [Recover] and
// [MigrateLog] work on the directory of a node that is not running.
//
// The package guarantees that a node never forgets an entry or a vote that it has acknowledged, and never
// returns one that differs from what was written. When it cannot keep that guarantee, it stops the node or
// refuses to open the directory. docs/internals/raft-workarounds.md lists the parts that depend on raft's internals,
// and docs/internals/storage-libraries.md those that depend on the internals of raft-wal, bbolt and raft-boltdb.
//
// # The data directory
//
//	LOCK             flock, held while the directory is open
//	node.json        node ID, incarnation, cluster name and ID, and whether the server has been a member
//	raft.db          bbolt: raft's term and vote, the name of the log store, and the log if that is "bolt"
//	raft.mark        high-water mark: last index, term and vote (40 bytes, see watermarkLen)
//	wal/*.wal        raft-wal segments, preallocated to 16 MiB, if the log store is "wal"
//	wal/wal-meta.db  bbolt: the list of segments
//	snapshots/       the two newest snapshots, as TERM-INDEX-TIME/state.bin, meta.json and meta.crc
//
// Every log entry's data and every stable store value ends in a big-endian CRC-32C. A file that is replaced
// is written under a name ending in .tmp and renamed; Open removes such leftovers.
//
// node.json is written last when a directory is created. An empty store without it is an interrupted
// creation, which Open completes. A store that has state but no node.json is refused, and so is node.json
// without its store.
//
// An append costs one fsync in raft-wal and two in bbolt. The key in raft.db alone decides which of them
// holds the log. Options.LogStore applies only to a new directory, so a changed default can neither stop a
// node nor hide its log. Nodes with different log stores can be in one cluster.
//
// # The layers of the log
//
// From raft's side down to the disk:
//
//	raft.LogCache  keeps the newest entries in memory
//	truncatedLog   hides a log that InstallSnapshot has replaced, and limits compaction
//	asyncSyncLog   runs the leader's fsync in parallel with replication
//	failStopLog    makes errors, panics and hangs final; deletes long prefixes in chunks
//	checksumStore  adds and verifies checksums, and updates the watermark
//	meteredLog     records entry sizes, and serves the startup replay from memory
//	raft-wal (through walFS and segmentFile) or bbolt (through boltLog)
//
// Term and vote pass through stableStore and checksumStore to bbolt. Snapshots pass through
// failStopSnapshots to raft's file store.
//
// # How an entry becomes durable
//
// Raft calls StoreLogs from its main loop. checksumStore appends the checksums, and raft-wal frames the batch
// and hands it to segmentFile, which buffers it after the existing content of its first block. The batch is
// written in whole blocks, with O_DIRECT if the file system allows it. An fdatasync always follows, because a
// direct write may still be in the disk's cache. The watermark is advanced last.
//
// Zeros are written 256 KiB ahead of the batches, so that the fdatasync rarely has file system metadata to
// wait for. Each byte of the log is therefore written twice. The zeros also erase the remains of a torn
// batch.
//
// Entries are read through the page cache, whose pages the kernel invalidates at a direct write. On btrfs with
// Linux 6.1, a read beside that write can instead make the next fdatasync fail with EIO, which stops the node.
// The reader may be another process. ext4 and XFS are not affected. O_DIRECT is used on btrfs all the same: a
// check of the file system's type would miss an overlay on btrfs, and without O_DIRECT a failed fsync can leave
// a log on ext4 with which the node refuses to start.
//
// On a follower, all this happens before StoreLogs returns. On a leader, StoreLogs returns once the batch is
// buffered, and the write and fdatasync run while raft replicates it (Raft thesis, 10.2.1). The transport
// must then hold each AppendEntries response until [Store.WaitDurable] returns, so an entry is still
// committed only when it is durable on the leader and on a quorum. A leader syncs before it returns if
//
//   - it is the only voter, or the batch changes the configuration;
//   - the batch is the first that this process writes to a segment, or the segment's last;
//   - the log is in bbolt.
//
// At most one batch is appended but unsynced. raft-wal's recovery after a power cut depends on that.
//
// # Storage faults
//
// The first error, panic or call that exceeds Options.Timeout is final. Calls that move a whole snapshot get
// ten times as long. Options.OnFail is called once, and the process must exit. After [Store.AttachRaft], the
// goroutine that made the call ends with runtime.Goexit, and so does every later caller, so nothing more is
// written. Raft futures that those goroutines would have answered never complete.
//
// Deleting or moving the files is no fault, because writes to open files still succeed. [Store.CheckFiles] detects it.
// Unless only a snapshot is missing, none is created meanwhile. The log is therefore not compacted, and a directory
// that was moved stays complete. An empty snapshot directory is created again if nothing else is missing.
//
// # Crash recovery
//
// Open repairs the following states:
//
//   - The store is ahead of its watermark. The process was killed between a write and its fsync, and raft
//     would take that write for durable. It is written again and synced (resync). The segment list has no
//     watermark and is rewritten at every start.
//   - A vote has its term but not its candidate. The vote is voided (voidPartialVote).
//   - A segment was sealed and its successor not listed. It is copied to an unsealed one (repairTail).
//   - A snapshot was installed and the log that it replaces not deleted. The log is deleted at once if it
//     conflicts with the snapshot (dropReplacedLog), or else by the first append that would leave a gap
//     (clearBeforeGap).
//
// [Store.HasState] undoes a bootstrap that wrote the term but not the first entry.
//
// # Corruption
//
// bbolt checksums only its meta pages, and raft-wal does not verify its checksums when it reads an entry.
// checksumStore therefore covers each entry's index, term, type and data, and each stable store value.
// bbolt can crash the process on a corrupt file, so verifyBolt walks the page tree before bbolt opens it.
// Some damage leaves a file readable, but makes a later write destroy it, such as a page in use that is on the
// freelist. [Open] refuses such a file, and [Recover] accepts it.
//
// Corruption at the very end of a store looks like a torn write, which both stores silently roll back. The
// watermark detects that. It is written after each fsync and is not synced itself, so a power cut can leave
// it behind the store but never ahead. A store that is behind its watermark is refused.
//
// Raft does not checksum a snapshot's metadata, so verifySnapshotMeta checks it before each use.
// A corrupt newest snapshot is skipped for the previous one if the log reaches back that far, as it does
// with the default settings. A gap between the snapshot and the log is an error. An unreadable entry that the
// snapshot covers is treated as compacted. Damage to the framing of raft-wal's newest segment also hides all later
// entries, and is refused like a truncation.
//
// Open deletes no part of the log before it has checked the watermark, and no error advises deletion; see [Remedy].
// Errors distinguish three cases, because only the first is a reason to replace the node: corruption, an
// I/O error such as a full disk, and a format from a newer version. A new field or format in node.json locks
// older versions out, so it must be written only once a downgrade is no longer possible.
//
// # Compaction
//
// Raft counts entries; [Retention] adds limits in bytes. The threshold is SnapshotBytes, or twice the size of
// the last snapshot if that is more. Package replica requests a snapshot whenever the log has grown by that
// much. When raft then compacts, the log keeps three thresholds or TrailingLogs entries, whichever is less,
// but always the entries since the previous snapshot and MinTrailingLogs entries. The amount does not depend
// on followers, so none of them can pin the log.
//
// A prefix is deleted in chunks of 8192 entries from the lowest index: one long deletion would stall appends,
// and a crash between chunks leaves no gap. A conflicting suffix is deleted in one transaction. A bbolt file
// never shrinks, so [Store.ShrinkBolt] replaces it with a compact copy, unless entries were deleted during
// the copy.
//
// # Offline access
//
// [OpenStopped] changes no file. bbolt is opened read-only, and raft-wal, which repairs a log as it opens it,
// is given files that it cannot write.
//
// [Recover] replays the last survivor's snapshot and log, and writes a new directory with one snapshot and
// one member. It includes uncommitted entries, because no node is left that could tell which were committed.
// Leases restart in full. The result is a different server, and its cluster gets a new ID with its first
// Takeover, so the peer handshake keeps it apart from old nodes that return.
//
// [MigrateLog] copies the log to the other store, reads every entry back, and then switches the key in
// raft.db in one atomic step. An interruption before that step changes nothing. After it, the next start
// deletes the old copy.
package storage
