// Package logtest replaces Raft in tests of the front end and of the servers on top of it.
package logtest

import (
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// Log applies entries to a table in the order proposed, and keeps none. It commits at once, unless a test
// delays entries, holds them back or fails them. It implements frontend.Log.
//
// It also reports results in order, so that a test can expect an exact sequence of replies. Raft does not promise
// that; the front end's simulation covers the other orders.
type Log struct {
	table *fsm.Table

	mu    sync.Mutex
	index uint64
	hold  bool
	held  []func()
	delay time.Duration
	fail  error
	// reported is closed once the latest result has been reported. It is nil before the first.
	reported chan struct{}
}

// New returns the log of an empty table.
func New(table *fsm.Table) *Log { return &Log{table: table} }

// Propose commits an entry and calls done on another goroutine.
func (l *Log) Propose(entry []byte, done func(fsm.Result, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fail := l.fail
	switch {
	case l.delay > 0:
		time.AfterFunc(l.delay, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.complete(entry, fail, done)
		})
	case l.hold:
		l.held = append(l.held, func() { l.complete(entry, fail, done) })
	default:
		l.complete(entry, fail, done)
	}
}

// complete requires l.mu.
func (l *Log) complete(entry []byte, fail error, done func(fsm.Result, error)) {
	res, err := fsm.Result{}, fail
	if fail == nil {
		l.index++
		res = l.table.Apply(l.index, entry)
		err = res.Err
	}
	previous, reported := l.reported, make(chan struct{})
	l.reported = reported
	go func() {
		defer close(reported)
		if previous != nil {
			<-previous
		}
		done(res, err)
	}()
}

// LeaderClientAddr knows no leader.
func (*Log) LeaderClientAddr() string { return "" }

// VoterClientAddrs knows no voters.
func (*Log) VoterClientAddrs() string { return "" }

// LacksOnlyInit is false, because the cluster has formed.
func (*Log) LacksOnlyInit() bool { return false }

// ClusterIdentity names the cluster "test".
func (*Log) ClusterIdentity() (name string, id [16]byte) { return "test", [16]byte{1} }

// GrantAge knows no ages.
func (*Log) GrantAge(uint64) (age time.Duration, exact bool) { return 0, false }

// MissedMarker keeps no index of jobs.
func (*Log) MissedMarker(string, time.Duration, time.Duration) jobindex.Missed {
	return jobindex.MaybeMissed
}

// Resign does nothing.
func (*Log) Resign(string) {}

// Apply commits an entry that no front end proposed, ahead of those that are held back or delayed.
func (l *Log) Apply(entry []byte) fsm.Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index++
	return l.table.Apply(l.index, entry)
}

// Set sets whether further entries are held back, and the error with which they fail instead of being applied.
// Clearing hold completes the entries held so far.
func (l *Log) Set(hold bool, fail error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hold, l.fail = hold, fail
	if !hold {
		for _, complete := range l.held {
			complete()
		}
		l.held = nil
	}
}

// SetDelay sets the commit latency of further entries. While it is positive, none is held back.
func (l *Log) SetDelay(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delay = d
}

// Step completes the oldest entry that is held back.
func (l *Log) Step() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held[0]()
	l.held = l.held[1:]
}

// Held returns the number of entries that are held back.
func (l *Log) Held() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.held)
}
