package mutants

// Each comment states the failure that a user would see.
var fsmMutants = []mutant{
	// A deposed leader expires leases by its own clock.
	{"stale leader expires", "fsm/table.go",
		"if !takeover && (e.Epoch != t.state.epoch || e.Epoch == 0) {", "if !takeover && e.Ops[0].Kind != KindExpire && (e.Epoch != t.state.epoch || e.Epoch == 0) {",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// A renewal committed just before the expiry is lost.
	{"keep races expiry", "fsm/table.go",
		"if !at.occupied() || active || old.token != op.Token {", "if !at.occupied() || old.token != op.Token {",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// Entries stamped in an earlier epoch end leases early.
	{"epoch check removed", "fsm/table.go",
		"(e.Epoch != t.state.epoch || e.Epoch == 0)", "e.Epoch == 0",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// Fencing fails: a resource accepts writes from a former holder.
	{"token reused after restore", "fsm/snapshot.go",
		"t.state, t.heap, t.interned = next.state, next.heap, next.interned", "t.state, t.heap, t.interned = next.state, next.heap, next.interned\n\tt.state.lastToken = next.state.leader.TokenFloor",
		"./cluster/frontend", "TestSimulation"},
	// A delayed release ends the next holder's lock.
	{"release by key only", "fsm/table.go",
		"case KindRelease:\n\t\tif !active || old.token != op.Token {", "case KindRelease:\n\t\tif !active {",
		"./cluster/frontend", "TestSimulation"},
	// A client that finds a token in a log can release another identity's lock.
	{"the token alone is authority", "fsm/table.go",
		"identity == \"\" || g.Identity == identity", "identity != g.Key",
		"./cluster/frontend", "TestGrantBelongsToItsIdentity"},
}
