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
		"self.Serving = self.Serving || ownLeaderAnswers", "self.Serving = ownLeaderAnswers",
		"./cluster/systemtest", "TestServingClustersOnlyReportEachOther"},
	{"a restarted follower ignores its own leader", "cluster/otherclusters.go",
		"self.Serving = self.Serving || ownLeaderAnswers", "_ = ownLeaderAnswers",
		"./cluster/systemtest", "TestRestartedFollowerStaysWithItsLeader"},
	{"a node gives way to a cluster that does not list it", "cluster/internal/giveway/giveway.go",
		"p.HasLeader && p.ListsNode", "p.HasLeader",
		"./cluster/systemtest", "TestRecoveryRehearsal"},
	{"a bootstrap records no origin", "cluster/bootstrap.go",
		"n.origin.merge(origin.Empty())", "_ = origin.Empty()",
		"./cluster/systemtest", "TestVolumesReturnOneByOne"},
	{"a node gives way to a stranger", "cluster/internal/giveway/giveway.go",
		"return hasServed &&", "return false && hasServed &&",
		"./cluster/systemtest", "TestProductionIgnoresAnotherInstallation"},
	{"a node leaves its clients to a stranger", "cluster/internal/giveway/giveway.go",
		"p.HasLeader && !n.Serving && !n.Ignores(p)", "p.HasLeader && !n.Serving",
		"./cluster/systemtest", "TestProductionIgnoresANodeThatWasStartedAlone"},

	// Old nodes serve beside the cluster that has replaced theirs.
	{"a recovery forgets its origin", "cluster/internal/origin/origin.go",
		"return Empty().Merge(c.Inheritance())", "return Empty()",
		"./cluster/systemtest", "TestOldNodesGiveWay"},
	{"a restore forgets the backup's ancestors", "cluster/restore.go",
		"Origin: m.Origin}", "Origin: origin.Empty()}",
		"./cluster/systemtest", "TestOldNodeGivesWayToARestoredCluster"},
	{"followers learn the origin late", "cluster/originrecord.go",
		"askLeader(ctx)", "",
		"./cluster/systemtest", "TestOldNodeGivesWayToARestoredCluster"},
	{"a restore is acknowledged before the followers know its origin", "cluster/restore.go",
		"n.origin.awaitSpread(ctx, n.probes.origins)", "",
		"./cluster/systemtest", "TestOldNodeGivesWayToARestoredCluster"},
	{"an unknown origin counts as unrelated", "cluster/internal/origin/origin.go",
		"c.Origin.Complete() && !related", "!related",
		"./cluster/systemtest", "TestNodeGivesWayToAClusterOfUnknownOrigin"},

	// A copy in another namespace overwrites the log, or attracts the clients.
	{"a node states no namespace", "cluster/internal/transport/accept.go",
		"reason = namespaceStatement(s.cfg.Namespace)", "",
		"./cluster/systemtest", "TestCopyInAnotherNamespace"},
	{"a probe from another namespace is believed", "cluster/internal/transport/accept.go",
		"namespacesDiffer(s.cfg.Namespace, req.Namespace)", "false",
		"./cluster/systemtest", "TestCopyInAnotherNamespace"},

	// The last copy of the locks is lost.
	{"a failed node exits without its files", "cluster/node.go",
		"n.files.awaitFiles(err)", "",
		"./cluster/systemtest", "TestFailedNodeOutlivesItsFiles"},
	{"the log of a moved directory is compacted", "cluster/internal/storage/snapshots.go",
		"if err := p.checkDirectory(); err != nil {", "if err := p.checkDirectory(); err != nil && false {",
		"./cluster/systemtest", "TestMovedDirectoryStaysComplete"},
}
