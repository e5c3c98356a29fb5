package mutants

// Each comment states what a user would suffer.
var transportMutants = []mutant{
	// With the power lost on two nodes, a lock that was acknowledged is gone.
	{"committed before the leader's disk has it", "cluster/pace.go",
		"err = t.stored(args.Entries[sent-1].Index, t.done)", "_ = t.stored",
		"./cluster", "TestNothingIsCommittedBeforeTheLeadersDiskHasIt"},
	// A deposed leader keeps its lease.
	{"a heartbeat of any term is acknowledged", "cluster/incoming.go",
		"!ok || req.Term != t.term()", "!ok || req == nil",
		"./cluster", "TestOnlyHeartbeatsOfTheCurrentTermBypassTheMainLoop"},
	// Any client with a certificate can append to the log.
	{"any certificate of the CA is a node's", "cluster/vouch.go",
		"append(hosts, heard...)); err != nil", "append(hosts, heard...)); err != nil && !secure.IsNode(cert)",
		"./cluster", "TestOnlyNodesReachRaft"},
}
