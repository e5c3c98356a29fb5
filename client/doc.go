// Package client is the official Go client for holdfast, a replicated lock service.
//
// [Open] connects to the cluster's leader. [Client.Do] waits for a key, and holds it while a function runs:
//
//	cl, err := client.Open(ctx, []string{"10.0.0.1:7420", "10.0.0.2:7420", "10.0.0.3:7420"})
//	if err != nil {
//		return err
//	}
//	defer cl.Close()
//
//	return cl.Do(ctx, "nightly-report", func(ctx context.Context) error {
//		return report(ctx, client.Token(ctx)) // ctx is also cancelled if the lock may be lost
//	}, client.WithWait(30*time.Second))
//
// [Client.Acquire] returns a [Lock], which is renewed in the background until it is released or lost.
// [Client.Campaign] runs a leader election.
// [Client.Submit] starts an acquire without blocking, for programs with thousands in flight. [OpenSharded]
// distributes keys over several clusters. [Client.AcquireAll] takes several keys without deadlock.
//
// Options turn the same acquire into a semaphore ([WithLimit]), a read lock ([WithShared]) or a job that runs
// once ([WithAtLeast]). [Client.Holders] and [Client.Watch] show who holds a key, with the value that each
// holder has attached ([WithValue]). [WithAtMost] takes the key from a job that hangs.
//
// Clients and Locks are safe for concurrent use. Locks are not reentrant: two acquires of one key exclude
// each other even on the same Client. Leases are rounded up to whole seconds on the wire.
//
// # Errors
//
// An acquire has one of three outcomes, which [errors.Is] distinguishes:
//
//   - nil: the lock was granted.
//   - [ErrTimeout], [ErrBusy], [ErrRefused], [ErrUnavailable], [ErrClosed] or the context's error: the lock
//     was definitely not granted. [WithRetry] describes the one exception, in which the caller does not hold it either.
//   - [ErrIndeterminate]: the request may have reached the server, and the outcome is unknown. Do not enter
//     the critical section. If the lock was granted, the client tries to release it in the background;
//     failing that, the key stays locked until the lease expires ([Error.TakenUntil]).
//
// These errors have the type [*Error], which also says whether the connection or the client failed.
//
// # Leases
//
// The client considers a lock lost before the cluster lets its lease expire. It measures the lease from
// before the request was sent and subtracts a margin for clock drift and late timers: a tenth of the lease,
// at most 500 ms plus 0.1 % of the part beyond 255 s. At that deadline [Lock.Lost] is closed and
// [Lock.Context] is cancelled.
//
// An unanswered renewal does not lose the lock. The client retries, following leader changes, until the
// deadline. [Hooks] distinguish a lock in jeopardy from a lost one. A lock that is found expired is not
// released automatically, so the rest of the server-side lease protects its holder while it stops.
// A holder that has not been told of the loss does not stop, so the client goes on renewing its grant; see [Lock].
//
// On Linux, macOS and Windows the client's clock keeps running during a suspend. After a suspend or a process
// pause, Lost and Context react within 250 ms, and [Lock.Err] is accurate immediately. If a sandbox denies
// clock_gettime, the client falls back to Go's clocks and logs one warning (see [WithLogger]). It then
// treats a forward step of the wall clock as a suspend, which may end locks early, and the margin is a full
// tenth of the lease.
//
// # Fencing
//
// A lease alone cannot guarantee that a former holder has stopped:
//
//   - A write may already be in flight when the lock is lost.
//   - All clocks of a virtual machine stop while its host pauses it. On systems other than those three, they
//     may also stop during a suspend.
//   - An operator can break a lock, and another process can release it by its token. The holder finds out at
//     its next renewal.
//
// So pass [Lock.Token] to the protected resource. Tokens increase with every grant, and a resource that
// remembers the highest one can reject a former holder. Package
// [github.com/holdfast-lock/holdfast/client/fence] implements that check, and those for semaphores and
// read/write locks.
//
// # Connections and retries
//
// The client keeps a connection to every endpoint, and sends requests only to the one that has confirmed that it is
// the leader. A new leader announces itself on its connection, so a leader change needs no handshake. The client
// pings a busy connection after 250 ms without a reply, and looks for another leader after 100 ms and two round
// trips more. It closes the connection once it has found a later leader, or after 5 s.
// Releases, renewals and queries are retried on another connection. An acquire is retried only if it was
// definitely not executed: none of its bytes were sent, or the server redirected it.
//
// A waiting acquire is therefore indeterminate if its leader or its connection fails. [Client.Do],
// [Client.Campaign] and acquires with [WithRetry] then start a new attempt, with a new owner, for the rest
// of the wait. Waiters that return to a new leader within 5 s keep their order.
//
// # Memory images
//
// Processes that are restored from one memory image, as with CRIU or a snapshot of a virtual machine, are
// independent clients, because every acquire reads its owner from the kernel. Take the image while no lock is held
// and no acquire is in progress, or every copy takes those for its own.
//
// # Cluster identity
//
// Every node presents its cluster's name and ID in the handshake. The client sends no request to a node that
// belongs to another cluster than the node that redirected to it, or than [WithClusterName] names, and it
// rejects endpoints that belong to different clusters; see [ErrWrongCluster]. To compare them, [Open] waits up
// to 200 ms for endpoints that have not answered yet. If the endpoints later present a new ID, as after a
// recovery, the client logs that and uses the new cluster. Its locks stay held if the new cluster has the
// same name and accepts their renewals.
//
// # Old nodes
//
// The client needs nodes of release 0.20 or later. It sends no request to a node that the handshake shows to be too
// old, and fails with [ErrRefused] and [ErrUnsupported] if all nodes are.
package client

// Implementation notes.
//
// # Path of a request
//
//	Acquire/Release/...  ->  call  ->  session.out  ->  writer  ->  server
//	                          ^                                      |
//	          collect/await   +----  session.pending  <-  reader  <--+
//
// Every request is a call, named k throughout; acquire.go has the states of an acquire. Acquire is Submit followed by
// Ticket.collect; Do and Campaign are Acquire followed by Lock.run. Each decision is made in one place:
//
//   - session.encode computes the wait on the wire and enforces the send deadline, just before Write.
//   - call.append chooses between the version 1 and version 2 frames.
//   - session.finish decides whether a request was sent, from the byte count that Write returned.
//   - discovery.Finder decides when to dial and probe, verifier which nodes to accept, and diagnosis when to give
//     up. The connector runs their search: the nodeDialer makes the connections, the admitter turns those into
//     sessions, and the addrTracker records the results.
//   - session.promote and session.demote decide which session carries calls.
//   - session.dispatch matches replies. A reply that does not fit its request ends the session.
//   - Ticket.collect checks a grant against the deadline, the context, the lease and Close. An acquire whose
//     context is done is never delivered, even if its grant has arrived.
//   - acquisition.checkReplyDeadline aborts the session of an acquire that is unanswered at its deadline.
//   - acquisition.endAttempt decides whether an indeterminate acquire gets a new attempt, and how it is reported.
//   - orphan.handleReply is the only place that releases a grant which the client did not receive.
//   - Lock.checkExpiry decides whether a lease is still valid, on access and from the lock's timer.
//
// # How a call ends
//
// A call goes from waiting (for a session) through queued (on one) to possiblySent, and an acquire on to granted. It
// ends in one of nine ways, each with its own function:
//
//	way            from             function                    result
//	1 rejected     not submitted    call.reject                 ErrRefused, ErrClosed, ErrNotHeld or the context's error
//	2 unsent       waiting, queued  call.settleUnsent           a definite error, such as ErrUnavailable
//	3 answered     possiblySent     session.dispatch            success (except for an acquire), ErrRefused or ErrNotHeld
//	4 not granted  possiblySent     call.settleUngranted        ErrTimeout, ErrBusy, or why the caller gave up
//	5 unanswered   possiblySent     call.settleUnanswered       ErrIndeterminate; ErrUnavailable for a read
//	6 dropped read possiblySent     Client.dropCall             why it was dropped
//	7 delivered    granted          Ticket.collect              a Lock
//	8 discarded    granted          acquisition.discardGrant    ErrIndeterminate
//
// Their causes are:
//
//  1. The arguments are invalid, the context is done, the client is closed, or the lock to release or renew has ended.
//     Client.roundTrip and Lock.keepNow return such errors directly.
//  2. The send deadline has passed, the caller has given up, the client is closed, the lock to renew has ended, the
//     session cannot carry the request (session.rejectUnsendable), the search for a leader has found a
//     misconfiguration, or there were too many redirects. A redirected request counts as unsent, and so does an acquire
//     between attempts. A release or renewal ends as in 5 instead if an earlier attempt of it went unanswered.
//  3. The leader has executed or refused the request, or has replied that the token is not held. Except for an acquire,
//     that may be the reply to an earlier attempt (overdueAttempt).
//  4. The leader has replied Timeout or Busy.
//  5. For an acquire, its session has ended, or it has aborted that session at its deadline. Other calls are sent again
//     after the end of a session, and end this way at their deadline, or if a release or renewal is dropped.
//  6. The caller of a query, ping or holders request has given up, or Close has ended a holders request.
//  7. The grant has passed the final check.
//  8. The grant is too late, its cluster was replaced, a renewal before delivery has failed, the caller has
//     given up, or the client is closed. The client releases the grant.
//
// All but the first lead to call.settle, and from there to call.conclude, which records the outcome and wakes the
// caller. For an acquire they end only the attempt, and acquisition.endAttempt decides what follows:
//
//	the attempt is       and                              then
//	indeterminate        mayRetry holds                   backingOff, and a new attempt
//	timed out            an earlier one is indeterminate  confirming, and ErrTimeout once the leader has shown that no
//	                                                      earlier attempt holds the key; otherwise ErrIndeterminate
//	any other failure    an earlier one is indeterminate  ErrIndeterminate (endUnconfirmed)
//	anything else                                         its result is that of the call (endAcquire)
//
// In two cases the caller returns with ErrIndeterminate before its call ends. An acquire whose cancel is unanswered
// stays on its session, so that a late grant is released (acquisition.checkReplyDeadline). A release goes on after its
// context is done, unless a gateway relays it (Client.await).
//
// # Concurrency
//
// Client.mu guards all calls, sessions, locks and timers. It is never held across blocking I/O or calls into user
// code. Closing a connection and cancelling a context are deferred to Client.unlock. Hooks and the logger
// run on their own goroutine, so that a blocked one delays no lock. One scheduler goroutine and one heap hold
// every deadline, so a pending acquire or a held lock costs no goroutine and no runtime timer.
//
// # Times
//
//	send deadline of an acquire   start + wait (start + 5 s if the wait is 0)
//	deadline of an acquire        start + wait + 5 s
//	lease deadline of a grant     time of send + waited_ms + lease - margin
//	lease deadline of a renewal   time of send + lease - margin (also of a grant after a wait over 255 s)
//	end of a delayed release      call of ReleaseAfter + delay, or arrival of the grant + WithAtLeast
//	Error.TakenUntil              arrival of the grant + lease; without a reply, the end of the
//	                              wait that was sent (or of its session, if later) + lease
//
// The lease deadline is based on the earliest possible expiry, and TakenUntil on the latest.
//
// # Resharding
//
// A moving key cannot be acquired at all (see Shards). Acquiring it in both clusters would also be exclusive,
// but their tokens are not comparable: a holder could get a lower token than its predecessor and be fenced
// off.
//
// rules_test.go lists each rule that the protocol sets for a client, with the tests that enforce it.
