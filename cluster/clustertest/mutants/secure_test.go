package mutants

// Each comment states what a user would suffer.
var secureMutants = []mutant{
	// A client whose CA was replaced goes on with its old session.
	{"sessions are resumed", "cluster/secure/port.go",
		"SessionTicketsDisabled: true,", "SessionTicketsDisabled: false,",
		"./cluster/secure", "TestChangedCAEndsOldClients"},
}
