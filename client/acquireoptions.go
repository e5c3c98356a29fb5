package client

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// acquireConfig is the result of an acquire's options.
type acquireConfig struct {
	wait      time.Duration
	lease     time.Duration
	atLeast   time.Duration
	atMost    time.Duration
	limit     int64
	value     string
	hasWait   bool // the caller has set the wait
	shared    bool
	renew     bool
	retry     bool
	guardsJob bool
	listed    bool
	underDo   bool           // see forDo
	run       *scheduledRun  // see withRun
	results   *jobs.Reporter // see withResults

	partOfSet  bool // see asPartOfSet
	earlierKey bool // of a set, and not its last
}

// An AcquireOption configures one acquire.
type AcquireOption struct {
	set    func(a acquireConfig, o AcquireOption) acquireConfig // takes no closure or pointer, so options do not allocate
	number int64
	text   string
}

// WithWait sets how long to wait for the key, from 0 to 24 h. The default is 30 s, or less with [WithAtLeast], and
// 0 makes one immediate attempt. The wait is rounded up to milliseconds. A wait below a millisecond counts as 0: it is
// too short to send a request, and may be the rest of a deadline.
func WithWait(d time.Duration) AcquireOption {
	return AcquireOption{number: int64(d), set: func(a acquireConfig, o AcquireOption) acquireConfig {
		a.wait = time.Duration(o.number)
		a.hasWait = true
		return a
	}}
}

// WithLease sets how long the cluster keeps the lock after its grant or last renewal, from 1 s to 24 h,
// rounded up to whole seconds. The default is 15 s. A lease above the cluster's --max-lease is refused.
func WithLease(d time.Duration) AcquireOption {
	return AcquireOption{number: int64(d), set: func(a acquireConfig, o AcquireOption) acquireConfig {
		a.lease = time.Duration(o.number)
		return a
	}}
}

// WithLimit makes the key a semaphore: the lock is granted only while the key has at most n holders, this one
// included. n is from 1, the default, to 65535. If callers disagree, the smallest limit among the holders
// applies. See also [Lock.Slot]. Of WithLimit and [WithShared], the last one given counts.
func WithLimit(n int) AcquireOption {
	return AcquireOption{number: int64(n), set: func(a acquireConfig, o AcquireOption) acquireConfig {
		a.limit = o.number
		a.shared = false
		return a
	}}
}

// WithShared acquires a read lock, which other readers may hold too: 16,384 with the nodes' default
// --max-holders-per-key. A plain acquire of the same key is the write lock. Waiters are served in order, so readers
// cannot starve a writer. A read lock cannot be upgraded.
func WithShared() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig {
		a.limit = 1
		a.shared = true
		return a
	}}
}

// WithValue attaches v to the grant, for [Client.Holders] and [Client.Watch] to show. It is at most 1024 bytes
// of UTF-8 without a newline.
func WithValue(v string) AcquireOption {
	return AcquireOption{text: v, set: func(a acquireConfig, o AcquireOption) acquireConfig { a.value = o.text; return a }}
}

// WithAtLeast keeps the key taken for at least d after the grant, 0 or from 1 ms to 24 h, however soon the lock is
// released. The release is delayed for what remains of d; see [Lock.ReleaseAfter]. Outages and stalls of the cluster
// prolong the hold, so keep d well below a scheduled job's interval, or its next run may be skipped.
//
// A job that several machines start with [Client.Do] then runs only once, also through a failover; see "Minimum hold" in
// docs/clients.md. For that, the default wait is at most a third of d, or 0 if d is below 3 s.
//
// The minimum also holds if the holder dies or is cut off, because the first lease is at least d. Renewals use
// [WithLease]. If the cluster refuses a lease of d, the acquire fails with [ErrAtLeast].
func WithAtLeast(d time.Duration) AcquireOption {
	return AcquireOption{number: int64(d), set: func(a acquireConfig, o AcquireOption) acquireConfig {
		a.atLeast = time.Duration(o.number)
		return a
	}}
}

// WithListing makes a call of [Client.Do] with [WithAtLeast] a run of a scheduled job: "holdfast jobs" lists the key with
// the function's result, and its checks cover it. Use it for a job that must never repeat, and otherwise [Client.Once].
// The list has a limit, so leave it off for keys that are many, such as one for each customer.
func WithListing() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig { a.listed = true; return a }}
}

// WithAtMost limits how long the lock is held after the grant, so that a job that hangs cannot keep its key. The
// default, 0, sets no limit. Any other d must be at least a millisecond, and the time given to [WithAtLeast].
//
// At the limit the lock is lost, with an error that matches [ErrLost] and names the limit. Renewal ends, even for a
// function under [Client.Do] and after [Client.Close]. The key passes on when the lock is released, or else when the
// rest of its lease has run out. A job that has not stopped by then runs beside the next holder, so it needs fencing;
// see [Lock.Token]. [Client.Campaign] applies the limit to each term.
func WithAtMost(d time.Duration) AcquireOption {
	return AcquireOption{number: int64(d), set: func(a acquireConfig, o AcquireOption) acquireConfig {
		a.atMost = time.Duration(o.number)
		return a
	}}
}

// WithoutRenewal disables automatic renewal. Call [Lock.Keep] to renew the lease.
func WithoutRenewal() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig { a.renew = false; return a }}
}

// WithRenewalUntilRelease treats the time until [Lock.Release] like a function under [Client.Do]. The client then tries
// to renew the grant even after the program has been told of a loss (see [Lock]), and after [Client.Close]. It is for work
// that watches its lock but is slow to stop, and for adapters, which share their client. The caller must release the
// lock even after a loss or Close, or the key stays taken until the process exits.
func WithRenewalUntilRelease() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig {
		a.renew = true
		a.guardsJob = true
		return a
	}}
}

// WithRetry keeps an acquire waiting through leader failures and broken connections. Whenever an attempt
// ends indeterminate and some of the wait remains, the client starts a new attempt, with a new owner, for
// the rest of the wait. It keeps its place among the waiters that return to a new leader within 5 s, and
// otherwise joins the tail of the queue. Meanwhile the client releases any grant to an earlier attempt. A
// wait of 0 is still a single attempt. [Client.Do] and [Client.Campaign] always retry.
//
// If no attempt succeeds after one was indeterminate, the result is [ErrTimeout] only if the wait has ended
// and the leader then confirms that no earlier attempt holds the key. Any other failure, such as an
// unreachable cluster or a cancelled context, is reported as [ErrIndeterminate].
//
// That confirmation misses a grant that still waits for a disk. The caller never holds such a grant, and the client
// tries to release it. If that fails, as when the client is closed first, the key stays taken for a lease.
func WithRetry() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig { a.retry = true; return a }}
}

// forDo is WithRetry for a call of one key whose function has a result to report.
func forDo() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig {
		a.retry = true
		a.underDo = true
		return a
	}}
}

// asPartOfSet acquires one key of AcquireAll: the lock is renewed while the call waits for the other keys, and
// Lock.joinSet starts its minimum hold.
func asPartOfSet() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig {
		a.renew = true
		a.partOfSet = true
		return a
	}}
}

// asEarlierKey acquires a key of AcquireAll that is not the last. Its first lease is the caller's, because a caller that
// dies while it waits for the other keys has done no work.
func asEarlierKey() AcquireOption {
	return AcquireOption{set: func(a acquireConfig, _ AcquireOption) acquireConfig { a.earlierKey = true; return a }}
}

// newAcquireConfig applies opts to the defaults, and validates the result and the key.
func newAcquireConfig(key string, opts []AcquireOption) (acquireConfig, error) {
	a := acquireConfig{lease: DefaultLease, limit: 1, renew: true}
	for _, o := range opts {
		if o.set != nil { // the zero AcquireOption has no effect
			a = o.set(a, o)
		}
	}

	if !a.hasWait {
		a.wait = clientconf.DefaultWait(DefaultWait, a.atLeast)
	}
	if belowMillisecond(a.wait) {
		a.wait = 0
	}

	var err error
	switch {
	case a.wait < 0 || a.wait > MaxExtendedWait:
		err = fmt.Errorf("wait %s is out of range, use 0 to 24h", a.wait)
	case a.limit < 1 || a.limit > wire.MaxLimit:
		err = fmt.Errorf("limit %d is out of range, use 1 to %d", a.limit, wire.MaxLimit)
	case a.atLeast < 0 || a.atLeast > MaxExtendedLease:
		err = fmt.Errorf("minimum hold %s is out of range, use 0 to 24h", a.atLeast)
	case belowMillisecond(a.atLeast):
		err = fmt.Errorf("minimum hold %s is below a millisecond, give it a unit, as in %d*time.Second", a.atLeast, a.atLeast)
	case a.atMost < 0:
		err = fmt.Errorf("maximum hold time %s is negative, use 0 for no limit", a.atMost)
	case belowMillisecond(a.atMost):
		err = fmt.Errorf("maximum hold time %s is below a millisecond, give it a unit, as in %d*time.Second", a.atMost, a.atMost)
	case a.atMost > 0 && a.atMost < a.atLeast:
		err = fmt.Errorf("maximum hold time %s is below the minimum hold, use %s or more", a.atMost, a.atLeast)
	case a.listed && !a.underDo:
		err = errors.New("WithListing reports the result of a function under one key, use it with Do")
	case a.listed && (a.atLeast == 0 || a.shared || a.limit > 1):
		err = errors.New("WithListing is for an exclusive lock with a minimum hold, add WithAtLeast or call Once")
	case a.value != "":
		err = wire.ValidValue(a.value)
	}
	return a, cmp.Or(err, checkLease(a.lease), wire.ValidKey(key))
}

// belowMillisecond reports whether d is positive but tiny, as a number without a unit is.
func belowMillisecond(d time.Duration) bool { return d > 0 && d < time.Millisecond }

// firstLease returns the lease of the acquire itself. It covers the minimum hold, because a holder may be cut off or
// die before its first renewal.
func (a *acquireConfig) firstLease() time.Duration {
	if a.earlierKey {
		return a.lease
	}
	return max(a.lease, a.atLeast)
}

func (a *acquireConfig) wireLimit() uint32 {
	if a.shared {
		return wire.Unlimited
	}
	return uint32(a.limit)
}

func checkLease(lease time.Duration) error {
	if lease < MinLease || lease > MaxExtendedLease {
		return fmt.Errorf("lease %s is out of range, use %s to 24h", lease, MinLease)
	}
	return nil
}

func checkDelay(d time.Duration) error {
	if d > MaxExtendedLease {
		return fmt.Errorf("delayed release: delay %s is out of range, use at most 24h", d)
	}
	return nil
}
