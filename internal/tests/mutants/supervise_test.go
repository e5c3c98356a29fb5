package mutants

// Each comment states the effect of the mutant on a user.
var superviseMutants = []mutant{
	// A rival starts beside a step that the command has left behind.
	{"release at the command's exit", "cmd/holdfast/internal/supervise/members.go",
		" && len(members) == 0 }", " }",
		"./cmd/holdfast/internal/supervise", "TestLeftoverKeepsTheKey"},
	// The same, if the step was forked between a listing and its parent's exit.
	{"release after an incomplete listing", "cmd/holdfast/internal/supervise/members.go",
		"j.complete = len(reaped) == 0 && len(j.children) > 0", "j.complete = true",
		"./cmd/holdfast/internal/supervise", "TestRelayOfOrphansKeepsTheKey"},
	// The same, on a kernel without the children file.
	{"no child is found by its parent", "cmd/holdfast/internal/supervise/host.go",
		"pids := h.byParent[parent]", "var pids []int",
		"./cmd/holdfast/internal/supervise", "TestLeftoversOfAFailureAreKilled"},
	// The same, under "nohup holdfast lock".
	{"inherited nohup makes a daemon", "cmd/holdfast/internal/supervise/process.go",
		" && !jobIgnoredHUP)", ")",
		"./cmd/holdfast/internal/supervise", "TestInheritedNohupMakesNoDaemon"},
	// The same, if the command begins with "exec setsid".
	{"command's own session makes a daemon", "cmd/holdfast/internal/supervise/members.go",
		"if p.session == j.First {", "if false {",
		"./cmd/holdfast/internal/supervise", "TestCommandInANewSessionIsNoDaemon"},
	// The task of a killed rq worker runs beside the next holder.
	{"SIGKILL leaves a daemon", "cmd/holdfast/internal/supervise/members.go",
		"j.diedOf(unix.SIGKILL)", "false",
		"./cmd/holdfast/internal/supervise", "TestKilledCommandLeavesNoDaemon"},
	// So do the backends of a PostgreSQL that a script has started.
	{"worker of a failed master is a daemon", "cmd/holdfast/internal/supervise/members.go",
		"!j.isWorker(p):", "true:",
		"./cmd/holdfast/internal/supervise", "TestWorkerOfAFailedMasterIsNoDaemon"},
	// The same, if the script ends with "|| exit 1".
	{"worker with the job's output is a daemon", "cmd/holdfast/internal/supervise/members.go",
		"slices.Contains(j.plan.Outputs, id)", "false",
		"./cmd/holdfast/internal/supervise", "TestRules/isWorker"},
	// The same, if the worker also logs elsewhere.
	{"worker in its own session is a daemon", "cmd/holdfast/internal/supervise/members.go",
		"if p.session == p.pid {", "if false {",
		"./cmd/holdfast/internal/supervise", "TestRules/isWorker"},
	// The same, if the master runs under nohup.
	{"worker in the job's session is a daemon", "cmd/holdfast/internal/supervise/members.go",
		"if p.session == j.sessionOf(p) {", "if false {",
		"./cmd/holdfast/internal/supervise", "TestRules/isWorker"},
	// The database that a trap restarts after a lost lock is killed.
	{"fork of an ending job is a worker", "cmd/holdfast/internal/supervise/members.go",
		"> workerAge && !j.stopped() && !j.ending()", "> workerAge && !j.stopped()",
		"./cmd/holdfast/internal/supervise", "TestRules/isWorker"},
	// A script behind sudo that has reached --at-most runs beside the next holder.
	{"another user's process gives up the key", "cmd/holdfast/internal/supervise/job.go",
		"max(j.KilledAt, j.deniedAt)", "j.KilledAt",
		"./cmd/holdfast/internal/supervise", "TestRules/awaitOtherUsers"},
	// The database that such a script restarts at its end keeps the key for ever.
	{"late daemon of another user is a member", "cmd/holdfast/internal/supervise/members.go",
		"j.killed() && !j.NamedDenied", "j.killed()",
		"./cmd/holdfast/internal/supervise", "TestRules/awaitOtherUsers"},
	// Behind "su -c", a script's trap never runs.
	{"script is left to su", "cmd/holdfast/internal/supervise/targets.go",
		" && !parent.isSu()", "",
		"./cmd/holdfast/internal/supervise", "TestRules/isLeftToParent"},
	// Or su sends the script a second SIGTERM, which cuts its trap short.
	{"su repeats the stop", "cmd/holdfast/internal/supervise/stop.go",
		"j.spareSu(targets)", "",
		"./cmd/holdfast/internal/supervise", "TestRules/spareSu"},
	// If that su is a step of another script, the trap's cleanup is terminated.
	{"cleanup below an orphan gets the stop", "cmd/holdfast/internal/supervise/stop.go",
		"f.Bound && f.Owed == 0", "f.Bound && false",
		"./cmd/holdfast/internal/supervise", "TestRules/passOn"},
	// A server that forks slowly is killed although it was started with "setsid -f".
	{"daemon's fork is a worker", "cmd/holdfast/internal/supervise/members.go",
		"case j.descendsFromDaemon(p):", "case false:",
		"./cmd/holdfast/internal/supervise", "TestLateForkOfADaemonIsADaemon"},
	// The logger of a service keeps the key.
	{"daemon's helper is a member", "cmd/holdfast/internal/supervise/helpers.go",
		"if isHelper {", "if isHelper = false; isHelper {",
		"./cmd/holdfast/internal/supervise", "TestDaemonIsNamedAndLeftAlone"},
	// Work that reads from a member gets no signal, and runs on after the release.
	{"member's reader is a daemon's helper", "cmd/holdfast/internal/supervise/helpers.go",
		"!slices.Contains(outputs, pipe)", "!slices.Contains(outputs[:0], pipe)",
		"./cmd/holdfast/internal/supervise", "TestRules/awaitsADaemon"},
	// The same for work that reads holdfast's own input.
	{"inherited pipe is a daemon's", "cmd/holdfast/internal/supervise/files.go",
		"return own == pipe", `return own == "none"`,
		"./cmd/holdfast/internal/supervise", "TestReaderBesideADaemonOfAnotherUser"},
	// A young service counts as a worker, and is killed after a failure.
	{"idle job's orphan goes unnoticed", "cmd/holdfast/internal/supervise/members.go",
		" || j.kernel.mayHaveOrphans(j.First)", "",
		"./cmd/holdfast/internal/supervise", "TestRules/glance"},
	// In gVisor, a script's step gets no signal.
	{"unknown trap is none", "cmd/holdfast/internal/supervise/targets.go",
		"j.guessesHandlers || ", "",
		"./cmd/holdfast/internal/supervise", "TestRules/guessesHandlers"},
	// A service that an inner lock has started is killed.
	{"inner lock gives up its daemons", "cmd/holdfast/internal/supervise/watchdog.go",
		"len(daemons) > 0 && isNested()", "len(daemons) < 0",
		"./cmd/holdfast/internal/supervise", "TestDaemonOfAnInnerLockOutlastsAFailure"},
	// A pool's workers lose their tasks at a stop.
	{"SIGTERM goes to all", "cmd/holdfast/internal/supervise/targets.go",
		"if chosen || traps ||", "if true || chosen || traps ||",
		"./cmd/holdfast/internal/supervise", "TestTargetsOfEachKillMode"},
	// A script's trap runs only after its step.
	{"step of a trapping shell is spared", "cmd/holdfast/internal/supervise/targets.go",
		"j.termTargets(child, traps)", "j.termTargets(child, false)",
		"./cmd/holdfast/internal/supervise", "TestStepOfATrappingShellIsStopped"},
	// The child of a launcher does not learn of the stop.
	{"orphan gets no signal", "cmd/holdfast/internal/supervise/stop.go",
		"j.sparesAllButFirst() && !j.isFirst(member)", "!j.isFirst(member)",
		"./cmd/holdfast/internal/supervise", "TestSecondStopDoesNotFreeTheKey"},
	// On a starved host, a process that was started during the first SIGKILL runs on beside the next holder.
	{"wait after SIGKILL counts from the first", "cmd/holdfast/internal/supervise/job.go",
		"\t\tj.kill()\n\t\tj.giveUpIfStuck(members)\n", "\t\tj.giveUpIfStuck(members)\n\t\tj.kill()\n",
		"./cmd/holdfast/internal/supervise", "TestRules/giveUpIfStuck"},
	// After Ctrl-C, a step in its own session goes on beside the next holder.
	{"an orphan that a listing has missed is a daemon", "cmd/holdfast/internal/supervise/members.go",
		"\tj.bindLateOrphans()\n", "",
		"./cmd/holdfast/internal/supervise", "TestRules/bindLateOrphans"},
	// Ctrl-C ends the service of an inner lock, or that service keeps the key.
	{"Ctrl-C binds a daemon", "cmd/holdfast/internal/supervise/stop.go",
		"existed(p) && !j.belongsToDaemon(p)", "existed(p)",
		"./cmd/holdfast/internal/supervise", "TestRules/belongsToDaemon"},
	// With --leave-running, a rival starts beside the steps of a job that was stopped.
	{"a stop leaves members running", "cmd/holdfast/internal/supervise/members.go",
		"!j.Status.Signaled() && !j.stopped()", "!j.Status.Signaled()",
		"./cmd/holdfast/internal/supervise", "TestRules/leavesRunning"},
	// A job that --at-most has cut short counts as complete.
	{"exit at the maximum hold is a success", "cmd/holdfast/internal/supervise/protocol.go",
		"s.Overran && s.ExitedAt <= s.EndedAt", "s.Overran",
		"./cmd/holdfast/internal/supervise", "TestRules/isComplete"},
	// Under timeout(1), a program aborts at its second SIGTERM.
	{"repeated signal is a new stop", "cmd/holdfast/internal/supervise/stop.go",
		"receivedAt-j.LastStopAt < sameStopWindow", "false",
		"./cmd/holdfast/internal/supervise", "TestSignalsOfOneStop"},
	// A job that a shutdown has cut short counts as complete.
	{"exit overtakes the stop signal", "cmd/holdfast/internal/supervise/supervise.go",
		"\tflushSignals()\n", "",
		"./cmd/holdfast/internal/supervise", "TestStopOnStalledThreadIsNoSuccess"},
	// The same, after Ctrl-C.
	{"exit overtakes Ctrl-C", "cmd/holdfast/internal/supervise/members.go",
		"j.ExitedAt > j.calmAt || ", "",
		"./cmd/holdfast/internal/supervise", "TestCtrlCOnStalledThreadIsNoSuccess"},
	// After Ctrl-C, the step of an inner shell goes on beside the next holder.
	{"adoption overtakes Ctrl-C", "cmd/holdfast/internal/supervise/members.go",
		"slices.ContainsFunc(j.children, j.isNewOrphan)", "false",
		"./cmd/holdfast/internal/supervise", "TestCtrlCOnStalledThreadBindsAnOrphan"},
	// The same, if holdfast was suspended and continued.
	{"watchdog's SIGTERM goes unnoticed", "cmd/holdfast/internal/supervise/supervise.go",
		"result.Lost = s.ending() || ", "result.Lost = ",
		"./cmd/holdfast/internal/supervise", "TestCleanExitAtTheWatchdogsSIGTERMIsNoSuccess"},
	// The same, if the stop has found only a step in the background.
	{"stopped leftover is a success", "cmd/holdfast/internal/supervise/supervise.go",
		"if s.StoppedAfterExit && result.Code == 0 {", "if false {",
		"./cmd/holdfast/internal/supervise", "TestStopOfALeftoverIsNoSuccess"},
	// A step that ignores SIGTERM runs beside the next holder, if --kill-after is longer than the rest of the lease.
	{"no SIGKILL before the lease ends", "cmd/holdfast/internal/supervise/job.go",
		"at := j.LeaseEnd - j.plan.Margin", "at := never",
		"./cmd/holdfast/internal/supervise", "TestRandomJobs"},
	// The job of a suspended holdfast is killed without a chance to clean up.
	{"no SIGTERM near the lease's end", "cmd/holdfast/internal/supervise/job.go",
		"if j.now >= j.leaseLimit() {", "if false {",
		"./cmd/holdfast/internal/supervise", "TestRules/leaseLimit"},
	// A service that a trap starts keeps the key, if it gets the PID of a stopped step.
	{"reused PID is the same process", "cmd/holdfast/internal/supervise/members.go",
		"ok && (f.Born == p.born || !p.isVisible())", "ok",
		"./cmd/holdfast/internal/supervise", "TestRules/factsOf"},
	// A suspended step never handles a stop, and keeps the key.
	{"suspended process is not woken", "cmd/holdfast/internal/supervise/stop.go",
		"if p.suspended {", "if false {",
		"./cmd/holdfast/internal/supervise", "TestRules/wake"},
	// The job of a killed holdfast runs on.
	{"watchdog ignores the supervisor's death", "cmd/holdfast/internal/supervise/watchdog.go",
		`w.end("the supervisor is gone")`, "w.LeaseEnd = never",
		"./cmd/holdfast/internal/supervise", "TestSupervisorKilledDuringAStop"},
	// A rival starts beside the job once the watchdog has been killed.
	{"supervisor inherits no orphans", "cmd/holdfast/internal/supervise/supervise.go",
		"r.isSubreaper = becomeSubreaper()", "r.isSubreaper = true",
		"./cmd/holdfast/internal/supervise", "TestTakeoverKeepsTheJobAndItsExitCode"},
}
