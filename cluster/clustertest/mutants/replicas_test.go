package mutants

// Each comment states what a user would suffer.
var replicaMutants = []mutant{
	// A damaged lock table is not reported.
	{"entries trigger no sample", "internal/node/replicas.go",
		"member.OnEntry(sampler.Applied)", "",
		"./cluster/systemtest", "TestBusyReplicasAreCompared"},
	{"samples follow the node's own clock", "cluster/internal/replica/recordingfsm.go",
		"f.replica.onEntry(l.AppendedAt)", "f.replica.onEntry(f.replica.transport.LastHeartbeat())",
		"./cluster/systemtest", "TestBusyReplicasAreCompared"},
	{"an idle table is sampled once", "internal/replicacheck/sampler.go",
		"unchanged%idleChecks == 0", "unchanged == idleChecks",
		"./internal/replicacheck", "TestIdleTableIsSampledRepeatedly"},
	{"replayed entries are sampled", "cluster/node.go",
		"if n.replay.Check() {", "if true {",
		"./cluster/systemtest", "TestReplayProvesNoAgreement"},
	{"an older sample ends a difference", "internal/replicacheck/comparer.go",
		"next.index >= c.verdicts[peer].index", "true",
		"./internal/replicacheck", "TestComparer"},

	// An operator stops an intact cluster.
	{"samples of different indexes are compared", "internal/replicacheck/comparer.go",
		"s.Index == own.Index", "s.Index >= own.Index",
		"./internal/replicacheck", "TestComparer"},
	{"a removed node keeps its verdicts", "internal/node/replicas.go",
		" && status.Role != cluster.RoleRemoved", "",
		"./cluster/systemtest", "TestDifferenceEndsWithMembership"},

	// Views pile up on a slow node, and entries wait for them.
	{"no turn is skipped", "internal/replicacheck/sampler.go",
		"s.hasView.CompareAndSwap(false, true)", "true",
		"./internal/replicacheck", "TestTurnIsSkippedWhileAViewIsHashed"},
}
