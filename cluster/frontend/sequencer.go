package frontend

import (
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// sequencer owns all state that only a leader has: queues, timers, what is
// being built, what is proposed and not yet applied. One goroutine runs its
// methods; none of them blocks. Time comes in as an argument, so that a
// simulation can drive it.
type sequencer struct {
	cfg        Config
	replicated Log
	table      *fsm.Table
	stats      *counters
	log        *slog.Logger
	// settled is called, from any goroutine, with the fate of an entry.
	settled func(*entry, fsm.Result, error)

	leading bool
	epoch   uint64
	// overtaken: the table has entries of a later epoch, whose outcomes nobody tells here. Follow is about to come.
	overtaken bool
	clock     leaderClock
	moment                  // of the latest look
	stamped   time.Duration // monotonic time of the latest stamp
	retryAt   time.Duration // monotonic; nothing is proposed before it

	keys     map[string]*keyState
	recent   recentKeys
	keeping  map[uint64]keepEnd // by token: the latest keep in flight
	unused   []*waiter          // see newWaiter
	waits    waitHeap
	ops      []fsm.Op // built, not yet proposed
	recs     []record // what each of ops is for
	spare    []record // room for those of an entry; empty
	encoded  []byte   // room to encode an entry: only then is its length known
	built    uint64   // operations ever
	loans    []loan   // of those among ops, in their order
	expiring int      // expiries among ops
	flying   int      // entries of this epoch proposed and not settled
	proposed uint64   // entries ever
	// missing is the number of the first entry that the log has not taken while others were in flight. Nothing is
	// proposed until it is known what became of those. With one entry at a time there are none.
	missing uint64
	grants  int // grants built or proposed and not settled, this epoch
	sitting []*waiter
	dirty   []*session
	lapsed  []lapse // the latest expiries, for operators

	returning returning
}

// record says what one operation of an entry is for.
type record struct {
	kind   fsm.Kind
	joined bool      // belongs in the same entry as the operation before it
	stray  bool      // a release or keep of a token that should not be the key's
	key    *keyState // nil for a tick
	wait   *waiter   // of a grant
	sess   *session  // of a release or keep that a client asked for
	owner  uint64    // its correlation number
	token  uint64    // of a release or keep

	told  func(error) // of a release that an operator asked for: how it went
	ended *fsm.Grant  // of an expiry: the grant that it ends
}

// entry is one proposed log entry.
type entry struct {
	epoch  uint64
	number uint64 // sequencer.proposed with it
	sealed moment // of its stamp
	recs   []record
	faulty bool // it could not be written, and must not come again
}

// clients is how many clients wait for the entry.
func (e *entry) clients() (n int) {
	for i := range e.recs {
		if e.recs[i].wait != nil || e.recs[i].sess != nil {
			n++
		}
	}
	return n
}

func newSequencer(cfg Config, table *fsm.Table, log Log, stats *counters, settled func(*entry, fsm.Result, error)) *sequencer {
	return &sequencer{
		cfg: cfg, replicated: log, table: table, stats: stats, log: cfg.Logger, settled: settled,
		keys: make(map[string]*keyState), keeping: make(map[uint64]keepEnd),
		recent: recentKeys{ring: make([]*keyState, keptKeys)},
	}
}

// look reads the clocks once for all that is decided until the next look.
func (q *sequencer) look(at moment) {
	q.moment = at
	if !q.leading {
		return
	}
	if q.flying == 0 && q.table.Len() == 0 {
		q.clock.skip(at)
	}
	q.clock.now(at)
	q.overtaken = q.table.Epoch() != q.epoch
}

// finish proposes what can be proposed and lets the sessions write.
func (q *sequencer) finish() {
	if q.leading {
		q.endWaits()
		q.expire()
		q.tick()
		for len(q.ops) > 0 && q.flying < q.cfg.MaxEntriesInflight && q.missing == 0 && !q.lingers() {
			q.propose()
		}
	} else {
		q.moveSitting()
	}
	q.repay()
	for i, s := range q.dirty {
		s.dirty = false
		s.out.flush()
		q.dirty[i] = nil
	}
	q.dirty = q.dirty[:0]
	q.stats.waiters.Store(int64(len(q.waits)))
	q.stats.queue.Store(int64(len(q.ops)))
}

// lingers says that what is to be proposed had better wait for what is about to come.
func (q *sequencer) lingers() bool {
	return q.flying == 0 && (q.mono < q.retryAt || q.mono < q.returning.until() && q.hasRoom())
}

// hasRoom says that the next entry takes all that there is, and more.
func (q *sequencer) hasRoom() bool {
	n, size := q.batch()
	return n == len(q.ops) && n < q.cfg.MaxBatchOps && size < maxEntryBytes
}

// full says that no more input should be taken for now.
func (q *sequencer) full() bool { return len(q.ops) >= 2*q.cfg.MaxQueue }

// nextWake is the monotonic time at which there is something to do without any
// input, and whether there is such a time.
func (q *sequencer) nextWake() (time.Duration, bool) {
	if !q.leading {
		return q.mono + sittingPoll, len(q.sitting) > 0
	}
	wake, ok := time.Duration(0), false
	earlier := func(t time.Duration) {
		if !ok || t < wake {
			wake, ok = t, true
		}
	}
	if len(q.waits) > 0 {
		earlier(q.waits[0].waitEnd)
	}
	if len(q.ops) > 0 && q.lingers() {
		earlier(max(q.returning.until(), q.retryAt))
	}
	if deadline, some := q.table.NextDeadline(); some {
		if q.flying == 0 && len(q.ops) == 0 {
			earlier(max(q.stamped+q.cfg.TickInterval, q.retryAt))
		}
		earlier(q.mono + lookInterval)
		// A deadline that has passed is either being seen to, and then the
		// settling of that entry wakes us, or put off until a known time.
		if at := max(q.clock.at(deadline), q.retryAt); at > q.mono {
			earlier(at)
		}
	}
	return wake, ok
}

// maxEntryBytes is about how long an entry gets. The log is kept by the number of entries, and sent by it:
// with long keys, full ones would fill disks that have room for any number of others.
const maxEntryBytes = 128 << 10

// batch is how many operations the next entry takes, and about how many bytes.
func (q *sequencer) batch() (n, size int) {
	for ; n < len(q.ops) && (n < q.cfg.MaxBatchOps && size < maxEntryBytes || q.recs[n].joined); n++ {
		op := &q.ops[n]
		size += len(op.Key) + len(op.Label) + len(op.Addr) + len(op.Identity) + 32 // more than the rest takes
	}
	return n, size
}

// propose seals one entry and hands it to the log.
func (q *sequencer) propose() {
	n, _ := q.batch()
	q.proposed++
	for i := range q.ops[:n] {
		switch op := &q.ops[i]; op.Kind {
		case fsm.KindExpire:
			q.expiring--
		case fsm.KindKeep:
			q.sealKeep(op)
		}
	}
	e := &entry{epoch: q.epoch, number: q.proposed, sealed: q.moment, recs: append(q.spare, q.recs[:n]...)}
	q.spare = nil
	var err error
	q.encoded, err = fsm.AppendEntry(q.encoded[:0], &fsm.Entry{Epoch: q.epoch, Stamp: q.clock.cluster, Ops: q.ops[:n]})
	q.ops = shift(q.ops, n)
	q.recs = shift(q.recs, n)
	q.flying++
	q.stamped = q.mono
	if err != nil {
		// Every operation was checked when it was read, so this is a bug; the
		// entry was not appended, and is answered as such.
		e.faulty = true
		q.log.Error("log entry could not be encoded", "err", err)
		go q.settled(e, fsm.Result{}, fsm.ErrNotExecuted)
		return
	}
	q.stats.entries.Add(1)
	q.stats.batched.Add(uint64(n))
	q.replicated.Propose(slices.Clone(q.encoded), func(res fsm.Result, err error) { q.settled(e, res, err) })
}

// shift drops the first n elements and lets go of what they refer to.
func shift[T any](s []T, n int) []T {
	clear(s[:n])
	if n == len(s) {
		return s[:0]
	}
	return s[n:]
}

// add appends one operation to what will be proposed.
func (q *sequencer) add(op fsm.Op, r record) {
	r.kind = op.Kind
	if r.key != nil && !r.stray {
		r.key.inflight++
	}
	if op.Kind == fsm.KindExpire {
		q.expiring++
	}
	q.built++
	q.ops = append(q.ops, op)
	q.recs = append(q.recs, r)
	q.returning.came(q.mono)
}

// grant proposes the acquire w, which must not be queued.
func (q *sequencer) grant(w *waiter, joined bool) {
	w.key.holder = granting
	w.strays = w.sess.strays
	q.grants++
	q.add(fsm.Op{
		Kind: fsm.KindGrant, Key: w.key.key, Owner: w.owner, Lease: time.Duration(w.lease) * time.Second,
		Label: *w.sess.label.Load(), Addr: w.sess.addr, Identity: w.sess.who,
	}, record{key: w.key, wait: w, joined: joined})
}

// grantHead proposes the first in the queue of a key that is, or is about to
// be, free. joined puts the grant into the entry that makes the key free.
func (q *sequencer) grantHead(k *keyState, joined bool) {
	w := k.head
	q.dequeue(w)
	q.grant(w, joined)
}

// aim completes what a release or keep of one exact grant is for. One that the
// prediction has no such grant for is a stray: it should change nothing, and
// does not count as the key being busy, or anybody could put off its expiry.
func (q *sequencer) aim(key string, token uint64, r record) record {
	k := q.state(key)
	r.key, r.stray = k, token != k.holder || token == 0 || token == granting || !q.owns(r.sess, key)
	return r
}

// predict makes the prediction of a key that nothing is on its way for.
func (q *sequencer) predict(k *keyState) {
	now := k.left
	if !now.known || q.overtaken {
		g, _ := q.table.Lookup(k.key)
		now = standing{token: g.Token, deadline: g.Deadline}
	}
	k.holder = 0
	if now.deadline > q.clock.cluster {
		k.holder = now.token
	}
}

// rest lets go of the state of a key that the table alone can speak for, and sees
// to it that no key stays free while somebody waits for it.
func (q *sequencer) rest(k *keyState) {
	switch {
	case k.inflight > 0:
	case k.n == 0:
		q.drop(k)
	default:
		if q.predict(k); k.holder == 0 {
			q.grantHead(k, false)
		}
	}
}
