package mutants

// Each comment states the failure that a user would see.
var secureMutants = []mutant{
	// A client whose CA is no longer trusted resumes its old TLS session.
	{"sessions are resumed", "cluster/secure/port.go",
		"SessionTicketsDisabled: true", "SessionTicketKey: [32]byte{1}", // each connection has its own copy of the config
		"./cluster/secure", "TestCAChangeDisconnectsOldClients"},
	// A client acquires the keys of another, which sort after its own prefix.
	{"the nearest prefix is taken for a match", "cluster/secure/prefixes.go",
		" && string(key[:len(p)]) == p", "",
		"./cluster/secure", "TestMayMatchesAnyListedPrefix"},
	// A leaked certificate keeps working on a connection that was opened before it was revoked.
	{"revocation spares open connections", "cluster/secure/reloader.go",
		"p.closeRevoked()", "_ = p",
		"./cluster/secure", "TestRevokedCertificateIsRefused"},
	// Revoking a client that is named like a node disconnects that node from its peers.
	{"revocation applies to the peer port", "cluster/secure/revoked.go",
		" || p.name == peerPort", "",
		"./cluster/secure", "TestRevocationSparesThePeerPort"},
	// A renewal without clientAuth loads, and the next election fails.
	{"a refused peer certificate replaces a good one", "cluster/secure/peercheck.go",
		"if oldIsAccepted {", "if oldIsAccepted && false {",
		"./cluster/secure", "TestPeerCertificateRenewal"},
	// A node keeps a certificate of a CA that has been removed.
	{"the old CAs judge the old peer certificate", "cluster/secure/peercheck.go",
		"old.cert.Certificate, next.cas", "old.cert.Certificate, old.cas",
		"./cluster/secure", "TestPeerCertificateIsKeptOnlyWhileAccepted"},
	// An evicted node stays connected, because the new CA file came with a bad certificate.
	{"a bad certificate holds back the CA file", "cluster/secure/reloader.go",
		"s.loadPart(files)", `""`,
		"./cluster/secure", "TestCAFileTakesEffectBesideABadCertificate"},
	// A full disk cuts off the CA in use, and the cluster loses its leader.
	{"a damaged bundle replaces an intact one", "cluster/secure/port.go",
		"case old.casIntact && !next.casIntact:", "case false:",
		"./cluster/secure", "TestDamagedBundleKeepsTheIntactOne"},
	// A leaked certificate works again after a push from an older copy of the setup directory.
	{"a push brings a replaced CA back", "cmd/holdfast/internal/setupcmd/outdated.go",
		"s.revivedCA(installed), ", "",
		"./cmd/holdfast/internal/setupcmd", "TestOlderCopyCannotBringACABack"},
	// After such a push, nodes without their volumes form a second cluster.
	{"a push takes join-only away", "cmd/holdfast/internal/setupcmd/install.go",
		"keepJoinOnly(b.assignments(configFile), config)", "config",
		"./cmd/holdfast/internal/setupcmd", "TestOlderCopyKeepsJoinOnly"},
}
