package frontend

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
)

// Config limits the resources that clients can make the front end hold. Each limit is a flag of
// `holdfast serve`, and DefaultConfig returns the flags' defaults.
type Config struct {
	// MaxSessions is the maximum number of concurrent client connections (1 or more). Further
	// connections are refused.
	MaxSessions int
	// OpenFileLimit is the process's limit on file descriptors if MaxSessions was lowered to fit it, and otherwise 0.
	// Refusals name it. It is not a flag.
	OpenFileLimit uint64
	// MaxSessionsPerAddress is the maximum number of connections from one address; 0 means no limit.
	MaxSessionsPerAddress int
	// MaxInflightPerSession is the maximum number of unanswered requests per session (1 or more). At the
	// limit the server stops reading from the session.
	MaxInflightPerSession int
	// MaxWaitersPerKey and MaxWaiters limit the wait queues, per key and in total (1 or more). An
	// acquire that would exceed either is answered Busy.
	MaxWaitersPerKey int
	MaxWaiters       int
	// MaxGrants is the maximum number of grants in the lock table (1 or more). An acquire that would
	// exceed it is answered Busy.
	MaxGrants int
	// MaxHoldersPerKey (at most fsm.MaxHolders) limits the holders of one key, MaxWatchers the holders
	// requests that wait, and MaxValueBytes the total length of the values of grants and queued acquires.
	// A request that would exceed one is answered Busy. For each of them, 0 means the default.
	MaxHoldersPerKey int
	MaxWatchers      int
	MaxValueBytes    int
	// MemoryBudget limits the bytes that grants, waiters and watchers take together. An acquire or a waiting
	// holders request that would exceed it is answered Busy. 0 means no limit.
	MemoryBudget int
	// MemoryLimit is the memory that the whole process may use, or 0 if that is unknown. Near it, sessions are
	// closed. It is not a flag.
	MemoryLimit int
	// MaxLease is the longest lease or delayed release, from 255 s to 24 h; 0 means 24 h. A request for more
	// is refused, unless it renews a grant that has such a lease already.
	MaxLease time.Duration
	// MaxQueue is the maximum number of operations waiting to be proposed (1 or more). An acquire that
	// would exceed it is answered Busy.
	MaxQueue int
	// MaxBatchOps is the maximum number of grants per log entry, and also of its other operations (2 or more).
	MaxBatchOps int
	// MaxEntriesInflight is the maximum number of log entries proposed but not yet applied (1 or more).
	// Raising it makes batches smaller and commits no faster, because the transport has one AppendEntries in flight.
	MaxEntriesInflight int
	// WriteBufferBytes limits the unsent output of one session; a session that exceeds it is closed. It
	// must be at least 64 bytes (replyReserve) times MaxInflightPerSession.
	WriteBufferBytes int
	// WriteTimeout is the timeout for one write to a client.
	WriteTimeout time.Duration
	// FirstFrameTimeout is how long a new session has to send its first frame.
	FirstFrameTimeout time.Duration
	// FrameTimeout is how long a frame may take from its first byte to its last.
	FrameTimeout time.Duration
	// CloseGrace is how long a session stays open after its first Moved reply, and also how long its
	// input is then drained before the connection is closed.
	CloseGrace time.Duration
	// TickInterval is the longest time without a timestamped log entry while grants exist. It bounds how
	// late a lease can expire after a leader change.
	TickInterval time.Duration
	// TLS secures every connection; nil means plain TCP.
	TLS *secure.Port
	// Access authenticates and authorizes clients; nil allows every request.
	Access *secure.Access
	// PlainSecrets accepts secrets that other hosts send over unencrypted connections.
	PlainSecrets bool
	// Logger receives the server's log output; nil discards it.
	Logger *slog.Logger

	// OverloadedAt returns when a handshake gate before the listener was last overloaded. It is for tests that model the
	// handshakes: with TLS, the server asks that port's gate instead.
	OverloadedAt func() time.Time

	rawClock   func() (time.Duration, error) // nil in tests that run in virtual time
	wallClock  func() time.Time              // replaced in tests
	liveMemory func(fresh bool) int          // replaced in tests
	noPollers  bool                          // set in tests that run in virtual time, which epoll would stop
}

// UseVirtualTime makes the server use neither the kernel's raw clock nor epoll, which testing/synctest does not control.
func (c *Config) UseVirtualTime() {
	c.rawClock = nil
	c.noPollers = true
}

// replyReserve is the write buffer needed per in-flight request. It exceeds the size of any reply that
// all of a session's requests can get at once. Those replies are buffered before the first is written,
// so they must fit, or a client that reads promptly would be disconnected.
const replyReserve = 64

// DefaultConfig returns the default limits and timeouts.
func DefaultConfig() Config {
	return Config{
		MaxSessions:           20_000,
		MaxSessionsPerAddress: 10_000,
		MaxInflightPerSession: 16_384,
		MaxWaitersPerKey:      10_000,
		MaxWaiters:            100_000,
		MaxGrants:             1_000_000,
		MaxHoldersPerKey:      16_384,
		MaxWatchers:           100_000,
		MaxValueBytes:         64 << 20,
		MaxLease:              fsm.MaxExtendedLease,
		MaxQueue:              65_536,
		MaxBatchOps:           2_048,
		MaxEntriesInflight:    1,
		WriteBufferBytes:      1 << 20,
		WriteTimeout:          5 * time.Second,
		FirstFrameTimeout:     10 * time.Second,
		FrameTimeout:          5 * time.Second,
		CloseGrace:            500 * time.Millisecond,
		TickInterval:          500 * time.Millisecond,
		rawClock:              rawClock,
	}
}

// withDefaults fills in the fields for which 0 means the default.
func (c Config) withDefaults() Config {
	d := DefaultConfig()
	c.MaxHoldersPerKey = cmp.Or(c.MaxHoldersPerKey, d.MaxHoldersPerKey)
	c.MaxWatchers = cmp.Or(c.MaxWatchers, d.MaxWatchers)
	c.MaxValueBytes = cmp.Or(c.MaxValueBytes, d.MaxValueBytes)
	c.MaxLease = cmp.Or(c.MaxLease, d.MaxLease)
	return c
}

// Validate returns an error for the first invalid field, naming the corresponding flag.
func (c Config) Validate() error {
	c = c.withDefaults()
	if c.MaxHoldersPerKey > fsm.MaxHolders {
		return fmt.Errorf("--max-holders-per-key is %d: set it to %d or less", c.MaxHoldersPerKey, fsm.MaxHolders)
	}
	if c.MaxLease < fsm.MaxLease || c.MaxLease > fsm.MaxExtendedLease {
		return fmt.Errorf("--max-lease is %s: set it to between 255s, which protocol version 1 allows, and 24h", c.MaxLease)
	}

	for _, b := range []struct {
		flag       string
		got, least int
	}{
		{"--max-sessions", c.MaxSessions, 1},
		{"--max-inflight-per-session", c.MaxInflightPerSession, 1},
		{"--max-waiters-per-key", c.MaxWaitersPerKey, 1},
		{"--max-waiters", c.MaxWaiters, 1},
		{"--max-grants", c.MaxGrants, 1},
		{"--max-holders-per-key", c.MaxHoldersPerKey, 1},
		{"--max-watchers", c.MaxWatchers, 1},
		{"--max-value-bytes", c.MaxValueBytes, 1},
		{"--max-queue", c.MaxQueue, 1},
		{"--max-batch-ops", c.MaxBatchOps, 2},
		{"--max-entries-inflight", c.MaxEntriesInflight, 1},
	} {
		if b.got < b.least {
			return fmt.Errorf("%s is %d: set it to %d or more", b.flag, b.got, b.least)
		}
	}

	if c.MemoryBudget != 0 && c.MemoryBudget < 4<<10 {
		return fmt.Errorf("--memory-budget is %d bytes: give a size with a unit, such as 256MiB", c.MemoryBudget)
	}
	if c.WriteBufferBytes/replyReserve < c.MaxInflightPerSession {
		return fmt.Errorf("--write-buffer-bytes is %d: too small for replies to the %d requests that "+
			"--max-inflight-per-session allows; set it to %d or more, or lower --max-inflight-per-session",
			c.WriteBufferBytes, c.MaxInflightPerSession, replyReserve*c.MaxInflightPerSession)
	}

	for _, d := range []struct {
		flag string
		got  time.Duration
	}{
		{"--write-timeout", c.WriteTimeout},
		{"--first-frame-timeout", c.FirstFrameTimeout},
		{"--frame-timeout", c.FrameTimeout},
		{"--close-grace", c.CloseGrace},
		{"--tick-interval", c.TickInterval},
	} {
		if d.got <= 0 {
			return fmt.Errorf("%s is %s: set it to a positive duration, for example 5s", d.flag, d.got)
		}
	}
	return nil
}
