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

	// A damaged node is elected, and grants a held key.
	{"an outvoted follower goes on", "internal/node/replicas.go",
		"w.member.StopUnlessLeader(outvoted)", "",
		"./cluster/systemtest", "TestDamagedFollowerNeverLeads"},
	{"an outvoted follower can start again", "cluster/internal/replica/divergence.go",
		"d.stopPermanently(tableDiverged + difference)", "d.rp.fail(errors.New(tableDiverged + difference))",
		"./cluster/systemtest", "TestDamagedFollowerNeverLeads"},

	// The successor of a damaged leader gives the keys of running jobs to their rivals.
	{"an outvoted leader stops", "cluster/internal/replica/divergence.go",
		"state == raft.Follower || state == raft.Candidate", "state != raft.Shutdown",
		"./cluster/systemtest", "TestDamagedLeaderStopsOnlyAsAFollower"},

	// An intact node stops for good, or one that the quorum needs.
	{"half of the voters outvote a node", "internal/replicacheck/outvoted.go",
		"voters := len(r.Voters) + 1", "voters := len(r.Voters)",
		"./internal/replicacheck", "TestOutvoted"},
	{"nonvoters outvote a node", "internal/node/replicas.go",
		"if m.Voter {", "if true {",
		"./internal/node", "TestOnlyVotersOutvote"},
	{"another version outvotes a node", "internal/replicacheck/outvoted.go",
		" && report.Version == r.Version", "",
		"./cluster/systemtest", "TestWhichNodesAreOutvoted"},
	{"one round outvotes a node", "internal/replicacheck/outvoted.go",
		"outvotedRounds = 2", "outvotedRounds = 1",
		"./internal/replicacheck", "TestOutvoted"},
	{"rounds need not be consecutive", "internal/replicacheck/outvoted.go",
		"c.outvoted = 0", "",
		"./internal/replicacheck", "TestOutvoted"},
	{"a voter that is down outvotes a node", "internal/replicacheck/comparer.go",
		"clear(c.reports)", "",
		"./internal/replicacheck", "TestOutvoted"},
	{"a difference that is over outvotes a node", "internal/replicacheck/outvoted.go",
		"slices.Backward(r.Samples)", "slices.All(r.Samples)",
		"./internal/replicacheck", "TestOutvoted"},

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
