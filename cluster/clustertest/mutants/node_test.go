package mutants

// Each comment states what a user would suffer.
var nodeMutants = []mutant{
	// A node goes on with other voters than its peers.
	{"a diverged configuration is not noticed", "cluster/probe.go",
		"n.comparePeerConfiguration(p.resp)", "_ = p.resp",
		"./cluster", "TestDivergedSnapshotStopsTheNode"},
}
