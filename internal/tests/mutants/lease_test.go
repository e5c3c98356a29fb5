package mutants

// Each comment states the effect of the mutant on a user.
var leaseMutants = []mutant{
	// A grant that was delayed in transit is delivered although another client may hold the key.
	{"lease not rechecked after the wait", "client/acquire.go",
		"case now >= k.deliverBy():", "case now >= k.deadline:",
		"./client", "TestLeaseIsCheckedWhenCollected"},
	// One Acquire is granted the lock twice.
	{"retry after possible send", "client/session.go",
		"case k.op == wire.OpAcquire:\n\t\t\tk.scope", "case k.op == wire.OpAcquire && k.abandonErr != nil:\n\t\t\tk.scope",
		"./client", "TestPossiblySentIsNeverSentAgain"},
	// A holder considers its lease valid after it has expired.
	{"client counts from the reply", "client/grant.go",
		"min(k.sentAt+milliseconds(k.reply.WaitedMS), now)", "now",
		"./client", "TestLockNeverOutlivesServerLease"},
	// A dead holder blocks its key forever.
	{"no lease expires", "cluster/frontend/sequencer.go",
		"\t\tq.expire()\n", "",
		"./internal/tests/systemtest", "TestNemesisJobs"},
	// A dead holder blocks its key until the next leader change.
	{"the clock never resumes", "cluster/frontend/clock.go",
		"committed() { c.stopAt = 0 }", "committed() {}",
		"./internal/tests/systemtest", "TestNemesisJobs"},
	// After a leader change, a dead holder blocks its key for another 2 s.
	{"a new leader's clock starts late", "cluster/frontend/clock.go",
		"cluster: base, last: at}", "cluster: base, last: at, holdUntil: at.mono + min(base, 2*time.Second)}",
		"./internal/tests/systemtest", "TestFaults/long_outage"},
	// A pause of the disks starts a second job beside one with a lease of 5 s.
	{"the clock stops late in a stall", "cluster/frontend/clock.go",
		"stallThreshold = time.Second", "stallThreshold = 4 * time.Second",
		"./internal/tests/systemtest", "TestNemesisJobs"},
	// After an outage, a job's lease ends before its client has found the leader.
	{"a long discovery backoff", "client/internal/discovery/finder.go",
		"pause = Interval", "pause = 8 * time.Second",
		"./internal/tests/systemtest", "TestNemesisJobs"},
	// With --max-entries-inflight 2, a stalled disk uses up leases.
	{"no stop for a second entry in flight", "cluster/frontend/outcomes.go",
		"q.clock.awaitCommit()", "",
		"./cluster/frontend", "TestStalledSecondEntryStopsTheClock"},
	// After a restart of all nodes, grants expire under the jobs of a large fleet.
	{"the clock runs while handshakes are shed", "cluster/frontend/reconnect.go",
		"clock.hold(p.to)", "",
		"./cluster/frontend", "TestReconnectPause"},
	{"the front end does not learn of the gate's overload", "cluster/frontend/server.go",
		"if cfg.OverloadedAt != nil {", "if false {",
		"./internal/tests/systemtest", "TestLargeFleet/restart"},
	// A dead holder keeps its key although every client has reconnected.
	{"the reconnect pause outlasts the overload", "cluster/frontend/reconnect.go",
		"redialTime = 2 * time.Second", "redialTime = 30 * time.Second",
		"./internal/tests/systemtest", "TestLargeFleet/balancer"},
	// A fleet of 100,000 dials three times as often.
	{"the handshake queue ignores the session limit", "cluster/frontend/server.go",
		"cfg.TLS.SetConnectionLimit(cfg.MaxSessions)", "",
		"./internal/tests/systemtest", "TestHandshakeQueueGrowsWithTheSessionLimit"},
	// Any host that reaches the port can delay expiry at any time.
	{"a reconnect pause long after the Takeover", "cluster/frontend/reconnect.go",
		"p.windowEnd = clock.last.mono + maxReconnectPause", "p.windowEnd = never",
		"./cluster/frontend", "TestReconnectPause"},
	// An overload that keeps causing elections stops expiry for good.
	{"each term has its own reconnect pause", "cluster/frontend/reconnect.go",
		"p.used += length", "",
		"./cluster/frontend", "TestTermsShareOneReconnectPause"},
	// A delayed shortening through the Redis gateway cuts a later renewal.
	{"renewals share a version while the clock is held", "cluster/frontend/clock.go",
		"c.cluster += time.Nanosecond", "",
		"./cluster/frontend", "TestRenewalChangesLeaseVersionWhileClockIsHeld"},
	// Lowering --max-lease stops the running jobs that have longer leases.
	{"a lowered limit refuses renewals", "cluster/frontend/version2.go",
		" && !q.renewsEarlierLease(op)", "",
		"./cluster/frontend", "TestLoweredMaxLease"},
}
