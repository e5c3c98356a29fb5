package mutants

// Each comment states the effect of the mutant on a user.
var gocronMutants = []mutant{
	// No scheduler runs a tick at which the leader fails.
	{"indeterminate tick is not retried", "client/gocronlock/locker.go",
		"|| ctx.Err() != nil {", "|| true {",
		"./client/examples/gocron", "TestTickRunsThroughAFailover"},
	// The same, if a grant was committed but its reply was lost.
	{"last attempt for a tick does not wait", "client/gocronlock/locker.go",
		"min(orphanWait, l.config.MinHold/4)", "0",
		"./client/examples/gocron", "TestTickWaitsForTheReleaseOfAnUnseenGrant"},
	// A scheduler whose clock is behind repeats a tick after a failover.
	{"retry for a tick uses the whole hold", "client/gocronlock/locker.go",
		"l.config.MinHold/2)", "l.config.MinHold)",
		"./client/examples/gocron", "TestRetryDoesNotRepeatTick"},
	// The next tick runs beside a long run whose scheduler is cut off.
	{"lease is shorter than a tick's hold", "client/gocronlock/locker.go",
		"max(client.DefaultLease, l.config.MinHold)", "client.DefaultLease",
		"./client/examples/gocron", "TestLongRunSurvivesACutWithinMinHold"},
	// Every scheduler that skips a tick first waits for the key.
	{"ordinary skip is retried", "client/gocronlock/locker.go",
		"!errors.Is(err, client.ErrIndeterminate)", "err == nil",
		"./client/examples/gocron", "TestOrdinarySkipIsImmediate"},
}
