package mutants

// Each comment states what a user would suffer.
var identityMutants = []mutant{
	// A cluster that was cloned for staging takes votes and members from production.
	{"clones dial the stored addresses", "cluster/internal/transport/routes.go",
		"if listedAt == hostport || listsNoPeer {", "if listedAt == hostport || listsNoPeer || listed {",
		"./cluster/systemtest", "TestClonesLeaveTheOriginalAlone"},
	// A cluster whose members have moved does not come back from a restart.
	{"the peer list overrides every stored address", "cluster/internal/transport/routes.go",
		"if answer.Lists(node, hostport) {", "if answer.Lists(node, hostport) && false {",
		"./cluster/systemtest", "TestMovesWithOutdatedPeerLists"},
	// A healthy node stops for good.
	{"any peer can prove a configuration wrong", "cluster/probe.go",
		"n.joiner.reportedServers.Store(p.peer.ID, p.resp.Servers)", "n.divergence.comparePeerConfiguration(p.resp)",
		"./cluster/systemtest", "TestListedCloneStopsNoNode"},

	// Two clusters grant the same key.
	{"a recovered node serves before it has asked its peers", "cluster/leadership.go",
		"l.mayTakeOver = l.host.probeBeforeTakeover()", "_ = l.host.probeBeforeTakeover()",
		"./cluster/systemtest", "TestRecoveredNodeGivesWayToItsPeers"},
	{"a recovered node hardly waits for its peers", "cluster/otherclusters.go",
		"timeout = n.cfg.PeerTimeout", "_ = timeout",
		"./cluster/systemtest", "TestRecoveredNodeGivesWayToItsPeers"},
	{"a superseded node stays in Raft", "cluster/internal/transport/conns.go",
		"s.isolated.Store(isolated)", "",
		"./cluster/systemtest", "TestSupersededNodeDoesNotVote"},
	{"a restart ends a supersession", "cluster/node.go",
		"n.others.loadMarker()", "",
		"./cluster/systemtest", "TestOldNodesGiveWay"},
	{"recovered survivors ignore each other", "cluster/otherclusters.go",
		"case answer.Recovered:", "case false:",
		"./cluster/systemtest", "TestTwoRecoveredSurvivors"},
	{"a probe lacks a cluster ID that is not saved yet", "cluster/probe.go",
		"resp.Cluster = n.clusterID()", "_ = n.clusterID()",
		"./cluster", "TestSurvivorIsSeenBeforeItHasSavedItsID"},
	{"a superseded node resumes beside the new cluster", "cluster/otherclusters.go",
		"marker != nil && len(seen) == 0 &&", "marker != nil &&",
		"./cluster/systemtest", "TestOldDataRevivesNoSupersededNode"},
	{"a superseded node resumes at any time", "cluster/otherclusters.go",
		"own.Known() && isRecent &&", "own.Known() && (isRecent || true) &&",
		"./cluster/systemtest", "TestOldDataRevivesNoSupersededNode"},
	{"nodes without their volumes form a cluster", "cluster/bootstrap.go",
		"if n.cfg.JoinOnly {", "if false {",
		"./cluster/systemtest", "TestJoinOnly"},

	// One outdated node makes clients refuse the whole cluster.
	{"an outdated node presents its cluster ID", "cluster/status.go",
		"if n.others.withholdsClusterID() {", "if false {",
		"./cluster/systemtest", "TestOldNodesGiveWay"},

	// Another cluster stops a healthy one.
	{"a serving cluster gives way", "cluster/otherclusters.go",
		" && !ownLeaderAnswers && !o.isServing():", " && !ownLeaderAnswers:",
		"./cluster/systemtest", "TestServingClustersOnlyReportEachOther"},
	{"a restarted follower ignores its own leader", "cluster/otherclusters.go",
		" && !ownLeaderAnswers &&", " && (!ownLeaderAnswers || true) &&",
		"./cluster/systemtest", "TestRestartedFollowerStaysWithItsLeader"},
	{"a node gives way to a cluster that does not list it", "cluster/otherclusters.go",
		"return p.listsThisNode && p.hasLeader()", "return p.hasLeader()",
		"./cluster/systemtest", "TestRecoveryRehearsal"},

	// The last copy of the locks is lost.
	{"a failed node exits without its files", "cluster/node.go",
		"n.files.awaitFiles(err)", "",
		"./cluster/systemtest", "TestFailedNodeOutlivesItsFiles"},
	{"the log of a moved directory is compacted", "cluster/internal/storage/snapshots.go",
		"if err := p.checkDirectory(); err != nil {", "if err := p.checkDirectory(); err != nil && false {",
		"./cluster/systemtest", "TestMovedDirectoryStaysComplete"},
}
