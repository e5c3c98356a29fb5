package mutants

// Each comment states what a user would suffer.
var storageMutants = []mutant{
	// A cleanup of empty directories sends the operator to rebuild an intact cluster.
	{"an empty snapshot directory counts as lost", "cluster/internal/storage/presence.go",
		"wasEmpty := s.snapshots.newest.Load() == nil", "wasEmpty := false",
		"./internal/tests/systemtest", "TestEmptySnapshotDirectoryIsCreatedAgain"},

	// A power cut loses grants that were acknowledged.
	{"the log is written and not synced", "cluster/internal/storage/wal_segment.go",
		"return sync(f.File)", "return nil",
		"./cluster/internal/storage", "TestEveryAppendFlushesTheDisk"},
	{"a batch is appended before the previous fsync ends", "cluster/internal/storage/asyncsync.go",
		"\tif err := l.waitPending(); err != nil {\n\t\treturn err\n\t}\n\n\tmayDefer", "\tmayDefer",
		"./cluster/internal/storage", "TestAppendWaitsForThePreviousFsync"},
	// A power cut undoes the acknowledged removal of the only other voter.
	{"the fsync of a configuration is deferred", "cluster/internal/storage/asyncsync.go",
		" && !hasConfiguration(logs)", "",
		"./cluster/internal/storage", "TestFsyncOfAConfigurationIsNotDeferred"},
	// A delayed AppendEntries brings back an old configuration, and two partitions grant the same key.
	{"entries below the snapshot are stored", "cluster/internal/storage/truncatedlog.go",
		"logs[0].Index <= snapshot {", "logs[0].Index <= snapshot && snapshot == 0 {",
		"./cluster/internal/storage", "TestLogAfterInstallSnapshot"},
	{"the log does not learn of an installed snapshot", "cluster/internal/replica/applier.go",
		"\ta.snapshotAt(meta.Index)\n", "",
		"./cluster", "TestLogRefusesEntriesOfAnInstalledSnapshot"},
	// After a crash, a node votes for a candidate that lacks acknowledged grants.
	{"a vote takes two transactions", "cluster/internal/storage/stable.go",
		"\terr := s.bolt(", "\t_ = s.store.Set(keyLastVoteTerm, term)\n\terr := s.bolt(",
		"./cluster/internal/storage", "TestVoteIsOneTransaction"},
	// A node restarts with a log that continues after entries that a failed fsync has lost.
	{"a store operation runs after a fault", "cluster/internal/storage/failstop.go",
		"error) error {\n\tif g.tripped.Load() || ", "error) error {\n\tif ",
		"./cluster/internal/storage", "TestNoStoreOperationFollowsAFault"},
	// A node whose disk hangs never exits.
	{"a call that hangs is no fault", "cluster/internal/storage/failstop.go",
		"w.guard.trip(fmt", "_ = (fmt",
		"./cluster", "TestHangingDiskOfTheLeader"},
	// One corrupt snapshot costs the node its data directory.
	{"compaction passes the previous snapshot", "cluster/internal/storage/retention.go",
		"min(keep, previous, ", "min(keep, max(previous, newest), ",
		"./cluster", "TestLogReachesThePreviousSnapshot"},
	// A node comes back with an entry that a new leader had replaced.
	{"a stale copy replaces the bbolt file", "cluster/internal/storage/boltshrink.go",
		"b.deletions != deletions", "b.deletions < deletions",
		"./cluster/internal/storage", "TestShrinkLosesNothing"},
	// After one flipped bit, a node skips log entries and grants held keys again.
	{"a snapshot's index is not verified", "cluster/internal/storage/snapshotmeta.go",
		" && meta.Index == index\n", " && (meta.Index == index || true)\n",
		"./cluster/internal/storage", "TestEveryBitOfSnapshotMetadata"},
	// After one flipped bit, a leader sends a follower a snapshot with other voters.
	{"a running node opens a snapshot unverified", "cluster/internal/storage/snapshots.go",
		"p.openVerified(id)\n\t\tif err != nil && ", "p.store.Open(id)\n\t\tif err != nil && ",
		"./cluster/internal/storage", "TestOpenVerifiesSnapshotMetadata"},
	// A node falls back to a snapshot that its log does not continue.
	{"a corrupt snapshot is skipped despite a gap", "cluster/internal/storage/snapshotmeta.go",
		"first <= newestIntact+1", "true",
		"./cluster/internal/storage", "TestFallbackNeedsTheLogBetweenTheSnapshots"},
	// A node forgets all grants since its previous snapshot.
	{"a corrupt snapshot is skipped without its log", "cluster/internal/storage/snapshots.go",
		" && p.lastIndex() >= indexInSnapshotName(id)\n", "\n",
		"./cluster", "TestDamagedFile"},
	// One flipped bit makes the last survivor delete its log.
	{"leftovers are deleted although the log is incomplete", "cluster/internal/storage/logstore.go",
		"if err != nil || !hasIdentity {", "if !hasIdentity {",
		"./cluster", "TestDamageDoesNotDeleteTheLog"},
	// After one flipped bit, a node overwrites its list of log segments.
	{"a page in use may be on the freelist", "cluster/internal/storage/boltverify.go",
		"ids[:count*boltPageIDLen]", "ids[:0]",
		"./cluster/internal/storage", "TestEveryBitOfBoltStructure"},
	// After one flipped bit, compaction destroys a log in bbolt.
	{"a branch key may be lower than its page's first key", "cluster/internal/storage/boltverify.go",
		"!bytes.Equal(firstBoltKey(page), lo)", "firstBoltKey(page) == nil",
		"./cluster/internal/storage", "TestEveryBitOfBoltStructure"},
	// The last survivor's locks cannot be recovered, although they are intact.
	{"recovery needs an intact freelist", "cluster/internal/storage/readonly.go",
		"verifyBolt(meta, forReading,", "verifyBolt(meta, forWriting,",
		"./cluster/internal/storage", "TestRecoverToleratesDamageThatAffectsOnlyWrites"},
	// An empty backup replaces the last good one.
	{"a node that has not replayed its log serves a backup", "cluster/internal/replica/replay.go",
		"if reached && current {", "if reached && current || target == 0 {",
		"./cmd/holdfast/internal/operatorcmd", "TestBackupNeedsAReplayedLog"},
}
