package mutants

// Each comment states what a user would suffer.
var storageMutants = []mutant{
	// A power cut loses grants that were acknowledged.
	{"the log is written and not synced", "cluster/internal/storage/wal_segment.go",
		"return sync(f.File)", "return nil",
		"./cluster/internal/storage", "TestEveryAppendFlushesTheDisk"},
	// A delayed AppendEntries brings back an old configuration, and two partitions grant the same key.
	{"entries below the snapshot are stored", "cluster/internal/storage/truncatedlog.go",
		"logs[0].Index <= snapshot {", "logs[0].Index <= snapshot && snapshot == 0 {",
		"./cluster/internal/storage", "TestLogAfterInstallSnapshot"},
	// One corrupt snapshot costs the node its data directory.
	{"compaction passes the previous snapshot", "cluster/internal/storage/retention.go",
		"min(keep, previous, ", "min(keep, max(previous, newest), ",
		"./cluster", "TestLogReachesThePreviousSnapshot"},
	// A node comes back with an entry that a new leader had replaced.
	{"a stale copy replaces the bbolt file", "cluster/internal/storage/boltshrink.go",
		"b.deletions != deletions", "b.deletions < deletions",
		"./cluster/internal/storage", "TestShrinkLosesNothing"},
}
