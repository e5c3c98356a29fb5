package mutants

// Each comment states the failure that a user would see.
var drillMutants = []mutant{
	// A drill passes although its command has killed nothing.
	{"a drill takes silence for a kill", "cmd/holdfast/internal/drill/round.go",
		"case intended && now.survivedSince(before):", "case false:",
		"./cmd/holdfast/internal/drill", "TestSilenceIsNoKill"},
	// A drill that was meant for staging kills production.
	{"a drill ignores the cluster's name", "cmd/holdfast/internal/drill/runner.go",
		"r.checkCluster(seen, r.cfg.ClusterName)", `r.checkCluster(seen, "")`,
		"./cmd/holdfast/internal/drill", "TestWrongClusterGetsNoFault"},
	// A node exits after an interrupted drill, and stays down.
	{"a drill's cleanup trusts a stopping node", "cmd/holdfast/internal/drill/injector.go",
		"time.Now().Before(p.due)", "false",
		"./cmd/holdfast/internal/drill", "TestCleanupOutlastsGracefulStop"},
	// A production drill stops a node that the quorum needs.
	{"a drill checks the voters only once", "cmd/holdfast/internal/drill/round.go",
		"r.awaitSafeFailover(ctx)", "ctx.Err()",
		"./cmd/holdfast/internal/drill", "TestProductionChecksBeforeEachFault"},
	// A failover that fails in a production drill stops every job.
	{"a drill waits out a failed failover", "cmd/holdfast/internal/drill/round.go",
		"> r.failoverLimit()", "> r.timeout",
		"./cmd/holdfast/internal/drill", "TestProductionRevertsFailedFailover"},
	// A production drill repeats a fault that has hurt clients.
	{"a drill goes on after a failed round", "cmd/holdfast/internal/drill/runner.go",
		"sr.cfg.Production && sr.hasFailed()", "false",
		"./cmd/holdfast/internal/drill", "TestProductionStopsAtFirstFailedRound"},
	// A drill kills the leader although jobs cannot reach its successor.
	{"a drill goes on after a failed voter", "cmd/holdfast/internal/drill/drill.go",
		"if rep.OK {", "if true {",
		"./cmd/holdfast/internal/drill", "TestProductionStopsAtVoterThatJobsCannotReach"},
	// The outages of several faults add up for a job.
	{"a drill does not wait for renewals", "cmd/holdfast/internal/drill/bystanders.go",
		"b.sample.Due(renewalHorizon)", "b.sample.Watch(nil)",
		"./cmd/holdfast/internal/drill", "TestProductionAwaitsRenewalsBeforeEachFault"},
	// Two drills take the quorum.
	{"each drill has a lock of its own", "cmd/holdfast/internal/drill/drilllock.go",
		"client.WithWait(time.Second)", "client.WithWait(time.Second), client.WithLimit(2)",
		"./cmd/holdfast/internal/drill", "TestOnlyOneOfTwoSimultaneousDrillsRuns"},
	// The test of a voter stops the jobs that cannot reach it.
	{"an overdue renewal is noticed late", "cmd/holdfast/internal/renewals/grant.go",
		"MaxDelay = 2 * time.Second", "MaxDelay = 7 * time.Second",
		"./cmd/holdfast/internal/rotation", "TestVoterThatOneClientCannotReachFails"},
	// Short jobs that cannot reach a voter go unnoticed.
	{"a new grant is not waited for", "cmd/holdfast/internal/renewals/sample.go",
		"likelyJob := g.isNewDefault()", "likelyJob := false",
		"./cmd/holdfast/internal/rotation", "TestReleasesThatAVoterDelaysAreNoHabit"},
	// A voter passes although a job with a busy event loop cannot reach it.
	{"a nearly steady holder is not waited for", "cmd/holdfast/internal/renewals/sample.go",
		" || g.nearlySteady()", "",
		"./cmd/holdfast/internal/rotation", "TestBusyJobIsWaitedFor"},
	// The same happens after a pause of the test.
	{"a nearly steady holder is judged by unseen gaps", "cmd/holdfast/internal/renewals/grant.go",
		"return g.nearlySteady() &&", "return false &&",
		"./cmd/holdfast/internal/rotation", "TestBusyJobIsWaitedForAfterUnseenRenewals"},
	// The test of a voter stops a worker with a short lease.
	{"a nearly steady holder is not guarded", "cmd/holdfast/internal/rotation/trial.go",
		"isIrregular(g) || ", "",
		"./cmd/holdfast/internal/rotation", "TestNearlySteadyWorkerIsAlsoGuarded"},
	// The same happens because the test waits for that worker.
	{"a nearly steady holder may have any lease", "cmd/holdfast/internal/renewals/grant.go",
		"canWait := g.usualInterval() >= MaxDelay", "canWait := true",
		"./cmd/holdfast/internal/rotation", "TestShortLeaseNearTheUsualIntervalIsSpared"},
	// A healthy voter fails because a job has crashed.
	{"every overdue grant counts against the voter", "cmd/holdfast/internal/rotation/judge.go",
		"t.proof(confirmed)", "append(confirmed, t.late...)",
		"./cmd/holdfast/internal/rotation", "TestCrashedJobIsNotBlamedOnTheVoter"},
	// A healthy voter fails because a work item took longer.
	{"a late holder needs no confirmed schedule", "cmd/holdfast/internal/renewals/learn.go",
		"sameSchedule && g.matches > before.matches && g.matches >= certainMatches", "sameSchedule",
		"./cmd/holdfast/internal/rotation", "TestWorkerThatOnlySeemsSteadyFailsNoVoter"},
	// The same happens among equal work items.
	{"a late holder is proof the first time", "cmd/holdfast/internal/rotation/judge.go",
		"g.KeepsUsualInterval()", "true",
		"./cmd/holdfast/internal/rotation", "TestWorkerThatOnlySeemsSteadyFailsNoVoter"},
	// A drill makes a voter the leader that short jobs cannot reach.
	{"short jobs prove nothing", "cmd/holdfast/internal/rotation/judge.go",
		"if !repeated {", "if !repeated || true {",
		"./cmd/holdfast/internal/rotation", "TestShortJobsNameTheirVoter"},
	// The test of a voter stops a worker that cannot reach it.
	{"a late holder without a schedule is ignored", "cmd/holdfast/internal/rotation/trial.go",
		"t.guarded.NearlyOver()", "nil",
		"./cmd/holdfast/internal/rotation", "TestUnsteadyWorkerIsSpared"},
	// The same happens while an address does not answer.
	{"a late holder is ignored during the address check", "cmd/holdfast/internal/rotation/trial.go",
		"t.guarded.Leeway()", "time.Minute",
		"./cmd/holdfast/internal/rotation", "TestUnsteadyWorkerIsGuardedWhileAddressesAreChecked"},
	// A voter passes although short jobs cannot reach it.
	{"a late holder is learned under the voter", "cmd/holdfast/internal/renewals/learn.go",
		"if s.OnTrial {", "if false {",
		"./cmd/holdfast/internal/rotation", "TestReleasesThatAVoterDelaysAreNoHabit"},
	// The test of a voter takes the HTTP API down.
	{"an unfit voter leads", "cmd/holdfast/internal/rotation/settings.go",
		"v.unfit = true", "v.unfit = false",
		"./cmd/holdfast/internal/rotation", "TestVoterThatWouldRefuseRequestsNeverLeads"},
	// The leadership cannot be taken back from a faulty voter.
	{"transfers go to nodes that refuse them", "cmd/holdfast/internal/adminclient/client.go",
		"if refusal == nil {", "if true {",
		"./cmd/holdfast/internal/rotation", "TestEveryTransferCanBeUndone"},
	// A failover in the middle of a change of the access rules stops jobs.
	{"only lasting differences prevent a failover", "cmd/holdfast/internal/warnings/failover.go",
		"drift.Compare(byNode)", "drift.Compare(nil)",
		"./cmd/holdfast/internal/rotation", "TestRefusals"},
}
