package mutants

// Each comment states what a user would suffer.
var fsmMutants = []mutant{
	// A leader that was replaced without knowing it ends leases by its own clock.
	{"stale leader expires", "fsm/table.go",
		"if !takeover && (e.Epoch != t.state.epoch || e.Epoch == 0) {", "if !takeover && e.Ops[0].Kind != KindExpire && (e.Epoch != t.state.epoch || e.Epoch == 0) {",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// A renewal that was committed just before the expiry does not count.
	{"keep races expiry", "fsm/table.go",
		"if !at.taken() || active || old.token != op.Token {", "if !at.taken() || old.token != op.Token {",
		"./fsm", "TestThreeWaysToTheSameState"},
	// Entries stamped by the clock of an earlier term take leases back early.
	{"epoch check removed", "fsm/table.go",
		"(e.Epoch != t.state.epoch || e.Epoch == 0)", "e.Epoch == 0",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// A resource lets a holder of long ago write.
	{"token reused after restore", "fsm/snapshot.go",
		"t.state, t.heap, t.known = next.state, next.heap, next.known", "t.state, t.heap, t.known = next.state, next.heap, next.known\n\tt.state.lastToken = next.state.leader.TokenFloor",
		"./cluster/frontend", "TestSimulation"},
	// A late release ends the lock of the next holder.
	{"release by key only", "fsm/table.go",
		"case KindRelease:\n\t\tif !active || old.token != op.Token {", "case KindRelease:\n\t\tif !active {",
		"./cluster/frontend", "TestSimulation"},
	// Who reads a token in a log can release somebody else's lock.
	{"the token alone is authority", "fsm/table.go",
		"identity == \"\" || g.Identity == identity", "identity != g.Key",
		"./cluster/frontend", "TestGrantBelongsToItsIdentity"},
}
