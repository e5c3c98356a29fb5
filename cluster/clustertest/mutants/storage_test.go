package mutants

// Each comment states what a user would suffer.
var storageMutants = []mutant{
	{"the log is written and not synced", "cluster/segment.go",
		"return sync(f.File)", "return nil",
		"./cluster", "TestEveryAppendFlushesTheDisk"},
	// A delayed AppendEntries brings back an old configuration, and two partitions grant the same key.
	{"entries below the snapshot are stored", "cluster/replaced.go",
		"logs[0].Index <= snapshot {", "logs[0].Index <= snapshot && snapshot == 0 {",
		"./cluster", "TestLogAfterInstallSnapshot"},
	// One corrupt snapshot costs the node its data directory.
	{"compaction passes the previous snapshot", "cluster/compaction.go",
		"min(keep, previous, ", "min(keep, max(previous, newest), ",
		"./cluster", "TestLogReachesThePreviousSnapshot"},
	// A node comes back with an entry that a new leader had replaced.
	{"a stale copy replaces the bbolt file", "cluster/boltshrink.go",
		"b.deletions != deletions", "b.deletions < deletions",
		"./cluster", "TestShrinkLosesNothing"},
}
