package storage

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Hook injects faults in tests. It is called before (after is false) and after each storage operation; n
// numbers the operations from 1. It may block, and an error that it returns becomes the operation's.
type Hook func(op Op, n uint64, after bool) error

// snapshotTimeoutFactor multiplies Options.Timeout for calls that fsync or read a whole snapshot at once.
// Raft makes those on a background goroutine.
const snapshotTimeoutFactor = 10

var errStoreClosed = errors.New("store is closed")

// failStop makes the first storage fault final. A fault is an error, a panic, or a call that exceeds its
// timeout. The node reports it and must exit.
//
// Raft's own handling is not enough. It continues as a follower after some failed writes, panics on others,
// and stays leader forever while a call hangs. Retrying is unsafe too, because the kernel marks pages clean
// after a failed fsync.
//
// A raft goroutine whose call failed, or that calls afterwards, is ended with runtime.Goexit. Raft's
// deferred cleanup runs, its panics do not, and nothing more is written.
type failStop struct {
	timeout time.Duration
	onFail  func(error) // called at most once, must not block
	hook    Hook        // nil outside tests

	fsyncs   fsyncTimes
	progress progress

	calls  atomic.Uint64 // numbers the operations for hook
	inRaft atomic.Bool   // callers are raft's goroutines
	// starting is set while raft.NewRaft runs. A corrupt snapshot whose entries the log still has is then no fault,
	// because raft falls back to the previous one.
	starting atomic.Bool
	closed   atomic.Bool // set by Store.Shutdown
	once     sync.Once   // calls onFail
	tripped  atomic.Bool // a fault has occurred
}

// trip records a fault, and reports it if it is the first.
func (g *failStop) trip(err error) {
	if g.closed.Load() {
		return // a call was still in flight when the store was closed; nothing was lost
	}
	g.tripped.Store(true)
	g.once.Do(func() { g.onFail(err) })
}

// okOrNotFound reports whether err is a normal result rather than a fault.
func okOrNotFound(err error) bool {
	return err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, raftboltdb.ErrKeyNotFound)
}

// endCaller ends the calling goroutine if it is one of raft's.
func (g *failStop) endCaller() {
	if g.inRaft.Load() {
		runtime.Goexit()
	}
}

// run executes one storage operation under the I/O watchdog, and trips on a fault.
func (g *failStop) run(op Op, limit time.Duration, fn func() error) error {
	if g.tripped.Load() || g.closed.Load() {
		g.endCaller()
		return errStoreClosed
	}

	w := g.startWatchdog(op, limit)
	work := g.progress.ofStorageCall(op)
	work.begin()
	err := g.try(op, fn)
	work.end()
	w.stop()

	if !okOrNotFound(err) {
		err = fmt.Errorf("storage: %s: %w", op, withRemedy(err))
		g.trip(err)
	}

	// Shutdown does not wait for a call that hangs. If such a call resumes, it gets an error from the closed store,
	// on which raft would panic.
	if g.tripped.Load() || g.closed.Load() {
		g.endCaller()
	}
	return err
}

// watchdogSteps is the number of steps in which a timeout is counted. A process pause (SIGSTOP, a frozen
// VM) then costs one step however long it lasts, and is not blamed on the disk.
const watchdogSteps = 6

// watchdog reports a fault unless it is stopped within limit.
type watchdog struct {
	guard *failStop
	op    Op
	limit time.Duration

	mu    sync.Mutex
	timer *time.Timer // guarded by mu
	steps int         // guarded by mu; steps remaining, 0 = stopped
}

func (g *failStop) startWatchdog(op Op, limit time.Duration) *watchdog {
	w := &watchdog{guard: g, op: op, limit: limit, steps: watchdogSteps}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(limit/watchdogSteps, w.step)
	return w
}

// step runs each time the timer fires. It restarts the timer, or reports the fault after the last step.
func (w *watchdog) step() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.steps == 0 {
		return
	}

	w.steps--
	if w.steps > 0 {
		w.timer.Reset(w.limit / watchdogSteps)
		return
	}
	w.guard.trip(fmt.Errorf("storage: %s: no result after %v: the data directory's disk hangs", w.op, w.limit))
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps = 0
	w.timer.Stop()
}

// try calls fn between the two calls of the hook. It turns a panic into an error, including a fault on an
// unreadable page of bbolt's memory map. Unlike run, it has no timeout and never trips.
func (g *failStop) try(op Op, fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer recoverInto(&err)

	n := g.calls.Add(1)
	if g.hook != nil {
		if err := g.hook(op, n, false); err != nil {
			return err
		}
	}
	err = fn()
	if g.hook != nil && okOrNotFound(err) {
		if hookErr := g.hook(op, n, true); hookErr != nil {
			return hookErr
		}
	}
	return err
}

// recoverInto turns a panic of a store into an error. It must be deferred.
func recoverInto(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("the file is corrupt or unreadable: %v", r)
	}
}

// failStopLog is a raft.LogStore whose faults are final.
type failStopLog struct {
	guard *failStop
	store *checksumStore
}

func (l failStopLog) FirstIndex() (index uint64, err error) {
	err = l.guard.run(OpFirstIndex, l.guard.timeout, func() (err error) {
		index, err = l.store.FirstIndex()
		return err
	})
	return index, err
}

func (l failStopLog) LastIndex() (index uint64, err error) {
	err = l.guard.run(OpLastIndex, l.guard.timeout, func() (err error) {
		index, err = l.store.LastIndex()
		return err
	})
	return index, err
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l failStopLog) IsMonotonic() bool { return l.store.IsMonotonic() }

func (l failStopLog) GetLog(index uint64, log *raft.Log) error {
	return l.guard.run(OpReadEntry, l.guard.timeout, func() error { return l.store.GetLog(index, log) })
}

func (l failStopLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l failStopLog) StoreLogs(logs []*raft.Log) error {
	defer l.guard.fsyncs.log.ObserveSince(time.Now())
	defer l.guard.fsyncs.latest.begin(l.guard.fsyncs.perAppend).end()
	return l.guard.run(OpAppend, l.guard.timeout, func() error { return l.store.StoreLogs(logs) })
}

// deleteChunk is the most entries in one deletion. A deletion holds the store's write lock, so a long one
// would stall appends.
const deleteChunk = 8 << 10

// DeleteRange deletes lo..hi. A prefix, or the whole log, is deleted in chunks from the lowest index, so
// that a crash in between leaves no gap. A suffix (a conflict with a new leader) is deleted in one
// transaction.
func (l failStopLog) DeleteRange(lo, hi uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}

	isPrefix := lo <= first
	for isPrefix && hi-lo >= deleteChunk {
		if err := l.deleteOnce(lo, lo+deleteChunk-1); err != nil {
			return err
		}
		lo += deleteChunk
	}
	return l.deleteOnce(lo, hi)
}

func (l failStopLog) deleteOnce(lo, hi uint64) error {
	return l.guard.run(OpDelete, l.guard.timeout, func() error { return l.store.DeleteRange(lo, hi) })
}

// AttachRaft must be called on the goroutine that calls raft.NewRaft, and started when that returns.
// From now on a storage fault ends the calling goroutine. Until started is called, a snapshot that cannot
// be opened is not a fault, because raft falls back to the previous one.
func (s *Store) AttachRaft() (started func()) {
	s.guard.inRaft.Store(true)
	s.guard.starting.Store(true)
	return func() { s.guard.starting.Store(false) }
}
