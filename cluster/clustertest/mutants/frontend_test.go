package mutants

// Each comment states what a user would suffer.
var frontendMutants = []mutant{
	// A crash loses an operation that was already acknowledged.
	{"reply before commit", "cluster/frontend/requests.go",
		"q.classify(key, r.token, record{sess: s, owner: r.owner, token: r.token}))\n\tcase", "q.classify(key, r.token, record{}))\n\t\tq.reply(s, &wire.Reply{Op: wire.OpKept, Owner: r.owner}, grantRef{})\n\tcase",
		"./cluster/frontend", "TestSimulation"},
	// Leases expire at once when a node with a longer uptime becomes the leader.
	{"clock base from the wrong place", "cluster/frontend/leadership.go",
		"q.clock.start(base, q.timestamp)", "q.clock.start(q.mono, q.timestamp)",
		"./cluster/frontend", "TestSimulation"},
	// Leases expire early while a time service slews the clock.
	{"the leader's clock can be sped up", "cluster/frontend/clock.go",
		"c.cluster += step - late", "c.cluster += step",
		"./cluster/frontend", "TestSimulation"},
	// While the clock is slewed, a client that waited considers its lease valid for too long.
	{"a wait is measured by one clock", "cluster/frontend/timestamp.go",
		"min(t.mono-earlier.mono, t.raw-earlier.raw)", "t.mono-earlier.mono",
		"./cluster/frontend", "TestSimulation"},
	// The last waiter is served first.
	{"barging", "cluster/frontend/requests.go",
		"q.enqueue(q.newWaiter(s, r, k), false)", "q.enqueue(q.newWaiter(s, r, k), true)",
		"./cluster/frontend", "TestSimulation"},
	// A client that is told "not executed" retries and queues behind its own grant.
	{"moved for a proposed request", "cluster/frontend/outcomes.go",
		"q.indeterminate(result.entry)", "q.notExecuted(result.entry, false)",
		"./cluster/frontend", "TestSimulation"},
	// A holder renews with a shorter lease, misses the reply and continues after losing the lock.
	{"a renewal shortens the lease", "cluster/frontend/renew.go",
		"max(op.Lease, (remaining", "max(op.Lease, 0*(remaining",
		"./cluster/frontend", "TestSimulation"},
	// The same, after the log has rejected a release.
	{"a renewal's lease depends on a prediction", "cluster/frontend/sequencer.go",
		"q.setRenewalLease(op)", "if !q.recs[i].staleToken {\n q.setRenewalLease(op) }",
		"./cluster/frontend", "TestSimulation"},
	// A client gets a lock after its permission was revoked.
	{"access rules are not rechecked after the commit", "cluster/frontend/outcomes.go",
		"if !q.mayAcquire(w.sess, r.key.key) {", "if w.sess == nil {",
		"./cluster/frontend", "TestSimulation"},
	// An unauthenticated request bypasses the access rules.
	{"unauthenticated requests skip authorization", "cluster/frontend/session.go",
		"s.srv.cfg.Access != nil && !s.authorized(&req)", "s.srv.cfg.Access != nil && s.identity != \"\" && !s.authorized(&req)",
		"./cluster/frontend", "TestAccessMatrix"},
}
