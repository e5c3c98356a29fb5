package mutants

// Each comment states what a user would suffer.
var scheduledMutants = []mutant{
	// Every run of every job is skipped in silence.
	{"every run is answered Done", "cluster/frontend/runs.go",
		"return m.done && c.period > 0 && c.began-m.successAt < c.period", "return true",
		"./cluster/frontend", "TestSimulation"},
	// After an outage, every machine skips the run that is due.
	{"any marker covers a call", "cluster/frontend/runs.go",
		" && c.began-m.successAt < c.period", "",
		"./cluster/frontend", "TestSimulation"},
	// A waiter that returns late repeats a completed job.
	{"a marker's age counts from now", "cluster/frontend/runs.go",
		"began: r.readAt.mono - r.waited", "began: r.readAt.mono",
		"./cluster/frontend", "TestSimulation"},
	// A job runs nowhere, because a program was checking its marker.
	{"a probe counts as a success", "cluster/frontend/runs.go",
		"if !done || g.Limit > 1 {", "if !done && g.Token == 0 {",
		"./cluster/frontend", "TestSimulation"},
	// The next waiter repeats a job whose success is in the same entry.
	{"a run is granted beside a report", "cluster/frontend/runs.go",
		"w.key.successes > 0 || ", "",
		"./cluster/frontend", "TestSimulation"},
	// The next waiter repeats a job that a program is just recording.
	{"a run is granted beside a marker's grant", "cluster/frontend/runs.go",
		"markerKey.granting > 0", "false",
		"./cluster/frontend", "TestRunsWaitForTheCommitOfTheMarker"},
	// A waiter repeats a job whose marker has expired while the key was withheld.
	{"waiting runs are not answered", "cluster/frontend/outcomes.go",
		"q.reconcileRuns(r.key.key)", "_ = r",
		"./cluster/frontend", "TestSimulation"},
	// A waiter repeats a job whose marker seemed outdated at first.
	{"no check before a grant", "cluster/frontend/admission.go",
		"case q.answerByMarker(w.sess, w.owner, k.key, w.call):", "",
		"./cluster/frontend", "TestMarkerIsCheckedAgainBeforeAGrant"},
	// After a break of the marker, or a step of the clock, a new call refuses to run.
	{"a young call depends on the index", "cluster/frontend/runs.go",
		"if callAge < r.period {", "if false {",
		"./cluster/frontend", "TestCallThatIsAPeriodOld"},
	// After a restore under a leader whose clock is behind, a run that is due is skipped in silence.
	{"a marker that is dated in the future covers a call", "cluster/frontend/runs.go",
		"case m.covers(c) && m.undated:", "case false:",
		"./cluster/frontend", "TestMarkerThatIsDatedInTheFuture"},
	// After a rebuild, the job runs nowhere.
	{"a new leader doubts every old call", "cluster/frontend/runs.go",
		"jobindex.MaybeMissed && ledForAPeriod", "jobindex.MaybeMissed && (ledForAPeriod || true)",
		"./cluster/frontend", "TestCallThatIsAPeriodOld"},
	// A waiter that was cut off repeats a completed job under a new leader.
	{"the index forgets the end of a marker", "internal/history/jobs.go",
		"r.indexEndOfMarker(e)", "",
		"./internal/history", "TestMissedMarker"},
	// After an outage, the job runs nowhere.
	{"the end of an outdated marker stops a call", "internal/jobindex/runs.go",
		" && calledAt-m.SuccessAt < period", "",
		"./internal/history", "TestMissedMarker"},
	// A success that is recorded late swallows the next scheduled run.
	{"a marker hides its lateness", "cluster/frontend/successes.go",
		", Late: late}", "}",
		"./cmd/holdfast/internal/lockcmd", "TestLateSuccessDoesNotSwallowTheNextRun"},
	// Programs that read the marker themselves skip the next scheduled run.
	{"a report without its token gets a whole period", "cluster/frontend/successes.go",
		"\tif !held {\n", "\tif false {\n",
		"./cluster/frontend", "TestSimulation"},
	// A marker that a run should replace ends, and the job runs twice.
	{"any marker counts as newer", "cluster/frontend/successes.go",
		" && old.successAt >= report.began", "",
		"./cluster/frontend", "TestSuccessReplacesAnOlderMarker"},
	// Each marker ends as a lost lease, and raises an alert.
	{"a marker's token is mispredicted", "cluster/frontend/sequencer.go",
		"if q.successes > 0 {", "if false {",
		"./cluster/frontend", "TestSimulation"},
	// A client fills the table with markers.
	{"a marker obeys no limit", "cluster/frontend/successes.go",
		"if !replacesOwnGrant {", "if !replacesOwnGrant && false {",
		"./cluster/frontend", "TestMarkerObeysTheLimits"},
	// At a full table, no success is recorded.
	{"a marker needs room beside its run", "cluster/frontend/successes.go",
		"replacesOwnGrant := held || ", "replacesOwnGrant := ",
		"./cluster/frontend", "TestMarkerObeysTheLimits"},
	// An identity makes another identity's job skip its run.
	{"a prefix covers the marker of a shorter key", "cluster/secure/access.go",
		"jobOf(key))", "key)",
		"./cluster/frontend", "TestRightToAMarkerIsTheRightToItsJob"},
	// A broken machine hides the success of a healthy one.
	{"not-started replaces any result", "internal/history/runs.go",
		"if held || marked {", "if held && marked {",
		"./internal/history", "TestNotesOfScheduledRuns"},
	// A waiter whose leader has crashed reports an unknown outcome for a completed job.
	{"Done does not end the call", "client/retry.go",
		" || endsRun(cause)", "",
		"./cmd/holdfast/internal/lockcmd", "TestOnceThroughFaults"},
	// A job that returns early at a shutdown counts as complete, and no machine finishes it.
	{"a stopped function is a success", "client/function.go",
		"case ctx.Err() != nil:", "case false:",
		"./internal/tests/systemtest", "TestOnceMapsEachEndingToItsResult"},
	// After an outage that outlasts the maximum hold, a waiter repeats a job that has succeeded.
	{"the maximum hold ends the renewals of a success", "client/record.go",
		"if l.maximum != nil {", "if false {",
		"./internal/tests/systemtest", "TestOnceKeepsItsKeyUntilTheRecord"},
}
