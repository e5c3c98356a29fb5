package mutants

// Each comment states the failure that an operator would see.
var historyMutants = []mutant{
	// After a restart, the history has the latest grants twice.
	{"replayed entries are recorded again", "internal/history/recorder.go",
		"if r.index > s.open.through {", "if r.index > 0 {",
		"./internal/history", "TestRestarts"},
	// A node that caught up from a snapshot claims that nothing happened meanwhile.
	{"an installed snapshot leaves no gap", "internal/history/recorder.go",
		"s.open = block{after: index, through: index, from:", "s.open = block{after: s.open.after, through: index, from:",
		"./internal/history", "TestInstalledSnapshotIsAGap"},
	// After a disk stall, durations and ages are too short, and "history --until" misses grants.
	{"a pause of lease expiry is a clock step", "internal/history/steps.go",
		"case lead > jump-jitter:", "case lead > -jitter:",
		"./internal/tests/systemtest", "TestPausedExpiryCountsAsHeld"},
	// The same, but only on a node that has restarted since.
	{"a replayed pause is a clock step", "internal/history/steps.go",
		"case !d.following || jump < minStep:", "case jump < minStep:",
		"./internal/tests/systemtest", "TestPausedExpiryCountsAsHeld"},
	// A node that caught up from a snapshot reports the cluster's idle time as an outage.
	{"an outage spans an installed snapshot", "cluster/internal/replica/recordingfsm.go",
		"rp.outages.Reset()", "",
		"./internal/tests/systemtest", "TestRoutineEventsAreNoOutage"},
	// After a lost index, "holdfast jobs --max-age" reports a failure for a job that has succeeded.
	{"a snapshot leaves no gap in the jobs", "internal/history/recorder.go",
		"r.jobs.SkipTo(index)", "",
		"./internal/history", "TestJobsAfterLosingTheirFile"},
	// Each run of a job under --once counts as a success, even if it fails.
	{"a probe of the marker is a success", "internal/history/jobs.go",
		"if m.isProbe {", "if false {",
		"./internal/history", "TestLastRunAndSuccess"},
	// After the leader's clock was ahead, a job that has stopped running passes its check.
	{"the jobs are renamed without an fsync", "internal/atomicfile/atomicfile.go",
		"cmp.Or(err, tmp.Sync(), tmp.Close())", "cmp.Or(err, tmp.Close())",
		"./internal/history", "TestJobsAreSyncedBeforeTheRename"},
	{"the file of jobs has no size limit", "internal/history/jobs.go",
		"if size > jobindex.MaxEncodedBytes {", "if false {",
		"./internal/history", "TestOversizedJobsAreNotRead"},
	{"a success in the future counts", "internal/jobindex/index.go",
		"if r.SuccessAt > now+jobs.MaxSkewMS {", "if false {",
		"./internal/history", "TestJobsWithAWrongClock"},
	// A job that has only failed passes its check after a plain lock on its key.
	{"a lower rank changes a record", "internal/jobindex/index.go",
		"if rank < known.rank() && !known.Unranked {", "if false {",
		"./internal/history", "TestRanksOfRuns"},
	// A replaced node takes a reader's success for the job's.
	{"a merge ignores the ranks", "internal/jobindex/records.go",
		"if r.outranks(&other) && !r.Inherited {", "if false {",
		"./internal/jobindex", "TestMembersAgree"},
	// A backup whose upload was killed passes its check.
	{"a run that overran is the last success", "internal/jobindex/index.go",
		"j.SuccessAt = j.EarlierSuccessAt", "",
		"./internal/history", "TestRanksOfRuns"},
	// The same, if the job's lock was broken before.
	{"a marker hides that its run overran", "cluster/frontend/successes.go",
		"Overran: overran,", "Overran: overran && false,",
		"./cmd/holdfast/internal/lockcmd", "TestCheckPassesOnlyForARunThatDidNotOverrun"},
	// A tenant guesses the keys of another.
	{"evictions depend on a hidden prefix", "cluster/admin/jobs.go",
		"if !visible(prefix) {", "if false {",
		"./cluster/admin", "TestEvictionsRevealNoPrefixOfAnotherTenant"},
	// A retired job returns, and fails the check of its prefix for ever.
	{"a forgotten job leaves no tombstone", "internal/jobindex/forget.go",
		"x.forgotten.add(key, tombstone{x.Through, now})", "",
		"./internal/jobindex", "TestForgottenJobStaysForgotten"},
	// Once every node has been replaced, all jobs are unknown.
	{"members do not exchange their jobs", "cluster/node/drift.go",
		"go syncJobs(ctx, m.Node)", "",
		"./cmd/holdfast/internal/operatorcmd", "TestJobsOutliveTheirNodes"},
	// A client reads the history of another team's keys.
	{"the history ignores the access rules", "internal/history/query.go",
		"return s.Visible == nil || s.Visible(string(r.key))", "return true",
		"./cluster/admin", "TestActivityNeedsTheQueryRight"},
}
