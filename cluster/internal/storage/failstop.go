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

	"github.com/holdfast-lock/holdfast/cluster/internal/latency"
)

// Hook is called around every guarded storage call: before (after=false)
// and after (after=true) it did its work. n counts the calls from 1. It may
// block, and an error it returns is taken as the call's own.
type Hook func(op Op, n uint64, after bool) error

// slowStore is how many times StoreTimeout a call may take that moves a whole
// snapshot: those sync or read all of it in one go, on a background goroutine.
const slowStore = 10

var errStoreClosed = errors.New("store is closed")

// guard stands between raft and the disk. Raft goes on as a follower after a
// failed write, panics on some, and stays leader for ever when a call hangs; a
// kernel marks pages clean after a failed sync. So the first error, panic or
// overlong call trips the guard, for good: the node reports it and must exit.
//
// A raft goroutine whose call failed, or that calls later, is ended on the spot
// (runtime.Goexit): raft's own deferred clean-up runs, its panics do not, and
// nothing is written any more.
type guard struct {
	timeout time.Duration
	fail    func(error) // called at most once, must not block
	hook    Hook        // nil outside tests

	fsyncs   fsyncTimes
	progress progress

	calls  atomic.Uint64
	inRaft atomic.Bool // callers are raft's goroutines
	// starting = raft is looking for a snapshot it can read: a damaged one is then
	// passed over for the one before it.
	starting atomic.Bool
	closed   atomic.Bool
	once     sync.Once
	down     atomic.Bool // tripped
}

// trip reports the first failure.
func (g *guard) trip(err error) {
	if g.closed.Load() {
		return // the store was closed under a straggler; nothing was lost
	}
	g.down.Store(true)
	g.once.Do(func() { g.fail(err) })
}

// benign says that an error is an answer, not a fault.
func benign(err error) bool {
	return err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, raftboltdb.ErrKeyNotFound)
}

// endCaller ends the calling goroutine if it is one of raft's.
func (g *guard) endCaller() {
	if g.inRaft.Load() {
		runtime.Goexit()
	}
}

// do runs one storage call under watch.
func (g *guard) do(op Op, limit time.Duration, fn func() error) error {
	if g.down.Load() || g.closed.Load() {
		g.endCaller()
		return errStoreClosed
	}
	w, work := g.watch(op, limit), g.progress.ofStorageCall(op)
	work.begin()
	err := g.call(op, fn)
	work.end()
	w.stop()
	if !benign(err) {
		err = fmt.Errorf("storage: %s: %w", op, err)
		g.trip(err)
	}
	if g.down.Load() {
		g.endCaller()
	}
	return err
}

// watchSteps is in how many steps a call's limit is counted. A process that was
// paused and goes on (SIGSTOP, a frozen machine) loses one step by it, however
// long the pause was: its disk is not to blame.
const watchSteps = 6

// watch trips the guard if it is not stopped within limit.
type watch struct {
	g     *guard
	op    Op
	limit time.Duration

	mu    sync.Mutex
	timer *time.Timer // guarded by mu
	steps int         // guarded by mu; left to go, 0 = stopped
}

func (g *guard) watch(op Op, limit time.Duration) *watch {
	w := &watch{g: g, op: op, limit: limit, steps: watchSteps}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(limit/watchSteps, w.step)
	return w
}

func (w *watch) step() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.steps == 0 {
		return
	}
	if w.steps--; w.steps > 0 {
		w.timer.Reset(w.limit / watchSteps)
		return
	}
	w.g.trip(fmt.Errorf("storage: %s has taken more than %v: the disk of the data directory hangs", w.op, w.limit))
}

func (w *watch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps = 0
	w.timer.Stop()
}

// call runs fn with the hook around it and turns a panic, also one from a page
// that cannot be read through the memory map, into an error.
func (g *guard) call(op Op, fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the file is damaged or cannot be read: %v", r)
		}
	}()
	n := g.calls.Add(1)
	if g.hook != nil {
		if err := g.hook(op, n, false); err != nil {
			return err
		}
	}
	err = fn()
	if g.hook != nil && benign(err) {
		if herr := g.hook(op, n, true); herr != nil {
			return herr
		}
	}
	return err
}

// guardedLog is a raft.LogStore under guard.
type guardedLog struct {
	g *guard
	s *sealedStore
}

func (l guardedLog) FirstIndex() (i uint64, err error) {
	err = l.g.do(OpFirstIndex, l.g.timeout, func() (err error) { i, err = l.s.FirstIndex(); return err })
	return i, err
}

func (l guardedLog) LastIndex() (i uint64, err error) {
	err = l.g.do(OpLastIndex, l.g.timeout, func() (err error) { i, err = l.s.LastIndex(); return err })
	return i, err
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l guardedLog) IsMonotonic() bool { return l.s.IsMonotonic() }

func (l guardedLog) GetLog(index uint64, log *raft.Log) error {
	return l.g.do(OpReadEntry, l.g.timeout, func() error { return l.s.GetLog(index, log) })
}

func (l guardedLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l guardedLog) StoreLogs(logs []*raft.Log) error {
	defer l.g.fsyncs.log.ObserveSince(time.Now())
	return l.g.do(OpAppend, l.g.timeout, func() error { return l.s.StoreLogs(logs) })
}

// deleteChunk bounds the entries of one delete: a delete holds the store's write
// lock, and a long one would stall appends.
const deleteChunk = 8 << 10

// DeleteRange deletes lo..hi. The head of the log, or all of it, goes in chunks,
// lowest first, so that a crash in between leaves no gap; the tail (a conflict with a
// new leader) goes in one transaction.
func (l guardedLog) DeleteRange(lo, hi uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	for head := lo <= first; head && hi-lo >= deleteChunk; {
		if err := l.deleteOnce(lo, lo+deleteChunk-1); err != nil {
			return err
		}
		lo += deleteChunk
	}
	return l.deleteOnce(lo, hi)
}

func (l guardedLog) deleteOnce(lo, hi uint64) error {
	return l.g.do(OpDelete, l.g.timeout, func() error { return l.s.DeleteRange(lo, hi) })
}

// guardedStable is a raft.StableStore under guard.
type guardedStable struct {
	g *guard
	s *sealedStore
}

func (t guardedStable) Set(k, v []byte) error {
	defer t.g.fsyncs.vote.ObserveSince(time.Now())
	return t.g.do(OpWriteVote, t.g.timeout, func() error { return t.s.Set(k, v) })
}

func (t guardedStable) Get(k []byte) (v []byte, err error) {
	err = t.g.do(OpReadVote, t.g.timeout, func() (err error) { v, err = t.s.Get(k); return err })
	return v, err
}

func (t guardedStable) SetUint64(k []byte, v uint64) error {
	defer t.g.fsyncs.vote.ObserveSince(time.Now())
	return t.g.do(OpWriteVote, t.g.timeout, func() error { return t.s.SetUint64(k, v) })
}

func (t guardedStable) GetUint64(k []byte) (v uint64, err error) {
	err = t.g.do(OpReadVote, t.g.timeout, func() (err error) { v, err = t.s.GetUint64(k); return err })
	return v, err
}

// AttachRaft must be called on the goroutine that calls raft.NewRaft, and started when that returns.
// From now on a storage fault ends the calling goroutine. Until started is called, a snapshot that cannot
// be opened is not a fault, because raft falls back to the previous one.
func (s *Store) AttachRaft() (started func()) {
	s.guard.inRaft.Store(true)
	s.guard.starting.Store(true)
	return func() { s.guard.starting.Store(false) }
}

// fsyncTimes records how long durable writes take.
type fsyncTimes struct{ log, vote latency.Histogram }

// FsyncLatency returns the durations of log appends and of term and vote writes since Open.
func (s *Store) FsyncLatency() (log, vote latency.Snapshot) {
	return s.guard.fsyncs.log.Snapshot(), s.guard.fsyncs.vote.Snapshot()
}
