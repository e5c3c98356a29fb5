package mutants

// Each comment states the failure that a user would see.
var fsmMutants = []mutant{
	// A deposed leader expires leases by its own clock.
	{"stale leader expires", "fsm/table.go",
		"if !takeover && wrongEpoch {", "if !takeover && e.Ops[0].Kind != KindExpire && wrongEpoch {",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// A renewal committed just before the expiry is lost.
	{"keep races expiry", "fsm/execute.go",
		"case op.Kind == KindExpire && (!at.occupied() || active):", "case op.Kind == KindExpire && !at.occupied():",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// Entries stamped in an earlier epoch end leases early.
	{"epoch check removed", "fsm/table.go",
		"e.Epoch != t.state.epoch || e.Epoch == 0", "e.Epoch == 0",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// Fencing fails: a resource accepts writes from a former holder.
	{"token reused after restore", "fsm/restore.go",
		"t.hasGranted = true", "t.hasGranted = true\n\tt.state.lastToken = next.state.leader.TokenFloor",
		"./cluster/frontend", "TestSimulation"},
	// A delayed release ends the next holder's lock.
	{"release by key only", "fsm/execute.go",
		"at, old := t.findToken(op.Key, op.Token)", "at, old := t.findToken(op.Key, op.Token)\n\tif op.Kind == KindRelease && !at.occupied() {\n\t\tat, old = t.findOldest(op.Key)\n\t}",
		"./cluster/frontend", "TestSimulation"},
	// A client that finds a token in a log can release another identity's lock.
	{"the token alone is authority", "fsm/grant.go",
		"identity == \"\" || g.Identity == identity", "identity != g.Key",
		"./cluster/frontend", "TestGrantBelongsToItsIdentity"},
	// A semaphore admits one holder too many.
	{"limit off by one", "fsm/occupancy.go",
		"uint64(o.holders) < uint64(min(limit, o.smallestLimit()))", "uint64(o.holders) <= uint64(min(limit, o.smallestLimit()))",
		"./fsm", "TestGuarantees"},
	// A caller with a higher limit overrides the stricter holders.
	{"holders' limits ignored", "fsm/occupancy.go",
		"min(limit, o.smallestLimit())", "limit",
		"./fsm", "TestGuarantees"},
	// A writer gets a key that readers hold.
	{"request's limit ignored", "fsm/occupancy.go",
		"min(limit, o.smallestLimit())", "o.smallestLimit()",
		"./fsm", "TestGuarantees"},
	// A writer gets a key that one reader holds.
	{"writer joins a single reader", "fsm/group.go",
		"return held.shared() && limit > 1", "return held.shared()",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// A reader gets a key that a writer holds.
	{"reader displaces writer", "fsm/execute.go",
		"case at.occupied() && old.deadline > s.clock:", "case at.occupied() && old.deadline > s.clock && op.Limit != Unlimited:",
		"./fsm", "TestGuarantees"},
	// Two holders are given the same slot, and one displaces the other.
	{"slot by count", "fsm/group.go",
		"return grp.freeSlot()", "return uint16(grp.Len())",
		"./fsm", "TestGuarantees"},
	// Slots grow beyond the limit although lower ones are free.
	{"freed slot not reused", "fsm/group.go",
		"g.fullTo = min(g.fullTo, word)", "_ = g.fullTo",
		"./fsm", "TestManyHolders"},
	// A reader overtakes the writer that is ahead of it in the same entry.
	{"grant passes a rejected one", "fsm/execute.go",
		"outcomes[i-1].Code == Held &&", "outcomes[i-1].Code == Ticked &&",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// A job that must run once runs again.
	{"delay ignored", "fsm/execute.go",
		"op.Kind == KindRelease && op.Delay > 0:", "op.Kind == KindRelease && op.Delay > time.Second:",
		"./fsm", "TestGuarantees"},
	// A retried release ends the delay.
	{"released token still works", "fsm/execute.go",
		"old.lease.released() && op.Kind != KindBreak", "false",
		"./fsm", "TestGuarantees"},
	// An operator cannot end a delay.
	{"break spares a delay", "fsm/execute.go",
		"old.lease.released() && op.Kind != KindBreak", "old.lease.released()",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// A lease of 1.5 s ends after 1 s.
	{"lease truncated to seconds", "fsm/extended.go",
		"lease <= MaxLease && lease%time.Second == 0", "lease <= MaxLease",
		"./fsm", "TestGuarantees"},
	// A watcher misses a delayed release.
	{"version ignores release", "fsm/grant.go",
		"return mix(^g.token)", "return mix(g.token)",
		"./fsm", "TestGuarantees"},
	// After a restart, a writer gets a key that readers hold.
	{"groups lost in restore", "fsm/restore.go",
		"t.groups = next.groups", "",
		"./fsm", "TestManyHolders"},
	// After a restart, the primary's address is gone.
	{"value lost in snapshot", "fsm/snapshot.go",
		"b = appendText(b, g.Value)", "b = appendText(b, \"\")",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// A restored backup has more holders than their limit.
	{"restore ignores the grant rule", "fsm/stage.go",
		"sameToken.occupied() || !t.admits(&oldest, g.holder.limit)", "sameToken.occupied() || !oldest.shared()",
		"./fsm", "TestReplayAndSnapshotMatchModel"},
	// A recovery waits 255 s for leases that last hours.
	{"longest lease lost in recovery", "fsm/stage.go",
		"s.longestLease = f.state.longestLease", "s.longestLease = min(f.state.longestLease, MaxLease)",
		"./fsm", "TestRefoundSeveralHolders"},
}
