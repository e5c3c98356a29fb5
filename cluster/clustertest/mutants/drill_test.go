package mutants

// Each comment states the failure that a user would see.
var drillMutants = []mutant{
	// A drill passes although its command has killed nothing.
	{"a drill takes silence for a kill", "cmd/holdfast/drill/round.go",
		"case intended && now.survivedSince(before):", "case false:",
		"./cmd/holdfast/drill", "TestSilenceIsNoKill"},
	// A drill that was meant for staging kills production.
	{"a drill ignores the cluster's name", "cmd/holdfast/drill/runner.go",
		"r.checkCluster(seen, r.cfg.ClusterName)", `r.checkCluster(seen, "")`,
		"./cmd/holdfast/drill", "TestWrongClusterGetsNoFault"},
	// A node exits after an interrupted drill, and stays down.
	{"a drill's cleanup trusts a stopping node", "cmd/holdfast/drill/injector.go",
		"time.Now().Before(p.due)", "false",
		"./cmd/holdfast/drill", "TestCleanupOutlastsGracefulStop"},
	// A production drill stops a node that the quorum needs.
	{"a drill checks the voters only once", "cmd/holdfast/drill/round.go",
		"r.awaitSafeFailover(ctx)", "ctx.Err()",
		"./cmd/holdfast/drill", "TestProductionChecksBeforeEachFault"},
	// A failover that fails in a production drill stops every job.
	{"a drill waits out a failed failover", "cmd/holdfast/drill/round.go",
		"> r.failoverLimit()", "> r.timeout",
		"./cmd/holdfast/drill", "TestProductionRevertsFailedFailover"},
	// A production drill repeats a fault that has hurt clients.
	{"a drill goes on after a failed round", "cmd/holdfast/drill/runner.go",
		"sr.cfg.Production && sr.hasFailed()", "false",
		"./cmd/holdfast/drill", "TestProductionStopsAtFirstFailedRound"},
}
