package frontend

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// sequencer owns all leader-only state: wait queues, timers, the batch being built and the entries in
// flight. Its methods run on one goroutine and never block. Time is passed in (advanceClock), so that
// the simulation can drive it.
type sequencer struct {
	cfg        Config
	replicated Log
	table      *fsm.Table
	stats      *counters
	log        *slog.Logger
	// onResult is called, from any goroutine, with the commit outcome of an entry.
	onResult func(*entry, fsm.Result, error)

	node      uint64 // random; identifies this process in the answer to a probe
	timestamp        // time of the latest advanceClock
	leading   bool

	// Set when a term begins (lead).
	epoch       uint64
	clock       leaderClock
	ledAt       time.Duration // monotonic time at which the term began
	tokenAtLead uint64        // the table's token counter at that time
	announcedAt time.Duration // monotonic time by which the term has been announced to every subscriber
	announcing  bool          // the term's first round of announcements is in progress
	proposedAt  time.Duration // monotonic time of the latest proposal
	retryAt     time.Duration // monotonic; nothing is proposed before it

	// Discarded when a term ends (follow).
	pendingOps
	termState

	// The waiters. The end of a term moves each one from waits to redirects.
	waits      waitHeap
	tentative  int // acquires in waits with that flag
	watchers   watchers
	redirects  []*waiter     // were queued when a term ended, and have yet to be answered Moved
	redirectAt time.Duration // monotonic: when their next batch is due

	lineages lineages // tokens never repeat, so they outlast a term

	// Totals over all terms.
	arrivals uint64 // waiters created for acquires
	built    uint64 // operations built
	proposed uint64 // entries proposed

	// Caches and buffers.
	keyCache    keyCache
	freeWaiters []*waiter // free list for newWaiter
	spareRecs   []record  // empty buffer for the next entry's records
	entryOps    []fsm.Op  // scratch buffer for the operations of an entry
	encoded     []byte    // scratch buffer: an entry's size is known only after encoding

	admission    admission
	linger       linger
	renewalsAt   time.Duration // monotonic; an entry of nothing but renewals is not proposed before it
	reservations []reservation // quota held by operations in ops, in order
	reconnect    reconnectPause
	probes       heldProbes
	announcer    announcer
	dirty        []*session // those with replies that flush has yet to send

	// For operators.
	expiries   []expiry // the latest expiries, for View
	contention activity.Contention
	expiryLog  expiryLog
	busyLogs   [limitCount]busyLog
}

// pendingOps holds the operations of the current term that are built and not yet proposed. Grants are not among them,
// because admission builds those when it closes an entry.
type pendingOps struct {
	ops       []fsm.Op
	recs      []record // parallel to ops
	expiring  int      // expiries among ops
	renewing  int      // keeps among ops
	successes int      // reports of success among ops
}

// termState is the rest of the state that is valid for one term of leadership only. resetTerm discards all of it, so
// an entry that is resolved after its term has ended must not be subtracted from its counts.
type termState struct {
	keys          map[string]*keyState
	listedKeys    []*keyState // the keys that admission must decide, in FIFO order
	earlyHandoffs earlyHandoffs
	grantPause    grantPause

	accounts   map[string]*account // by identity
	reserved   int                 // bytes reserved by waiters, watchers and unresolved grants
	valueBytes int                 // total length of the values of queued acquires and unresolved grants

	inflight       int                       // entries that are proposed and unresolved
	grants         int                       // grants in those entries
	renewals       map[uint64]pendingRenewal // by token: the latest renewal in flight
	expiryTokens   map[uint64]bool           // the tokens of unresolved expiries
	replacedTokens map[uint64]bool           // the tokens that unresolved regrants replace
	// firstRejected is the number of the first entry that the log rejected while other entries were in
	// flight, or 0. Nothing is proposed until those are resolved. It is always 0 if MaxEntriesInflight
	// is 1.
	firstRejected uint64
}

// record holds what the sequencer needs to resolve one operation of an entry.
type record struct {
	kind  fsm.Kind
	key   *keyState // nil for a tick or a pause
	wait  *waiter   // grant: the acquire to answer
	sess  *session  // release or keep: the requesting session, if any
	owner uint64    // release or keep: the request's correlation number
	token uint64    // all but grants and ticks

	orphan       bool   // release: the grant's reply was lost
	graceful     bool   // release: its delay must cover the lease
	periodic     bool   // keep: linger ignores it; decided on arrival, so that both of linger's counts agree
	shortens     bool   // keep: it may end the lease sooner
	result       uint32 // release: the result of the holder's job, for the audit note; 0 if there is none
	leaseVersion uint64 // keep that shortens: the version that the lease must still have

	success      *success // release: it is a report of success
	note         *fsm.Op  // release: it has no token, and only follows this note
	grantsMarker bool     // the last operation for the marker of a report

	successor *fsm.Op // keep of a regrant: the grant that replaces the renewed one, without its lease
	replaces  uint64  // grant of a successor: the token that it replaces

	notify   func(error) // release or pause by an operator: receives the result
	brokenBy string      // release by an operator: its author, for the audit note
	expired  *fsm.Grant  // expiry: the grant that it ends
}

// voidToken matches no grant, because no grant has token 0. The sequencer voids a pending keep or release by giving it
// this token. The operation keeps its place in the entry and has no effect, and its request is answered Not held.
const voidToken = 0

// entry is one proposed log entry.
type entry struct {
	epoch       uint64
	number      uint64    // value of sequencer.proposed, counting this entry
	stampedAt   timestamp // when the batch was closed and timestamped
	recs        []record
	unencodable bool // encoding failed, so its operations must not be retried
}

// returningClients returns the number of client requests that wait for the entry, other than periodic renewals.
func (e *entry) returningClients() (n int) {
	for i := range e.recs {
		r := &e.recs[i]
		hasClient := r.wait != nil || r.sess != nil
		if hasClient && !r.periodic {
			n++
		}
	}
	return n
}

func newSequencer(cfg Config, table *fsm.Table, log Log, stats *counters, onResult func(*entry, fsm.Result, error)) *sequencer {
	return &sequencer{
		cfg:        cfg.withDefaults(),
		replicated: log,
		table:      table,
		stats:      stats,
		log:        cfg.Logger,
		onResult:   onResult,
		node:       rand.Uint64(),
		termState: termState{
			keys:           make(map[string]*keyState),
			accounts:       make(map[string]*account),
			renewals:       make(map[uint64]pendingRenewal),
			expiryTokens:   make(map[uint64]bool),
			replacedTokens: make(map[uint64]bool),
		},
		keyCache:  keyCache{ring: make([]*keyState, keyCacheSize)},
		announcer: newAnnouncer(),
		reconnect: reconnectPause{log: cfg.Logger},
		admission: admission{ending: make(map[*keyState][]*fsm.Op)},
		watchers: watchers{
			byKey: make(map[string]*waitList),
			few:   pageLane{cache: make(map[pageID]wire.Reply)},
			many:  pageLane{cache: make(map[pageID]wire.Reply)},
		},
	}
}

// advanceClock sets the time used for all decisions until the next call, and advances the leader's clock
// to it.
func (q *sequencer) advanceClock(at timestamp) {
	q.timestamp = at
	if q.leading {
		q.advanceLeaderClock(at)
		q.updateGrantPause()
	}
}

func (q *sequencer) advanceLeaderClock(at timestamp) {
	noDeadlines := q.inflight == 0 && !q.clockMatters() // an entry in flight may hold a grant
	if noDeadlines {
		q.clock.skip(at)
	} else {
		q.reconnect.holdClock(&q.clock)
	}
	q.clock.advance(at)
	q.reconnect.endIfOver(at.mono)
}

// flush ends one iteration of the sequencer's loop: it handles timeouts and expiries, proposes as many
// entries as allowed and flushes the sessions' replies.
func (q *sequencer) flush() {
	if q.leading {
		q.resumeHandoffs()
		q.timeOutWaiters()
		q.expire()
		q.tick()

		for q.pending() && q.mayPropose() && !q.shouldDelay() {
			q.propose()
			q.tick() // admission may have found nothing to propose
		}
	} else {
		q.pollRedirects()
	}

	q.answerHeldProbes()
	q.announce()
	q.trackAnnouncement()
	q.summarizeExpiries()
	q.answerWatchers()
	q.releaseReservations()

	for _, s := range q.dirty {
		s.dirty = false
	}
	flushAll(q.dirty)
	q.dirty = shift(q.dirty, len(q.dirty))

	q.stats.waiters.Store(int64(q.queuedAcquires()))
	q.stats.reserved.Store(int64(q.reserved))
	q.stats.watchers.Store(int64(q.watchers.n))
	q.stats.queue.Store(int64(len(q.ops) + q.tentative))
}

// pending reports whether there may be something to propose.
func (q *sequencer) pending() bool { return len(q.ops) > 0 || len(q.listedKeys) > 0 }

// mayPropose reports whether the entries in flight allow another one.
func (q *sequencer) mayPropose() bool {
	if q.successes > 0 { // see successes.go
		return q.inflight == 0
	}
	return q.inflight < q.cfg.MaxEntriesInflight && q.firstRejected == 0
}

// shouldDelay reports whether the next proposal should wait, either to back off after a rejected entry
// or to collect a larger batch (see linger and renewalInterval).
func (q *sequencer) shouldDelay() bool {
	if q.inflight != 0 {
		return false
	}
	backingOff := q.mono < q.retryAt
	return backingOff || (q.mono < q.batchUntil() && q.batchHasSpace())
}

// renewalInterval is the shortest time between entries that hold nothing but renewals. A holder renews long
// before its lease ends and does not wait for the reply, so thousands of holders need not cost a commit each.
// Any other operation takes the pending renewals along at once.
const renewalInterval = 10 * time.Millisecond

// collectsRenewals reports whether only renewals are pending, and a timer ends their wait within renewalInterval.
func (q *sequencer) collectsRenewals() bool {
	return q.leading && q.inflight == 0 && q.renewing > 0 && q.onlyRenewals() && q.mono < q.renewalsAt
}

// onlyRenewals reports whether nothing other than renewals is pending.
func (q *sequencer) onlyRenewals() bool {
	return q.renewing == len(q.ops) && len(q.listedKeys) == 0
}

// batchUntil returns the monotonic time until which the pending operations wait for more.
func (q *sequencer) batchUntil() time.Duration {
	if q.onlyRenewals() {
		return max(q.renewalsAt, q.linger.until())
	}
	return q.linger.until()
}

// batchHasSpace reports whether the next entry can hold all pending operations and more.
func (q *sequencer) batchHasSpace() bool {
	n, size := q.batch()
	return n == len(q.ops) && n+q.tentative < q.cfg.MaxBatchOps && size < maxEntryBytes
}

// full reports whether the sequencer should stop taking input (backpressure).
func (q *sequencer) full() bool { return len(q.ops) >= q.cfg.maxPending() }

// nextWake returns the monotonic time at which the sequencer must run even without input, and false if
// there is no such time.
func (q *sequencer) nextWake() (time.Duration, bool) {
	wake, ok := q.announcer.nextWake(q.mono)
	wakeBy := func(t time.Duration) {
		if !ok || t < wake {
			wake = t
			ok = true
		}
	}

	if !q.leading {
		// Redirects and held probes wait for the next leader's address, and nothing signals its arrival.
		if len(q.redirects)+len(q.probes.list) > 0 {
			return q.mono + redirectPoll, true
		}
		return wake, ok
	}

	if len(q.waits) > 0 && q.waits[0].waitEnd != never {
		wakeBy(q.waits[0].waitEnd)
	}
	if q.expiryLog.unlogged() > 0 {
		wakeBy(q.expiryLog.until)
	}
	if q.grantPause.active() {
		wakeBy(q.mono + q.grantPause.left)
	}
	if q.reconnect.active {
		wakeBy(q.reconnect.to)
	}
	if q.watchers.backlogged() {
		wakeBy(q.mono + backlogPoll)
	}
	if len(q.earlyHandoffs.keys) > 0 {
		wakeBy(q.announcedAt + reconnectTime)
	}
	if q.pending() && q.shouldDelay() {
		wakeBy(max(q.batchUntil(), q.retryAt))
	}

	if q.clockMatters() {
		if q.inflight == 0 && !q.pending() {
			wakeBy(q.nextTick())
		}
		wakeBy(q.mono + clockInterval) // a longer sleep could be taken for a process pause
	}
	if deadline, some := q.table.NextDeadline(); some {
		// A deadline in the past needs no timer: either an entry is in flight and its result wakes the
		// sequencer, or the expiry is deferred until retryAt.
		if at := max(q.clock.at(deadline), q.retryAt); at > q.mono {
			wakeBy(at)
		}
	}
	return wake, ok
}

// maxEntryBytes is the approximate size limit of an entry. The log is retained and replicated by entry
// count, so full batches of long keys could otherwise fill a disk that is ample for ordinary entries.
const maxEntryBytes = 128 << 10

// batch returns the number of operations in the next entry and their approximate size in bytes.
func (q *sequencer) batch() (n, size int) {
	for ; n < len(q.ops) && n < q.cfg.MaxBatchOps && size < maxEntryBytes; n++ {
		size += encodedSize(&q.ops[n])
		if successor := q.recs[n].successor; successor != nil {
			size += encodedSize(&q.ops[n]) + encodedSize(successor) // see replaceGrants
		}
		if q.recs[n].success != nil {
			size += 3*encodedSize(&q.ops[n]) + markerBytes
		}
	}
	return n, size
}

// encodedSize returns an upper bound for the size of op in an entry.
func encodedSize(op *fsm.Op) int {
	return len(op.Key) + len(op.Label) + len(op.Addr) + len(op.Identity) + len(op.Value) + 32
}

// propose closes the next batch, appends the grants that admission finds room for, timestamps it and
// proposes it as one entry.
func (q *sequencer) propose() {
	n, _ := q.batch()
	if q.onlyRenewals() {
		q.renewalsAt = q.mono + renewalInterval
	}

	// Finish the operations in log order: a lease or a delay depends on the renewals that precede it.
	for i := range q.ops[:n] {
		op := &q.ops[i]
		switch op.Kind {
		case fsm.KindExpire:
			q.expiring--
			q.noteEnding(q.recs[i].key, op)
		case fsm.KindRelease, fsm.KindBreak:
			if q.recs[i].orphan {
				q.voidReleaseIfAdopted(op)
			}
			if q.recs[i].graceful {
				q.setBreakDelay(op)
			}
			q.noteEnding(q.recs[i].key, op)
		case fsm.KindKeep:
			q.renewing--
			if q.recs[i].successor != nil {
				q.voidRegrantIfEnding(op, q.recs[i].key)
			}
			q.setRenewalLease(op, &q.recs[i], q.proposed+1)
		}
	}

	regrants := q.replaceGrants(n)
	ops, recs := q.appendMarkers(q.entryOps, q.spareRecs, n)

	// The grants come last in the entry, behind the releases and expiries that make room for them.
	q.admit(q.ops[:n])
	ops, recs = q.appendPending(ops, recs, n)
	ops = append(ops, regrants.ops...)
	recs = append(recs, regrants.recs...)
	ops = append(ops, q.admission.ops...)
	if len(ops) == 0 { // only keys were pending, and none of their waiters was granted
		return
	}

	q.proposed++
	e := &entry{epoch: q.epoch, number: q.proposed, stampedAt: q.timestamp}
	e.recs = append(recs, q.admission.recs...)
	q.spareRecs = nil // the entry owns the buffer until resolve returns it
	var err error
	q.encoded, err = fsm.AppendEntry(q.encoded[:0], &fsm.Entry{Epoch: q.epoch, Stamp: q.clock.cluster, Ops: ops})

	q.entryOps = shift(ops, len(ops))
	q.ops = shift(q.ops, n)
	q.recs = shift(q.recs, n)
	q.admission.reset()

	q.inflight++
	q.proposedAt = q.mono
	q.clock.awaitCommit()
	if err != nil {
		// Every operation was validated when it was read, so this is a bug. The entry was not appended,
		// so resolve it as not executed. onResult blocks until this goroutine receives the result.
		e.unencodable = true
		q.log.Error("failed to encode log entry", "err", err)
		go q.onResult(e, fsm.Result{}, fsm.ErrNotExecuted)
		return
	}

	q.stats.entries.Add(1)
	q.stats.batched.Add(uint64(len(e.recs)))
	q.replicated.Propose(slices.Clone(q.encoded), func(res fsm.Result, err error) { q.onResult(e, res, err) })
}

// shift drops the first n elements and zeroes the unused ones for the garbage collector. It moves the rest
// to the front if that is cheap, so that a queue in a steady state keeps its buffer.
func shift[T any](s []T, n int) []T {
	if rest := len(s) - n; rest <= 4*n {
		copy(s, s[n:])
		clear(s[rest:])
		return s[:rest]
	}
	clear(s[:n])
	return s[n:]
}

// add appends an operation other than a grant to the pending batch, and returns the state of its key.
func (q *sequencer) add(op fsm.Op, r record) *keyState {
	r.kind = op.Kind
	r.token = op.Token
	if op.Kind != fsm.KindTick && op.Kind != fsm.KindPause {
		r.key = q.stateFor(op.Key)
	}

	switch op.Kind {
	case fsm.KindExpire:
		q.expiring++
	case fsm.KindKeep:
		q.renewing++
		r.periodic = q.isPeriodicRenewal(&op)
	}

	q.built++
	q.ops = append(q.ops, op)
	q.recs = append(q.recs, r)
	if !r.periodic {
		q.linger.opArrived(q.mono)
	}
	return r.key
}

// isPeriodicRenewal applies linger.isPeriodic to a keep that has just arrived. A keep without a grant is not periodic,
// because nothing shows when its client last had a reply.
func (q *sequencer) isPeriodicRenewal(op *fsm.Op) bool {
	g, ok := q.table.LookupToken(op.Key, op.Token)
	if !ok {
		return false
	}
	leaseStart := g.Deadline - g.Lease
	return q.linger.isPeriodic(q.clock.cluster - leaseStart)
}
