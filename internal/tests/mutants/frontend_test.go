package mutants

// Each comment states what a user would suffer.
var frontendMutants = []mutant{
	// After a recovery, a waiter gets a key whose grant was lost while its holder still works.
	{"waiters are granted during a grant pause", "cluster/frontend/admission.go",
		" || q.grantPause.active()", "",
		"./internal/tests/systemtest", "TestGrantPauseSurvivesLeadersAndRestarts"},
	// After a failover, a rival gets a key whose grant a recovery has lost.
	{"a new leader ignores the pause", "cluster/frontend/leadership.go",
		"q.grantPause.end = q.table.PauseEnd()", "",
		"./cluster/frontend", "TestGrantPauseOutlastsATerm"},
	// A key is granted after the pause in the log.
	{"a pause counts only once it is applied", "cluster/frontend/grantpause.go",
		"p.end = max(p.end, q.clock.cluster+d)", "",
		"./cluster/frontend", "TestUnresolvedPause"},
	// A pause never ends in a cluster without locks.
	{"the clock stops during a pause", "cluster/frontend/grantpause.go",
		" || q.table.PauseEnd() != 0 }", " }",
		"./cluster/frontend", "TestGrantPauseOutlastsATerm"},
	// A scheduler skips its job in silence, although no machine runs it.
	{"a wait times out during a grant pause", "cluster/frontend/requests.go",
		" || q.grantPause.active()", "",
		"./cluster/frontend", "TestGrantPauseBeginsDuringAWait"},
	// A caller that would wait for hours is told after 3 s that its wait has ended.
	{"a wait that a grant pause cut short times out", "cluster/frontend/requests.go",
		"w.awaitsBusy || ", "",
		"./cluster/frontend", "TestGrantPauseEndsDuringTheDelay"},
	// A lock stays taken for its whole lease by an HTTP caller that never received it.
	{"a failed HTTP response counts as delivered", "cluster/frontend/gateway.go",
		"return 0, c.err", "return len(p), c.err",
		"./cluster/httpapi", "TestUndeliveredGrantIsReleased"},
	// Clients older than the refusal code give up for good at a node that is full for a moment.
	{"a full node refuses every hello", "cluster/frontend/full.go",
		" && req.Owner == wire.StandbyOwner", "",
		"./cluster/frontend", "TestFullNodeRefusesOnlySubscribers"},
	// A flood of connections takes the descriptor that the node needs for its next log segment.
	{"refused connections are not limited", "cluster/frontend/full.go",
		"_ = s.refusals.open.Oldest().Close()", "",
		"./cluster/frontend", "TestRefusalsHoldFewDescriptors"},
	// A grant is released as an orphan although its TLS client has received it.
	{"queued ciphertext counts as unsent", "cluster/frontend/internal/nonblock/tls.go",
		"err != nil || n == len(p) {", "err != nil {\nreturn 0, err\n} else if n == len(p) {",
		"./cluster/frontend/internal/nonblock", "TestFailedWriteCountsQueuedOutput"},
	// A grant is released as an orphan although its client has received it, and the lock gets a second holder.
	{"a partial direct write counts as unsent", "cluster/frontend/outbox.go",
		"o.pending.unsent(o.pending.sent)", "o.pending.unsent(0)",
		"./cluster/frontend", "TestShutReportsOnlyUnsentGrants"},
	// An HTTP caller that is told "not executed" retries and queues behind its own grant.
	{"503 for an unknown outcome", "cluster/httpapi/respond.go",
		"x.respond(indeterminate.status,", "x.respond(noLeader.status,",
		"./cluster/httpapi", "TestCommitOutcomes"},
	// A crash loses an operation that was already acknowledged.
	{"reply before commit", "cluster/frontend/requests.go",
		"q.add(op, record{sess: s, owner: r.owner, shortens: r.op == wire.OpShorten, leaseVersion: r.known})",
		"q.add(op, record{})\nq.reply(s, &wire.Reply{Op: wire.OpKept, Owner: r.owner}, grantRef{})",
		"./cluster/frontend", "TestSimulation"},
	// Leases expire at once when a node with a longer uptime becomes the leader.
	{"clock base from the wrong place", "cluster/frontend/leadership.go",
		"q.clock.start(base, q.timestamp)", "q.clock.start(q.mono, q.timestamp)",
		"./cluster/frontend", "TestSimulation"},
	// Leases expire early while a time service slews the clock.
	{"the leader's clock can be sped up", "cluster/frontend/clock.go",
		"c.cluster += step - gain", "c.cluster += step",
		"./cluster/frontend", "TestSimulation"},
	// A punctual renewal is stamped late, and a second job starts beside the holder.
	{"the clock runs while the log stalls", "cluster/frontend/clock.go",
		"c.stopAt = c.last.mono + stallThreshold", "c.stopAt = 0",
		"./cluster/frontend", "TestStalledLogStopsTheClock"},
	// While the clock is slewed, a client that waited considers its lease valid for too long.
	{"a wait is measured by one clock", "cluster/frontend/clock.go",
		"min(t.mono-earlier.mono, t.raw-earlier.raw)", "t.mono-earlier.mono",
		"./cluster/frontend", "TestSimulation"},
	// The last waiter is served first.
	{"barging", "cluster/frontend/queue.go",
		"prev != nil && w.before(prev);", "prev != nil;",
		"./cluster/frontend", "TestSimulation"},
	// A client that is told "not executed" retries and queues behind its own grant.
	{"moved for a proposed request", "cluster/frontend/outcomes.go",
		"result.err)\n\t\t}\n\t\tq.indeterminate(e)", "result.err)\n\t\t}\n\t\tq.notExecuted(e, false)",
		"./cluster/frontend", "TestSimulation"},
	// The holder is told that its renewal succeeded, and the key passes on at the deadline before it.
	{"a graceful break ignores a renewal ahead of it", "cluster/frontend/breaks_graceful.go",
		"max(g.Deadline, q.renewals[op.Token].deadline)", "g.Deadline",
		"./cluster/frontend", "TestGracefulBreakCoversEveryDeadline"},
	// A holder renews with a shorter lease, misses the reply and continues after losing the lock.
	{"a renewal shortens the lease", "cluster/frontend/renew.go",
		"remaining > op.Lease &&", "remaining > op.Lease+time.Hour &&",
		"./cluster/frontend", "TestSimulation"},
	// The same, after the log has rejected a release.
	{"a renewal behind a release is not checked", "cluster/frontend/sequencer.go",
		"q.setRenewalLease(op, &q.recs[i], q.proposed+1)", "if k := q.recs[i].key; k.ends == k.endsResolved {\n q.setRenewalLease(op, &q.recs[i], q.proposed+1) }",
		"./cluster/frontend", "TestSimulation"},
	// The same, while the first long lease of a cluster is in flight.
	{"a renewal shortens a long lease", "cluster/frontend/renew.go",
		"max(q.table.LongestLease(), pending.lease)", "q.table.LongestLease()",
		"./cluster/frontend", "TestKeepNeverShortensALongLease"},
	// A reader passes a writer whose grant then fails.
	{"admission overlaps grants in flight", "cluster/frontend/admission.go",
		"if !k.undecided() {", "if !k.listed {",
		"./cluster/frontend", "TestSimulation"},
	// A client that releases a key and tries it again at once is told that it is taken.
	{"an attempt passes the release before it", "cluster/frontend/admission.go",
		"w.overdue && w.endsBefore <= w.key.endsResolved", "w.overdue",
		"./cluster/frontend", "TestAttemptBehindARelease"},
	// Any client can jump the queue at any time.
	{"time already waited always counts", "cluster/frontend/queue.go",
		"r.wait > 0 && q.requeueing()", "r.wait > 0",
		"./cluster/frontend", "TestTimeAlreadyWaited"},
	{"returning readers pass a writer", "cluster/frontend/queue.go",
		"q.noteWaiter(w)", "_ = w",
		"./cluster/frontend", "TestReturningWaiterDoesNotPassOneThatDoesNotFit"},
	// A dead holder keeps its slot for as long as the others renew theirs.
	{"a busy semaphore never expires", "cluster/frontend/expiry.go",
		"return q.expiryTokens[d.Token]", "return q.expiryTokens[d.Token] || q.renewing+len(q.renewals) > 0",
		"./cluster/frontend", "TestBusySemaphoreStillExpires"},
	// Waiters and watchers get the leader killed.
	{"the budget covers only the table", "cluster/frontend/budget.go",
		"q.table.Bytes()+q.reserved+n", "q.table.Bytes()+n",
		"./cluster/frontend", "TestMemoryBudget"},
	// A client passes its quota by pipelining.
	{"grants of one entry escape the quota", "cluster/frontend/budget.go",
		" - a.granting", "",
		"./cluster/frontend", "TestGrantQuotaIsExact"},
	// A break reports success, but misses a gateway's lock that was adopted after the preview.
	{"a break does not follow a regrant", "cluster/frontend/regrant.go",
		"q.lineages.add(q.table, r.successor.Key, r.token, token)", "",
		"./cmd/holdfast/internal/redisgateway", "TestBreakFollowsAdoptionsButSparesTheNextLock"},
	// A plain break exits with 0 while a new leader still keeps the key for the broken grant.
	{"a break trusts the announced end", "cmd/holdfast/internal/operatorcmd/break_wait.go",
		"case ended:", "case ended || true:",
		"./cmd/holdfast/internal/operatorcmd", "TestPlainBreakWaitsForTheLease"},
	// An operator revokes a lock that the preview did not show.
	{"a mass break includes later grants", "cluster/admin/breakall.go",
		"s.existedAtThrough(g) && ", "",
		"./cluster/admin", "TestBreakAllBreaksWhatWasPreviewed"},
	// A client gets a lock after its permission was revoked.
	{"access rules are not rechecked after the commit", "cluster/frontend/outcomes.go",
		"if !q.mayAcquire(w.sess, r.key.key) {", "if w.sess == nil {",
		"./cluster/frontend", "TestRulesChangeWhileTheLogIsSlow"},
	// An unauthenticated request bypasses the access rules.
	{"unauthenticated requests skip authorization", "cluster/frontend/session.go",
		"s.srv.cfg.Access != nil && !s.authorized(&req)", "s.srv.cfg.Access != nil && s.identity != \"\" && !s.authorized(&req)",
		"./cluster/frontend", "TestAccessMatrix"},
}
