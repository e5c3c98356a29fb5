package mutants

// Each comment states what a user would suffer.
var leaseMutants = []mutant{
	// A grant that was long on its way is entered although the key may be another's.
	{"lease not rechecked after the wait", "client/ticket.go",
		"case now >= k.deliverBy():", "case now >= k.deadline:",
		"./client", "TestGrantWithoutLeaseLeft"},
	// One call of the client takes the lock twice.
	{"retry after possible send", "client/session.go",
		"case k.op == wire.OpAcquire:\n\t\t\tk.scope", "case k.op == wire.OpAcquire && k.left != nil:\n\t\t\tk.scope",
		"./client", "TestPossiblySentIsNeverSentAgain"},
	// A holder believes in its lock for longer than it has it.
	{"client counts from the reply", "client/ticket.go",
		"return k.sentAt + time.Duration(k.reply.WaitedMS)*time.Millisecond + seconds(k.lease)", "return k.grantedAt + seconds(k.lease)",
		"./client", "TestNeverBelievesTooLong"},
}
