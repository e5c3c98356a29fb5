package mutants

// Each comment states the failure that a user would see.
var secureMutants = []mutant{
	// A client whose CA is no longer trusted resumes its old TLS session.
	{"sessions are resumed", "cluster/secure/port.go",
		"SessionTicketsDisabled: true", "SessionTicketKey: [32]byte{1}", // each connection has its own copy of the config
		"./cluster/secure", "TestCAChangeDisconnectsOldClients"},
	// A leaked certificate keeps working on a connection that was opened before it was revoked.
	{"revocation spares open connections", "cluster/secure/reloader.go",
		"p.closeRevoked()", "_ = p",
		"./cluster/secure", "TestRevokedCertificateIsRefused"},
	// Revoking a client that is named like a node disconnects that node from its peers.
	{"revocation applies to the peer port", "cluster/secure/revoked.go",
		" || p.name == peerPort", "",
		"./cluster/secure", "TestRevocationSparesThePeerPort"},
}
