package frontend

import (
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/latency"
)

// counters are updated by the sequencer and the sessions, and read by Stats.
type counters struct {
	leading                                                   atomic.Bool
	sessions, waiters, watchers, queue, reserved              atomic.Int64
	accepted, rejected, forbidden                             atomic.Uint64
	acquires, queued, granted, timeouts, busy, moved, refused atomic.Uint64
	released, kept, notHeld, expired, orphans, unknown        atomic.Uint64
	entries, batched, waited, committing                      atomic.Uint64
	busyBy                                                    [limitCount]atomic.Uint64

	commitLatency, grantLatency, queueLatency latency.Histogram
}

// observeCommit records the time from proposing an entry until it was applied.
func (c *counters) observeCommit(d time.Duration) {
	c.committing.Add(uint64(max(d, 0)))
	c.commitLatency.Observe(d)
}

// observeGrant splits the time that a granted acquire took into service time and queueing.
func (c *counters) observeGrant(total, queued time.Duration) {
	c.grantLatency.Observe(total - queued)
	if queued > 0 {
		c.queueLatency.Observe(queued)
	}
}

// Stats is a snapshot of the front end's gauges and of its counters since the process started.
type Stats struct {
	Sessions int // client sessions open now
	Waiters  int // acquires queued now
	Watchers int // holders requests waiting now
	Queue    int // operations waiting for a log entry now

	// SessionLimitWarning names a limit on connections and its remedy, in words that follow the node's name. It is set
	// while the node has MaxSessions sessions, and for a minute after any such limit has kept a client out. Quotas do
	// not count.
	SessionLimitWarning string

	// PauseLeft is what is left of the cluster's pause, as of the last entry that this node has applied.
	PauseLeft time.Duration
	MaxLease  time.Duration // as in Config

	MemoryUsed   int // bytes that count against MemoryBudget now
	MemoryBudget int // as in Config

	SessionsAccepted   uint64 // sessions ever accepted
	SessionsTurnedAway uint64 // connections closed because MaxSessions or MaxSessionsPerAddress was reached
	Acquires           uint64 // acquires read while leading
	Queued             uint64 // acquires that had to wait in a queue
	Granted            uint64 // acquires answered Acquired, or granted and released as orphans
	Timeouts           uint64 // acquires answered Timeout
	Busy               uint64 // acquires answered Busy
	Moved              uint64 // requests answered Moved
	Refused            uint64 // requests answered Refused
	Forbidden          uint64 // requests refused or connections closed by authentication or authorization
	Released           uint64 // grants ended by a release
	Kept               uint64 // leases renewed
	NotHeld            uint64 // releases and keeps answered Not held
	Expired            uint64 // grants ended by lease expiry
	Orphans            uint64 // grants released because their client had disconnected
	Unknown            uint64 // requests whose session was closed because their outcome was unknown
	Entries            uint64 // log entries proposed
	EntryOps           uint64 // operations in those entries
	WaitedMS           uint64 // milliseconds from request to grant, summed over all grants

	Committing time.Duration // from the proposal of an entry until it is applied, summed over all entries

	CommitLatency latency.Snapshot // from proposing an entry until it is applied
	// GrantLatency is the service time of granted acquires: from reading the request until the grant
	// is applied, minus the time queued behind a holder. It does not grow with contention.
	GrantLatency latency.Snapshot
	QueueLatency latency.Snapshot // time queued behind a holder, for granted acquires that queued
}

// Stats reads the counters; safe from any goroutine.
func (s *Server) Stats() Stats {
	c := &s.stats
	return Stats{
		Sessions: int(c.sessions.Load()), Waiters: int(c.waiters.Load()), Queue: int(c.queue.Load()),
		Watchers:   int(c.watchers.Load()),
		MemoryUsed: s.q.table.Bytes() + int(c.reserved.Load()), MemoryBudget: s.cfg.MemoryBudget, MaxLease: s.cfg.MaxLease,
		PauseLeft:        s.q.table.PauseLeft(),
		SessionsAccepted: c.accepted.Load(), SessionsTurnedAway: c.rejected.Load(), SessionLimitWarning: s.sessionLimitWarning(),
		Acquires: c.acquires.Load(), Queued: c.queued.Load(), Granted: c.granted.Load(), Timeouts: c.timeouts.Load(),
		Busy: c.busy.Load(), Moved: c.moved.Load(), Refused: c.refused.Load(), Forbidden: c.forbidden.Load(),
		Released: c.released.Load(), Kept: c.kept.Load(), NotHeld: c.notHeld.Load(),
		Expired: c.expired.Load(), Orphans: c.orphans.Load(), Unknown: c.unknown.Load(),
		Entries: c.entries.Load(), EntryOps: c.batched.Load(), WaitedMS: c.waited.Load(),
		Committing:    time.Duration(c.committing.Load()),
		CommitLatency: c.commitLatency.Snapshot(), GrantLatency: c.grantLatency.Snapshot(), QueueLatency: c.queueLatency.Snapshot(),
	}
}
