package mutants

// Each comment states the effect of the mutant on a user.
var superviseMutants = []mutant{
	// Under --once, a waiter starts beside a step of the failed run.
	{"retry beside a leftover step", "cmd/holdfast/supervise/supervise.go",
		"failed := r.code() != 0 || ", "failed := ",
		"./cmd/holdfast/supervise", "TestStepsOfAFailedRunEndBeforeTheRetry"},
	// The same, if the step ran under an inner "holdfast lock".
	{"inner mark replaces the outer one", "cmd/holdfast/supervise/watchdog.go",
		`runVariable + "_" + run + "=1"`, `runVariable + "=" + run`,
		"./cmd/holdfast/supervise", "TestStepsUnderInnerSupervisorsEndBeforeTheRetry"},
	// A job that a shutdown has cut short counts as complete.
	{"exit overtakes the stop signal", "cmd/holdfast/supervise/stop.go",
		"\tflushSignals()\n", "",
		"./cmd/holdfast/supervise", "TestStopOnStalledThreadIsNoSuccess"},
	// A rival starts while the child of a stopped launcher still shuts down.
	{"release at a launcher's exit", "cmd/holdfast/supervise/shutdown.go",
		"if r.stopSignalAt.IsZero() {", "if true {",
		"./cmd/holdfast/supervise", "TestLockOutlastsAStoppedLauncher"},
	// The same, after a typed Ctrl-C.
	{"launcher's Ctrl-C is missed", "cmd/holdfast/supervise/shutdown.go",
		"if typed {", "if false {",
		"./cmd/holdfast/supervise", "TestLockOutlastsALauncherAfterCtrlC"},
	// The same, under timeout(1), which sends two signals.
	{"repeated signal ends the wait", "cmd/holdfast/supervise/shutdown.go",
		"stoppedAgain := stops.poll()", "stoppedAgain := PendingStop(stops.signals) != 0",
		"./cmd/holdfast/supervise", "TestRepeatedSignalDoesNotEndTheWait"},
	// The same, only on a busy machine.
	{"signal is dated when it is read", "cmd/holdfast/supervise/shutdown.go",
		"s.polledAt.After(", "time.Now().After(",
		"./cmd/holdfast/supervise", "TestSignalsOfOneStop"},
	// A script does not learn that the child's shutdown ran without the lock.
	{"loss after a launcher's exit is hidden", "cmd/holdfast/supervise/shutdown.go",
		"return lost", "return false",
		"./cmd/holdfast/supervise", "TestWaitForAShutdownEnds"},
	// The SIGKILL of "docker stop" comes before the release, and the key stays taken.
	{"wait counts from the launcher's exit", "cmd/holdfast/supervise/shutdown.go",
		"r.stopSignalAt.Add(", "r.exitedAt.Add(",
		"./cmd/holdfast/supervise", "TestWaitForAShutdownCountsFromTheLastSignal"},
	// A service that a trap has started is terminated if holdfast is killed.
	{"watchdog outlasts the launcher", "cmd/holdfast/supervise/shutdown.go",
		"\tr.watchdog.close()\n", "",
		"./cmd/holdfast/supervise", "TestServiceFromATrapSurvivesAKilledSupervisor"},
	// A holdfast that was stopped and continued reports success, and releases the key beside a launcher's child.
	{"watchdog's SIGTERM goes unnoticed", "cmd/holdfast/supervise/watchdog.go",
		"wd.deadline = deadline", "wd.deadline = 0",
		"./cmd/holdfast/supervise", "TestStopByTheWatchdogIsNoSuccess"},
	// The same after the watchdog's own SIGKILL, and --once records a job that was cut short.
	{"a silent watchdog has sent no SIGTERM", "cmd/holdfast/supervise/watchdog.go",
		"wd.sentSIGTERM = wd.mayHaveSentSIGTERM()", "wd.sentSIGTERM = false",
		"./cmd/holdfast/supervise", "TestStopByTheWatchdogIsNoSuccess"},
	// A pool's workers lose their tasks at a stop.
	{"mixed mode signals the group", "cmd/holdfast/supervise/stop.go",
		"r.groupSpared = r.sparesGroup(sig)", "r.groupSpared = false",
		"./cmd/holdfast/supervise", "TestMixedSignalsOnlyTheFirstProcess"},
	// A launcher's child runs beside the next holder.
	{"mixed mode leaves a child running", "cmd/holdfast/supervise/supervise.go",
		" || r.stoppedInMixedMode()", "",
		"./cmd/holdfast/supervise", "TestMixedEscalatesAfterTheFirstExit"},
	// A launcher's child does not learn of the stop.
	{"spared group gets no signal", "cmd/holdfast/supervise/stop.go",
		"\t\tif r.groupSpared {", "\t\tif false {",
		"./cmd/holdfast/supervise", "TestMixedPassesOnTheStop"},
	// A task that a spared worker has started runs beside the next holder.
	{"workers' descendants are not scanned", "cmd/holdfast/supervise/groups.go",
		"processTree(member)", "[]int{member}",
		"./cmd/holdfast/supervise", "TestMixedAwaitsLateTasks"},
	// The same, after holdfast was killed.
	{"watchdog misses a late orphan", "cmd/holdfast/supervise/watchdog.go",
		"last scan\n\t\t\t\tcommand.scanOrphans(mark)", "last scan",
		"./cmd/holdfast/supervise", "TestMixedWatchdogKillsLateTasks"},
}
