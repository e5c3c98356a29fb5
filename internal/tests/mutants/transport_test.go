package mutants

// Two consecutive steps of Transport.AppendEntries, which a mutant swaps.
const (
	extendBatch = `	if len(req.Entries) > 0 && t.MatchIndex(id, req.Term) == req.PrevLogEntry {
		req.Entries = t.log.ExtendBatch(req.Entries, limit)
	}
`
	checkTerm = `	// This check must follow the last read of the log; see errDeposed.
	if req.Term < t.state.Term() {
		return errDeposed
	}
`
)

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
	// A deposed leader writes an entry with its successor's term, and two nodes apply different grants.
	{"raft handles heartbeats outside its main loop", "cluster/internal/transport/inbound.go",
		"func(raft.RPC)) {\n\tt.NetworkTransport.SetHeartbeatHandler(t.handleHeartbeat)",
		"handler func(raft.RPC)) {\n\tt.NetworkTransport.SetHeartbeatHandler(handler)",
		"./cluster/internal/transport", "TestRaftsHeartbeatHandlerIsNeverCalled"},
	// A deposed leader sends its successor's entries after its own, and a follower applies other grants than its peers.
	{"a batch is extended after the term was checked", "cluster/internal/transport/transport.go",
		extendBatch + checkTerm, checkTerm + extendBatch,
		"./cluster/internal/transport", "TestTermIsCheckedAfterTheBatchIsExtended"},
	// A follower applies a grant that was never committed.
	{"AppendEntries reaches raft unprepared", "cluster/internal/transport/inbound.go",
		"\tt.prepareAppend(req)\n", "",
		"./cluster/internal/transport", "TestRPCIsPreparedAfterThePreviousOneWasAnswered"},
	// A delayed snapshot deletes grants that a follower has acknowledged.
	{"a snapshot of unapplied entries is not stale", "cluster/internal/replica/locallog.go",
		"return inLog || ", "return inLog && false || ",
		"./cluster", "TestStaleSnapshotOfUnappliedEntries"},
	{"a snapshot of compacted entries is not stale", "cluster/internal/replica/locallog.go",
		" || index <= l.rp.Raft().AppliedIndex()", "",
		"./cluster", "TestStaleSnapshotOfCompactedEntries"},
	// A follower's snapshot index moves backwards, to entries that its log no longer has.
	{"an installation overlaps the node's own snapshot", "cluster/internal/transport/inbound.go",
		"t.log.WithoutOwnSnapshot(t.done, func() {", "func(f func()) { f() }(func() {",
		"./cluster", "TestInstallationWaitsForOwnSnapshot"},
	// A node counts other voters than its peers after a snapshot, until the next AppendEntries.
	{"the configuration is not checked after a snapshot", "cluster/internal/transport/inbound.go",
		"InstallSnapshotResponse); ok && result.Success {", "InstallSnapshotResponse); ok && result.Success && false {",
		"./cluster/internal/transport", "TestConfigurationIsCheckedAfterEntriesAndSnapshots"},
	// Throttled disks never elect a leader.
	{"a slow voter is asked only once", "cluster/internal/transport/transport.go",
		"err != nil && t.ballot.awaits(id, req.Term)", "false",
		"./internal/tests/systemtest", "TestThrottledDisksElectALeader"},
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
