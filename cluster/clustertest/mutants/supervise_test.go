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
	{"exit overtakes the stop signal", "cmd/holdfast/supervise/supervise.go",
		"\tflushSignals()\n", "",
		"./cmd/holdfast/supervise", "TestStopOnStalledThreadIsNoSuccess"},
}
