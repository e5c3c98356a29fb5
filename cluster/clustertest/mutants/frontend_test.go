package mutants

// Each comment states what a user would suffer.
var frontendMutants = []mutant{
	// A crash takes back what was confirmed.
	{"reply before commit", "cluster/frontend/requests.go",
		"q.aim(key, r.token, record{sess: s, owner: r.owner, token: r.token}))\n\tcase", "q.aim(key, r.token, record{}))\n\t\tq.reply(s, &wire.Reply{Op: wire.OpKept, Owner: r.owner}, grantRef{})\n\tcase",
		"./cluster/frontend", "TestSimulation"},
	// Leases end at once when a node takes over that has run for longer than the others.
	{"clock base from the wrong place", "cluster/frontend/lead.go",
		"q.clock.start(base, q.moment)", "q.clock.start(q.mono, q.moment)",
		"./cluster/frontend", "TestSimulation"},
	// Leases end early while a time service makes up for an offset.
	{"the leader's clock can be sped up", "cluster/frontend/clock.go",
		"c.cluster += step - late", "c.cluster += step",
		"./cluster/frontend", "TestSimulation"},
	// Then, too, who has waited believes in its lock for longer than it has it.
	{"a wait is measured by one clock", "cluster/frontend/moment.go",
		"min(m.mono-earlier.mono, m.steady-earlier.steady)", "m.mono-earlier.mono",
		"./cluster/frontend", "TestSimulation"},
	// Who comes last is served first.
	{"barging", "cluster/frontend/requests.go",
		"q.enqueue(q.newWaiter(s, r, k), false)", "q.enqueue(q.newWaiter(s, r, k), true)",
		"./cluster/frontend", "TestSimulation"},
	// A client that is told "not executed" asks again, and waits for its own grant.
	{"moved for a proposed request", "cluster/frontend/outcomes.go",
		"q.unknown(f.entry)", "q.notExecuted(f.entry, false)",
		"./cluster/frontend", "TestSimulation"},
	// A holder renews for a shorter time, hears nothing, and works on when the key is another's.
	{"a keep takes time away", "cluster/frontend/keep.go",
		"max(op.Lease, (rest", "max(op.Lease, 0*(rest",
		"./cluster/frontend", "TestSimulation"},
	// The same, after the log has turned a release away.
	{"a keep's length rests on a prediction", "cluster/frontend/sequencer.go",
		"q.sealKeep(op)", "if !q.recs[i].stray {\n q.sealKeep(op) }",
		"./cluster/frontend", "TestSimulation"},
	// A client gets a lock after its right to it was taken away.
	{"rules are not looked at after the commit", "cluster/frontend/outcomes.go",
		"if !q.may(w.sess, r.key.key) {", "if w.sess == nil {",
		"./cluster/frontend", "TestSimulation"},
	// A request without an identity passes for one that needs none.
	{"nobody is somebody", "cluster/frontend/session.go",
		"s.srv.cfg.Access != nil && !s.may(&req)", "s.srv.cfg.Access != nil && s.who != \"\" && !s.may(&req)",
		"./cluster/frontend", "TestAccessMatrix"},
}
