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
}
