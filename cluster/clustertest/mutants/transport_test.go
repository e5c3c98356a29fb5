package mutants

// Each comment states what a user would suffer.
var transportMutants = []mutant{
	// With the power lost on two nodes, a lock that was acknowledged is gone.
	{"committed before the leader's disk has it", "cluster/internal/transport/transport.go",
		"err = t.log.WaitDurable(last, t.done)", "_ = t.log",
		"./cluster", "TestNoCommitBeforeTheLeadersFsync"},
	// A deposed leader keeps its lease.
	{"a heartbeat of any term is acknowledged", "cluster/internal/transport/inbound.go",
		"!ok || req.Term != t.state.Term()", "!ok || req == nil",
		"./cluster/internal/transport", "TestOnlyHeartbeatsOfTheCurrentTermBypassTheMainLoop"},
	// Throttled disks never elect a leader.
	{"a slow voter is asked only once", "cluster/internal/transport/transport.go",
		"err != nil && t.ballot.awaits(id, req.Term)", "false",
		"./cluster/systemtest", "TestThrottledDisksElectALeader"},
	// Any client with a certificate can append to the log.
	{"any certificate of the CA is a node's", "cluster/internal/transport/peerauth.go",
		"append(listed, reported...)); err != nil", "append(listed, reported...)); err != nil && !secure.IsNode(cert)",
		"./cluster/internal/transport", "TestOnlyNodesReachRaft"},
	// A node that restarts without DNS raises no alert.
	{"only an answer shows that an undialable peer runs", "cluster/peermonitor.go",
		"m.pingedBy(req.From)", "_ = req.From",
		"./cmd/holdfast/internal/operatorcmd", "TestStatusNamesUndialableLinks"},
	// A voter that cannot dial, and so cannot campaign, leaves holdfast_failures_tolerated at 1.
	{"an election counts on an undialable link", "cluster/internal/quorum/quorum.go",
		" && !back.Undialable", " && back.Silence >= 0",
		"./cluster/internal/quorum", "TestUndialableLinksLowerOnlyTheReportedTolerance"},
	// A rolling restart raises a false warning.
	{"a restart makes a peer undialable", "cluster/internal/quorum/dialcheck.go",
		"if !d.PeerRuns(now) {\n\t\td.forget", "if false {\n\t\td.forget",
		"./cluster/internal/quorum", "TestDialCheck"},
}
