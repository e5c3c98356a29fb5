package mutants

// Each comment states what a user would suffer.
var nodeMutants = []mutant{
	// A removed host votes again, and admits clients that have been revoked since.
	{"a removed node rejoins with an empty disk", "cluster/internal/membership/join.go",
		"req.Member = m.wasMember(ctx, from.Node)", "",
		"./cluster", "TestRemovedNodeStaysOutWithAnEmptyDisk"},
	{"a restart forgets the former members", "cluster/node.go",
		"n.spawn(func() { n.members.Run(n.ctx) })", "",
		"./cluster", "TestRemovedNodeStaysOutWithAnEmptyDisk"},
	{"a new disk does not learn the former members", "cluster/internal/peers/prober.go",
		"pr.members.Merge(resp.EverMembers...)", "",
		"./cluster", "TestRemovedNodeStaysOutWithAnEmptyDisk"},
	{"a leader admits a node without asking its peers", "cluster/internal/membership/join.go",
		"if listed && !m.cfg.EverMembers.Contains(node) {", "if listed && false {",
		"./cluster", "TestLeaderThatMissedAMemberAsksItsPeers"},
	// A node whose disk has died stays out until an operator notices.
	{"a member with a new disk counts as removed", "cluster/internal/membership/join.go",
		"if !req.Member && len(old) == 0 {", "if !req.Member {",
		"./cluster", "TestRemovedNodeStaysOutWithAnEmptyDisk"},

	// After a leader's clock was ahead, a restored cluster issues tokens that a resource has seen.
	{"a restore leaves no gap", "cluster/node_restore.go",
		"m.Taken, wallClock())", "m.Taken, wallClock())*0 + table.LastToken()",
		"./cluster", "TestRebuildsFromOneBackupReuseNoToken"},
	{"the token gap ignores the backup's age", "internal/tokenfloor/tokenfloor.go",
		"gap += (At(now) - At(taken)) / 2", "",
		"./internal/tokenfloor", "TestEachSuccessorBeginsAboveTheLast"},
	{"the token gap of a recovery is fixed", "cluster/internal/storage/recover.go",
		"found.LastWrite, time.Now()))", "found.LastWrite, time.Now())*0 + table.LastToken() + 1<<26)",
		"./cluster", "TestRecoveriesFromOneDirectoryReuseNoToken"},
	{"the token gap is not clamped", "internal/tokenfloor/tokenfloor.go",
		"if last > fsm.MaxTokenFloor-gap {", "if false {",
		"./internal/tokenfloor", "TestAfter"},

	// A node goes on with other voters than its peers.
	{"a diverged configuration is not noticed", "cluster/discovery.go",
		"d.replica.Divergence().ComparePeerConfiguration(p.Resp, p.isFromLeader())", "_ = p.Resp",
		"./cluster", "TestDivergedSnapshotStopsTheNode"},

	// A failover takes up to three heartbeat timeouts.
	{"a follower waits for raft's own timer", "cluster/internal/failover/election.go",
		"e.CheckHeartbeatNow()\n\treturn", "return",
		"./cluster", "TestKilledLeaderIsReplaced"},

	// One rejected link deposes a leader that a quorum hears.
	{"one follower's suspicion starts an election", "cluster/internal/failover/crash.go",
		"return witnesses > d.env.Raft.Voters()/2", "return witnesses > 0",
		"./internal/tests/systemtest", "TestWrongSuspicionDeposesNoLeader"},

	// A leader without its disk and its peers keeps its clients, whose leases expire at its successor.
	{"only Raft checks the leader lease", "cluster/leaderwatch.go",
		"ended := watch.Step()", "ended := watch == nil",
		"./internal/tests/systemtest", "TestNemesisJobs"},
	// Brief faults of the links add up over a term, until one of them deposes a healthy leader.
	{"the cut off rule never resets", "cluster/internal/failover/progress.go",
		"w.cutOff = 0", "",
		"./cluster/internal/failover", "TestRuleCutOff"},

	// A planned stop or a handover leaves the cluster waiting for a voter that is far behind.
	{"--keep-quorum ignores readiness", "cluster/gracefulshutdown.go",
		"resp.Unready = resp.State.Unready || ", "resp.Unready = ",
		"./internal/tests/systemtest", "TestStopWaitsForDegradedCluster"},
	{"a lagging node is the target of a handover", "cluster/healthmeter.go",
		"n.Ready() == nil && n.replica.Raft().AppliedIndex()+InFlight >= n.transport.LeaderCommit()", "n.Ready() == nil",
		"./cluster", "TestLaggingVoterIsNoHandoverTarget"},

	// An identity stays at its quota for grants that it never got.
	{"accounts outlast their term", "cluster/frontend/leadership.go",
		"clear(q.accounts)", "",
		"./cluster/frontend", "TestGrantOfAnEarlierTermUsesNoQuota"},

	// After a restore, a job that has already run can free its key and run again.
	{"a restore forgets a delayed release", "cluster/node_restore.go",
		"Value: g.Value, Released: g.Released}", "Value: g.Value}",
		"./cluster", "TestRestoreAndRecoverExtendedGrants"},

	// A repeated restore fills a semaphore with copies of its holders.
	{"a restore stages holders that are present", "cluster/node_restore.go",
		"grants = missingGrants(n.table, grants)", "",
		"./cluster", "TestRestoreAgainAtNextLeader"},
}
