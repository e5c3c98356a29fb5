package mutants

// Each comment states what a user would suffer.
var replicaMutants = []mutant{
	// A damaged lock table is not reported.
	{"entries trigger no sample", "cluster/node/replicas.go",
		"member.OnEntry(sampler.Applied)", "",
		"./internal/tests/systemtest", "TestBusyReplicasAreCompared"},
	{"samples follow the node's own clock", "cluster/internal/replica/recordingfsm.go",
		"f.replica.onEntry(l.AppendedAt)", "f.replica.onEntry(f.replica.transport.LastHeartbeat())",
		"./internal/tests/systemtest", "TestBusyReplicasAreCompared"},
	{"an idle table is sampled once", "internal/monitor/replicacheck/sampler.go",
		"unchanged%idleChecks == 0", "unchanged == idleChecks",
		"./internal/monitor/replicacheck", "TestIdleTableIsSampledRepeatedly"},
	{"replayed entries are sampled", "cluster/node.go",
		"if n.replay.Check() {", "if true {",
		"./internal/tests/systemtest", "TestReplayProvesNoAgreement"},
	{"an older sample ends a difference", "internal/monitor/replicacheck/comparer.go",
		"next.index >= c.verdicts[peer].index", "true",
		"./internal/monitor/replicacheck", "TestComparer"},

	// A damaged node is elected, and grants a held key.
	{"an outvoted follower goes on", "cluster/node/replicas.go",
		"w.member.StopUnlessLeader(outvoted)", "",
		"./internal/tests/systemtest", "TestDamagedFollowerNeverLeads"},
	{"an outvoted follower can start again", "cluster/internal/replica/divergence.go",
		"d.stopPermanently(tableDiverged + difference)", "d.rp.fail(errors.New(tableDiverged + difference))",
		"./internal/tests/systemtest", "TestDamagedFollowerNeverLeads"},

	// The successor of a damaged leader gives the keys of running jobs to their rivals.
	{"an outvoted leader stops", "cluster/internal/replica/divergence.go",
		"state == raft.Follower || state == raft.Candidate", "state != raft.Shutdown",
		"./internal/tests/systemtest", "TestDamagedLeaderStopsOnlyAsAFollower"},

	// An intact node stops for good, or one that the quorum needs.
	{"half of the voters outvote a node", "internal/monitor/replicacheck/outvoted.go",
		"voters := len(r.Voters) + 1", "voters := len(r.Voters)",
		"./internal/monitor/replicacheck", "TestOutvoted"},
	{"nonvoters outvote a node", "cluster/node/replicas.go",
		"if m.Voter {", "if true {",
		"./cluster/node", "TestOnlyVotersOutvote"},
	{"another version outvotes a node", "internal/monitor/replicacheck/outvoted.go",
		" && report.Version == r.Version", "",
		"./internal/tests/systemtest", "TestWhichNodesAreOutvoted"},
	{"one round outvotes a node", "internal/monitor/replicacheck/outvoted.go",
		"outvotedRounds = 2", "outvotedRounds = 1",
		"./internal/monitor/replicacheck", "TestOutvoted"},
	{"rounds need not be consecutive", "internal/monitor/replicacheck/outvoted.go",
		"c.outvoted = 0", "",
		"./internal/monitor/replicacheck", "TestOutvoted"},
	{"a voter that is down outvotes a node", "internal/monitor/replicacheck/comparer.go",
		"clear(c.reports)", "",
		"./internal/monitor/replicacheck", "TestOutvoted"},
	{"a difference that is over outvotes a node", "internal/monitor/replicacheck/outvoted.go",
		"slices.Backward(r.Samples)", "slices.All(r.Samples)",
		"./internal/monitor/replicacheck", "TestOutvoted"},

	// An operator stops an intact cluster.
	{"samples of different indexes are compared", "internal/monitor/replicacheck/comparer.go",
		"s.Index == own.Index", "s.Index >= own.Index",
		"./internal/monitor/replicacheck", "TestComparer"},
	{"a removed node keeps its verdicts", "cluster/node/replicas.go",
		" && status.Role != cluster.RoleRemoved", "",
		"./internal/tests/systemtest", "TestDifferenceEndsWithMembership"},

	// Views pile up on a slow node, and entries wait for them.
	{"no turn is skipped", "internal/monitor/replicacheck/sampler.go",
		"s.hasView.CompareAndSwap(false, true)", "true",
		"./internal/monitor/replicacheck", "TestTurnIsSkippedWhileAViewIsHashed"},
}
