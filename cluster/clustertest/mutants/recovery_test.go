package mutants

// Each comment states the failure that a user would see.
var recoveryMutants = []mutant{
	// Two clusters grant the same keys.
	{"a repeat recovers a second survivor", "cmd/holdfast/internal/recovery/assess.go",
		"s.checkEarlierPlans()", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestRepeatWithoutTheSurvivor"},
	// A node that has joined late grants the key of a lost grant.
	{"a resumed recovery drops the pause", "cmd/holdfast/internal/recovery/plan.go",
		"later(s.earlierPause(), s.Until)", "s.Until",
		"./cmd/holdfast/internal/recovery", "TestRepeatCompletes"},
	// The recovered cluster loses its quorum.
	{"a node that has joined by itself is stopped with its vote", "cmd/holdfast/internal/recovery/hosts_add.go",
		"site.Remove(id, members, removalTimeout)", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestAddingHostsKeepsTheQuorum"},
	{"a joining node is stopped before a removal can keep it out", "cmd/holdfast/internal/recovery/hosts_add.go",
		"site.AwaitJoin(n.ID)", "",
		"./cmd/holdfast/internal/recovery", "TestAddingHostsKeepsTheQuorum"},
	{"a node that joins right before its stop is pushed", "cmd/holdfast/internal/recovery/hosts_add.go",
		"site.Remove(n.ID, members, confirmationTimeout)", "nil",
		"./cmd/holdfast/internal/recovery", "TestAddingHostsKeepsTheQuorum"},
	// A newer client's jobs are stopped.
	{"a recovery installs older access rules", "cmd/holdfast/internal/recovery/hosts_refusals.go",
		"s.checkCopy()", "error(nil)",
		"./cmd/holdfast/internal/recovery", "TestOlderCopyAddsNoHost"},
}
