// Package frontend serves lock clients on the leader. It turns client requests into log entries and
// applied entries into replies. It implements the server side of wire/PROTOCOL.md and reads the lock
// table (package fsm), but sees Raft only through the [Log] interface.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// # Data flow
//
//	socket -> session reader -> inbox  -> sequencer -> Log.Propose -> Raft, lock table
//	socket <- outbox writer  <- outbox <- sequencer <- commit results <-'
//
// Each session has one reader goroutine. It decodes requests, answers handshakes and invalid input
// itself, and passes the rest to the sequencer in batches through a bounded channel. On Linux, a
// session that sends little at a time is read by a shared readiness loop instead, for as long as nothing
// would block (poller.go). Package nonblock lets sessions with TLS take the same path.
//
// The sequencer is a single goroutine that owns the wait queues, the timers and all unresolved
// operations. It batches operations into entries of at most MaxBatchOps operations and about 128 KiB,
// and as much again in grants.
// While MaxEntriesInflight entries are in flight it only collects input. Afterwards it may delay the
// next entry by up to 4 ms for the clients that it has just answered (group commit, see linger), but
// not for holders that renew on a timer.
// Entries of nothing but renewals are at least 10 ms apart, and the renewals that the readiness loop reads in
// between wait in the channel without waking the sequencer.
//
// Each session's outbox buffers replies and sends each batch with one write. A short batch is written at
// once, and only what the socket does not take needs a writer goroutine.
//
// # Backpressure
//
// A reader stops reading its socket when the channel is full, when the session has
// MaxInflightPerSession unanswered requests, or when it has used its quota of 256 requests that wait
// for the sequencer or are queued beyond the next entry. Under overload sessions therefore take turns,
// while a single session can still fill every entry.
//
// A request counts as unanswered until its reply is handed to the socket, so a client that sends faster
// than it reads is throttled. It is disconnected only if it stops reading, or if all clients together
// leave more than 128 MiB unread and it is among those with the largest backlog.
//
// A connection over a session limit gets no session. The server tells it the limit, within bounds on the
// descriptors and the CPU that this takes, and closes it (full.go).
//
// # Admission
//
// Only the replicated table knows who holds a key. Every acquire joins its key's queue (queue.go), and every
// grant is decided in one place, when an entry is closed: from the table and the entry's own releases
// (admission.go). Only the successor of a gateway's grant (regrant.go) and the marker of a job's success
// (successes.go) need no admission. A key is in one of three states:
//
//	blocked   the head of its queue, if any, does not fit
//	listed    the head may fit, so the next entry decides
//	granting  an entry with grants for it is in flight; afterwards it is blocked or listed
//
// The table applies the grant rule again, and replies always come from its outcome. A grant that it rejects,
// for example because a renewal in an earlier entry was in flight, returns to the head of the queue.
//
// A queue is in arrival order, except that in the first five seconds of a term the time that a caller has
// already waited counts too (requeue.go). Holders requests are in watch.go and pages.go. What
// operators see of the queues and the clients is in activity.go.
//
// A grant pause (grantpause.go) is stored in the table by [Server.Pause], and lasts until a time on the cluster
// clock. Meanwhile no acquire fits, and only a cancelled one is answered Timeout: any other gets Busy in its place.
// One whose wait ends within the pause waits for at most busyDelay, and gets Busy in place of Moved too when the
// term ends. In a gateway's call, it gets Busy at once. The end of the pause lists the keys whose head may fit.
// A subscribed session whose acquire waits through the pause gets a notice.
//
// Key states and waiters are reused, so a request for a recently used key allocates nothing between the
// socket and the log (TestAllocations).
//
// # States of an acquire
//
// An acquire that is not answered on arrival is a waiter. Two flags give its state while it is in its key's queue:
//
//	waiting    neither flag: it waits for a holder, and counts against the limits on waiters
//	tentative  it may fit at once, and admission has yet to see it; it counts as a pending operation (MaxQueue)
//	overdue    its wait has ended, but it may fit, so its Timeout is postponed until admission has seen it
//
// It can be tentative and overdue at once, as a try-lock (a wait of 0) is until admission. In a fourth state,
// granting, it has left the queue and its grant is in flight. The transitions, with the function that makes each:
//
//	from       event                                      to                       function
//	arrival    it is forbidden or unsupported             Refused                  acquire
//	arrival    it is a run that must not start            Done, Refused            answerRunOnArrival
//	arrival    its wait ends within a grant pause         waiting, or Busy         delayBusy
//	arrival    it may fit                                 tentative                acquire
//	arrival    it cannot fit                              waiting                  acquire
//	arrival    it cannot fit, and its wait is 0           Timeout                  acquire
//	arrival    it would exceed a limit                    Busy                     acquire
//	tentative  it does not fit, and is not overdue        waiting, or Busy         settleUnadmitted
//	queued     its wait ends, and it may fit              overdue                  timeOutWaiters
//	queued     its wait ends, and it cannot fit           Timeout                  timeOutWaiters
//	overdue    it does not fit                            Timeout                  admitHead, settleUnadmitted
//	queued     it is at the head, and fits                granting, Busy, Refused  admitHead
//	queued     it is a run, and a marker covers it        Done                     reconcileRuns, admitHead
//	queued     it is cancelled                            Timeout                  cancel
//	queued     the access rules forbid it                 Refused                  rejectForbiddenWaiters
//	queued     the term ends                              Moved                    follow, pollRedirects
//	queued     its session has an unknown outcome         Moved                    indeterminate
//	queued     its session ends                           no reply                 sessionEnded
//	granting   the table grants it                        Acquired, or an orphan   granted
//	granting   the table rejects it                       waiting, Timeout, Moved  granted, requeue
//	granting   the log rejects its entry                  waiting, Moved           rejectRecord, requeue
//	granting   its entry's outcome is unknown             its session is closed    indeterminate
//
// "Queued" is any of the first three states. An overdue acquire that does not fit stays queued until the releases of
// its key that arrived before it are resolved (mustTimeOut). An acquire whose grant fails waits again only within
// the same term, and only if it has time left and no cancel may have been meant for it. If the access rules have come
// to forbid an acquire while it was granting, it is refused instead of being answered Acquired or queued again, and a
// grant that it got is released as an orphan.
//
// A third flag, inSkipIndex, is independent of these states. It marks the few waiters of a long queue from which
// findPredecessor starts its search, and is cleared when the waiter leaves the queue.
//
// # Memory
//
// Grants, waiters and watchers count against a budget in bytes and against their identity's quota (budget.go).
// Pending operations and unread replies have limits in proportion to that budget. Connections are closed if the
// process is nevertheless short of memory (pressure.go).
//
// # Invariants
//
//  1. Acquired, Released, Kept and Not held are sent only after the entry that decides them has been
//     committed and applied on this node.
//  2. At most one entry with grants for a key is in flight, and the table rejects the rest of them if it
//     rejects one, so wait queues are FIFO without barging.
//  3. A release or expiry of a key with waiters carries the next grants in the same entry (noteEnding),
//     unless that has MaxBatchOps grants already. With nothing in flight, the head of no queue fits. The
//     exception is a returning waiter in the first 200 ms of a term (earlyHandoffs).
//  4. Every acquire that is read is answered exactly once, or its session is closed. On loss of
//     leadership, requests that were never proposed are answered Moved. A request with an unknown
//     outcome closes its session, after the session's queued acquires have been answered Moved.
//  5. A grant whose Acquired frame was never handed to the socket is released by its exact token
//     (outbox.lost, releaseOrphan). A TLS record that is queued for a full socket counts as handed to it.
//  6. The leader's clock can be late but never early; see Time.
//  7. A keep (renewal) never makes a lease expire earlier than it would have without it, however keeps
//     and releases interleave: a client that asked for a shorter lease and got no reply still relies on
//     the old deadline. A token that has not been granted yet is proposed as voidToken, which matches no
//     grant (setRenewalLease). The same holds for a graceful break (setBreakDelay).
//  8. If the log rejects an entry but commits a later one that was built on it, the leader steps down.
//  9. Wait timeouts use Go's monotonic clock, and by that clock a Timeout is never early. For an acquire
//     that may fit, it waits for admission (postponeTimeout).
//  10. There is no goroutine, timer or mutex per waiter, and every container is bounded (see [Config]).
//  11. A request waits for at most the entries in flight, MaxBatchOps pending operations, the leader's own
//     operations (expiries and releases of orphans) and the quotas of the other sessions.
//  12. A run request is answered Done only for a committed marker that covers it, and is never granted behind such a
//     marker in the log (runs.go).
//
// # Time
//
// The leader's clock is the cluster time of its Takeover entry plus the time elapsed since, excluding
// process pauses (leaderClock). A gap of more than 1 s between two readings counts as a pause. The clock
// then stays stopped for another 250 ms, so that renewals waiting in socket buffers are timestamped
// before their leases expire.
//
// The clock also stops 1 s after a proposal, until an entry commits. A renewal gets its timestamp only when the
// entry ahead of it is resolved, so a stalled disk would otherwise make a punctual one late. While every commit
// takes longer than that, the clock advances by 1 s for each.
//
// A new leader also stops the clock while its handshake gate keeps clients from renewing, for at most two minutes
// (reconnectPause).
//
// Each reading takes both Go's monotonic clock and CLOCK_MONOTONIC_RAW, which a time service cannot
// speed up. The slower one counts, for leases and for the wait time reported with a grant. The two
// cannot be read atomically, so these guarantees hold to within 2 ms. Outside Linux, or if clock_gettime
// is denied (the node then logs one warning), only Go's clock is used, and a time service that speeds it
// up shortens leases.
//
// # Authentication and authorization
//
// A session gets its identity from a certificate or a secret before its first request, and the identity
// never changes. The reader rejects requests that the access rules forbid. The sequencer checks each
// acquire again, and rechecks queued acquires when the rules change. At a session limit, the oldest
// session that has yet to authenticate is evicted.
//
// The identity is logged with each grant, release and keep, and the table decides who owns a grant. The
// leader's own releases, including [Server.Break], carry no identity.
//
// # Gateways
//
// A server for another protocol, such as package httpapi, counts each of its connections as a session with
// [Server.Attach] and runs each request on a short-lived session with [Conn.Call]. That session's connection
// is a function call that blocks until the caller's socket has the reply, so only a session's own writer
// goroutine may write to it.
//
// # Loss of leadership
//
// [Server.Follow] ends the term. Pending and queued requests are answered Moved. Queued acquires first
// wait up to 300 ms for the next leader's address, which saves their clients a search. Entries in flight
// are answered as they are resolved. Their records are self-contained, so a new term can begin in the
// meantime; entry.epoch tells the terms apart. The state that ends with a term is in pendingOps and termState.
//
// A session that was answered Moved keeps answering Moved for CloseGrace. It is then half-closed and
// drained for another CloseGrace, because closing with unread input would reset the connection and lose
// the last replies. Moved starts no such period for a subscriber, but a shutdown does. A subscriber still
// gets views and announcements during it, but never one that says that this node leads.
//
// # Simulation
//
// TestSimulation runs a whole cluster in one goroutine and in virtual time. The sequencer, lock table,
// outbox and codec are real. The rest is generated from a seed:
//
//   - Raft, with entries that are rejected, lost, committed by a later leader or resolved out of order;
//   - processes that pause, crash and restart from a snapshot, and clocks that run a twelfth too fast;
//   - links that drop, duplicate and reorder messages;
//   - operators who break locks and change the access rules;
//   - clients, with or without identities, that pipeline requests for one grant and guess tokens,
//     including those of grants still in flight, and that mix limits, delay releases, watch keys, and request and
//     report scheduled runs.
//
// The checker knows true time. For every reply and every committed entry it verifies that:
//
//   - a reply matches the committed log when it is decided, a request takes effect at most once, and one
//     that is answered Timeout, Busy or Moved never does;
//   - the log order respects real time, tokens increase, and all replicas compute the same results;
//   - only the owning identity renews or releases a grant, and no grant violates the current rules;
//   - holders never outnumber the smallest limit among them, and each gets the lowest free slot;
//   - acquires are granted in queue order, and neither an acquire nor a watcher waits without a reason;
//   - a run is skipped exactly if a committed marker covers it, and a report of success has its marker;
//   - no lease or delayed release expires early, by true time or by its client's deadline; without faults it expires at most
//     250 ms late; and waits time out on schedule;
//   - once the faults stop, every request is answered or its session closed, and no state is left behind.
//
// To run many seeds, or to replay one with a trace:
//
//	go test -tags hashicorpmetrics -run 'TestSimulation$' -v ./cluster/frontend -sim.seeds 1000000
//	go test -tags hashicorpmetrics -run 'TestSimulation$' -v ./cluster/frontend -sim.seed 4097
//
// A seed replays only if the sequencer is deterministic, so its output must never depend on map iteration
// order (TestSimulationReplays).
package frontend
