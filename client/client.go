package client

import (
	"container/heap"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// A Client acquires locks from one cluster. It multiplexes all requests over a few connections to the
// leader and follows leader changes. Create one with [Open], share it across the program, and
// [Client.Close] it when done. A Client is safe for concurrent use.
type Client struct {
	cfg        config
	log        *slog.Logger
	logEnabled bool // whether the logger is enabled at any level
	now        func() time.Duration
	wg         sync.WaitGroup // the client's goroutines, except mayBlock and eventLoop
	mayBlock   sync.WaitGroup // goroutines that close an asyncCloseConn or write to the default logger
	idle       chan struct{}  // see isIdle
	stop       chan struct{}  // closed to stop the goroutines
	stopped    chan struct{}  // closed when they have stopped

	wakeEvents chan struct{} // pendingEvents is not empty
	eventsDone chan struct{} // closed when the last event has been delivered
	ctx        context.Context
	cancel     context.CancelFunc

	enclosing []enclosingGrant // from the environment; constant

	// These parts supply the sessions. The pointers are constant, and mu guards the state behind them.
	tracker   *addrTracker
	verifier  *verifier
	diagnosis *diagnosis
	dialer    *nodeDialer
	admitter  *admitter
	connector *connector
	grower    *grower

	tickets  ticketPool
	watchers atomic.Int64 // running Watch iterations

	// mu guards the fields below and the state of all sessions, calls, locks and timers. It is held briefly
	// and never across I/O. The reader and the writer take it once per batch. Use lock and unlock instead
	// of locking it directly.
	mu            sync.Mutex
	sessions      sessionList // open sessions, usable or not
	urgent        callList    // releases, renewals, queries and pings without a session
	waiting       callList    // acquires without a session
	watching      callList    // holders requests without a session
	openCalls     int         // calls not settled
	timers        timerQueue
	generation    generation       // of the admitted cluster
	replacedErr   error            // explains the latest change of generation
	promptCalls   int              // open calls that a leader answers at once
	lastWaitAt    time.Duration    // start of the latest acquire or watch
	locks         map[uint64]*Lock // by token: the locks that are held, or lost under a running job
	closeDone     chan struct{}    // made by the first Close, and closed when later ones may return
	orphans       map[*orphan]bool // those being searched for
	releasing     int              // unfinished background releases
	reachedLeader bool             // the client has had a session with a leader
	closed        bool             // Close has begun: only releases and the renewals for running jobs continue
	terminated    bool             // Close has stopped waiting for those too
	waitNotice    string           // the latest notice, unless a Busy has followed it; see clienthook.TakeWaitNotice
	nextTickAfter time.Duration    // from when warnOfNextTick may warn again
	deferred      []func()         // calls into external code, run by unlock
	toSignal      []chan struct{}  // signaled by unlock, because the woken callers need mu
	pendingEvents []func()         // hook calls and log records not yet delivered
	eventStart    atomic.Int64     // when the running hook or log call began; 0 if none
	scratch       []byte           // buffer for encoding a key and a value
}

// Open connects to a cluster and returns once it has reached the leader. endpoints are the client addresses
// (host:port) of the nodes. One endpoint is sufficient, but list every node so that Open succeeds while one
// is down, and a leader change needs no new connection.
// All endpoints are tried in parallel, and redirects to the leader are followed. An open client learns the other nodes
// from the leader, and tries them if its endpoints lead to none.
//
// An endpoint may omit the port, which defaults to 7420, begin with tcp:// and end with a slash. One string may
// list several, separated by commas or white space. Open fails immediately if one cannot be a valid address.
//
// Open returns [ErrUnavailable] if it finds no leader within 5 s, and ctx.Err() if ctx is done first. It waits
// longer while the first DNS lookup of a name is in flight, and for up to 20 s while a node accepts connections but
// has no time for their TLS handshakes. It fails sooner, with an error that also matches
// [ErrWrongAddress], if the endpoints are not client ports or redirect to a leader that it cannot reach, or
// [ErrTLS], if TLS fails with all of them, or [ErrWrongCluster]. If all nodes are too old for this client, it returns
// [ErrRefused] with [ErrUnsupported].
//
// Host names are resolved for each connection, and every address of a name counts as an endpoint. If DNS is
// slow or does not respond, the client falls back to the last known addresses.
//
// With [WithLazyConnect], Open returns without connecting.
func Open(ctx context.Context, endpoints []string, opts ...Option) (*Client, error) {
	c, err := newClient(endpoints, opts)
	if err != nil {
		return nil, err
	}
	if c.cfg.lazyConnect {
		return c, nil
	}

	if err := c.awaitLeader(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// maxOverloadTime is how long Open keeps trying while a node seems to be overloaded.
const maxOverloadTime = 20 * time.Second

// awaitLeader waits for the leader like Ping, but for longer if DNS is slow or a node is overloaded.
func (c *Client) awaitLeader(ctx context.Context) error {
	const maxTotal = 2 * tcp.LookupTimeout // an endpoint, then the leader that it names
	begin := c.now()
	for {
		pingBegan := c.now()
		err := c.Ping(ctx)
		misconfigured := errors.Is(err, ErrWrongAddress) || errors.Is(err, ErrTLS) || isWrongCluster(err)
		if !errors.Is(err, ErrUnavailable) || misconfigured || c.now()-begin > maxTotal {
			return err
		}

		c.lock()
		lookupEndedLate := c.dialer.slowLookupAt > pingBegan+transportTimeout/5 // it used over a fifth of the ping's time
		slowDNS := c.diagnosis.awaitsLookup() || lookupEndedLate
		overloaded := c.diagnosis.suggestsOverload() && c.now()-begin < maxOverloadTime
		c.unlock()
		if !slowDNS && !overloaded {
			return err
		}
	}
}

// newClient returns a client that is not connected yet. Its first call starts leader discovery.
func newClient(endpoints []string, opts []Option) (*Client, error) {
	cfg, err := newConfig(opts)
	if err != nil {
		return nil, err
	}
	if len(endpoints) == 0 {
		return nil, fmt.Errorf("client: no endpoints: specify at least one node as host:port")
	}
	names, err := cfg.normalizeEndpoints(endpoints)
	if err != nil {
		return nil, fmt.Errorf("client: endpoint %w", err)
	}

	c := &Client{
		cfg:        cfg,
		log:        cfg.log,
		now:        cfg.now,
		timers:     timerQueue{wake: make(chan struct{}, 1)},
		idle:       make(chan struct{}, 1),
		stop:       make(chan struct{}),
		stopped:    make(chan struct{}),
		wakeEvents: make(chan struct{}, 1),
		eventsDone: make(chan struct{}),
		locks:      make(map[uint64]*Lock),
		orphans:    make(map[*orphan]bool),
		scratch:    make([]byte, 0, wire.MaxKeyLen+wire.MaxValueLen),
		generation: 1,
		enclosing:  parseEnclosing(os.Getenv(envEnclosing)),
	}
	c.assembleConnector(names)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.logEnabled = c.log.Enabled(c.ctx, slog.LevelError)

	c.wg.Go(c.runTimers)
	c.wg.Go(c.connector.run)
	if cfg.hooks.any() || c.logEnabled {
		go c.eventLoop()
	} else {
		close(c.eventsDone)
	}
	return c, nil
}

// assembleConnector creates the connector and the other parts that supply the sessions.
func (c *Client) assembleConnector(endpoints []string) {
	c.tracker = newAddrTracker(endpoints, c.logLocked)
	c.verifier = &verifier{cfg: &c.cfg, addrs: c.tracker.addrs}
	c.diagnosis = &diagnosis{cfg: &c.cfg, addrs: c.tracker.addrs, redirects: &c.tracker.redirects}
	c.dialer = &nodeDialer{c: c, tracker: c.tracker, verifier: c.verifier}
	c.admitter = &admitter{c: c, tracker: c.tracker, verifier: c.verifier, addrTried: make(chan struct{})}
	c.grower = &grower{c: c, dialer: c.dialer, verifier: c.verifier}
	c.connector = &connector{
		c: c, tracker: c.tracker, dialer: c.dialer, admitter: c.admitter, verifier: c.verifier, diagnosis: c.diagnosis,
	}
}

// Cluster returns the identity of the cluster to which the client last connected. It is empty before the first
// connection.
func (c *Client) Cluster() ClusterInfo {
	c.lock()
	defer c.unlock()
	leader := c.verifier.leader
	if !leader.hasID() {
		return ClusterInfo{}
	}
	return ClusterInfo{Name: leader.name, ID: hex.EncodeToString(leader.id[:])}
}

// submit starts a call. Requires c.mu.
func (c *Client) submit(k *call) {
	c.register(k)

	// Skip the list unless that would overtake an urgent call, or one of the same kind.
	if s := c.pickSession(k.op); s != nil && c.urgent.n == 0 && c.listFor(k.op).n == 0 {
		s.add(k, k.start)
		return
	}
	c.enqueue(k)
	c.assignCalls(k.start)
}

// register counts a call as open, and starts its timer. Requires c.mu.
func (c *Client) register(k *call) {
	if k.c == nil { // the call of a Ticket has it already, and the Ticket reads it without c.mu
		k.c = c
	}
	k.handler = k
	c.openCalls++
	if k.isPrompt() {
		c.promptCalls++
	} else if k.waitsForKey() {
		c.lastWaitAt = k.start
	}

	// An acquire has no attempt timeout: it is not idempotent, so an unanswered one cannot be sent again.
	firstCheck := k.sendUntil()
	if k.op != wire.OpAcquire {
		firstCheck = min(k.start+k.attemptTimeout, firstCheck)
	}
	c.timers.schedule(&k.timer, firstCheck)
}

// enqueue queues a call until a session is available, or settles it if it was abandoned or its send
// deadline has passed. Requires c.mu.
func (c *Client) enqueue(k *call) {
	if l := c.queueFor(k); l != nil {
		l.push(k)
	}
}

// requeue is like enqueue, but puts a call that was not sent back at the front of the queue.
func (c *Client) requeue(k *call) {
	if l := c.queueFor(k); l != nil {
		l.pushFront(k)
	}
}

// queueFor makes k a waiting call and returns the list for it. If k may not wait, it settles k and returns nil.
// Requires c.mu.
func (c *Client) queueFor(k *call) *callList {
	k.state = waiting
	switch {
	case k.abandonErr != nil:
		k.settleUnsent(k.abandonErr, nil)
		return nil
	case !c.mayWait(k):
		k.settleUnsent(ErrClosed, nil)
		return nil
	case c.now() >= k.sendUntil():
		kind, cause := k.unsentError()
		k.settleUnsent(kind, cause)
		return nil
	}

	if !k.scheduled() { // its timer has just fired, which is why it is being queued
		c.timers.schedule(&k.timer, k.sendUntil())
	}
	return c.listFor(k.op)
}

// listFor returns the list in which calls wait for a session. Acquires and holders requests are limited per
// session, so each kind has its own list and cannot block the others.
func (c *Client) listFor(op wire.Op) *callList {
	switch op {
	case wire.OpAcquire:
		return &c.waiting
	case wire.OpHolders:
		return &c.watching
	}
	return &c.urgent
}

// unassigned returns the number of calls without a session. Requires c.mu.
func (c *Client) unassigned() int { return c.urgent.n + c.waiting.n + c.watching.n }

// assignCalls moves waiting calls to sessions, and starts leader discovery if none is usable.
// Requires c.mu.
func (c *Client) assignCalls(now time.Duration) {
	for _, l := range []*callList{&c.urgent, &c.waiting, &c.watching} {
		for l.n > 0 {
			s := c.pickSession(l.first.op)
			if s == nil {
				break
			}
			s.add(l.pop(), now)
		}
	}

	if c.needsLeader() {
		c.connector.beginSearch(now)
	} else {
		c.connector.endSearch(now)
	}
}

// pickSession returns the least loaded usable session with room for op, or nil. If even that one is busy, it asks the
// connector for another session. Requires c.mu.
func (c *Client) pickSession(op wire.Op) *session {
	var best *session
	usable := 0
	for _, s := range c.sessions {
		if !s.usable() {
			continue
		}
		usable++

		fullOfAcquires := op == wire.OpAcquire && s.acquires >= maxAcquires
		fullOfWatches := op == wire.OpHolders && s.watches >= maxWatches
		if fullOfAcquires || fullOfWatches {
			continue
		}
		if best == nil || s.load < best.load {
			best = s
		}
	}

	if best != nil && best.load >= growLoad && usable < c.cfg.sessions {
		c.grower.grow(best.addr)
	}
	return best
}

// needsLeader reports whether no session is usable while calls are waiting for a session or for an overdue
// reply, or while a search outlasts its calls. Requires c.mu.
func (c *Client) needsLeader() bool {
	overdue := !c.doneRenewing() && slices.ContainsFunc(c.sessions, (*session).overdue)
	return (c.unassigned() > 0 || overdue || c.connector.outlastsCalls()) && !c.anyUsable()
}

// anyUsable reports whether any session accepts new calls. Requires c.mu.
func (c *Client) anyUsable() bool { return c.sessions.anyUsable() }

// whyNoLeader returns an error that lists the latest failure of each address. Requires c.mu.
func (c *Client) whyNoLeader() error { return c.diagnosis.whyNoLeader() }

// startSession starts a session that carries no calls until it is promoted. Requires c.mu.
func (c *Client) startSession(nc *nodeConn, now time.Duration) *session {
	s := &session{
		c: c, id: newOwner(), generation: c.generation, standby: true,
		conn: nc.conn, raw: nc.raw, addr: nc.addr, peer: nc.peer, term: nc.term, subscribed: nc.subscribed,
		wake: make(chan struct{}, 1), readerDone: make(chan struct{}), pending: make(map[uint64]*call),
		pingOwner: newOwner(), roundTrip: nc.roundTrip, silenceStart: now, lastRead: now,
	}
	s.handler = s
	c.sessions = append(c.sessions, s)

	c.wg.Add(2)
	go s.writeLoop()
	go s.readLoop(nc.replies)

	if nc.subscribed && nc.moved == nil { // the handshake ended with a leader's view
		c.tracker.finder.LeaderView(milliseconds(nc.spreadMS))
	}
	return s
}

// removeSession removes an ended session from the client. Requires c.mu.
func (c *Client) removeSession(s *session) {
	for i, other := range c.sessions {
		if other == s {
			// Limiting the capacity makes append copy, which leaves the old list intact for any loop over it.
			c.sessions = append(c.sessions[:i:i], c.sessions[i+1:]...)
			break
		}
	}
	c.tracker.sessionEnded(s, c.now())

	// A session may have delayed its ping because s would announce the next leader. Check it again.
	for _, other := range c.sessions {
		if s.standby && other.pingDelayed {
			c.timers.schedule(&other.timer, c.now())
		}
	}
}

// afterUnlock defers f until c.mu is unlocked. Requires c.mu.
func (c *Client) afterUnlock(f func()) { c.deferred = append(c.deferred, f) }

// lock locks c.mu.
func (c *Client) lock() { c.mu.Lock() }

// unlock unlocks c.mu, then signals the woken callers and runs the deferred functions.
func (c *Client) unlock() {
	after := c.deferred
	toSignal := c.toSignal
	c.deferred = nil
	c.toSignal = nil
	c.mu.Unlock()

	for _, ch := range toSignal {
		signal(ch)
	}
	for _, f := range after {
		f()
	}
}

// callDone decrements openCalls and wakes Close after the last one. Requires c.mu.
func (c *Client) callDone() {
	c.openCalls--
	c.signalIfIdle()
}

// lockOf returns the Lock that a caller holds for this grant, or nil. Requires c.mu.
func (c *Client) lockOf(key string, token uint64) *Lock {
	if l := c.locks[token]; l != nil && l.key == key {
		return l
	}
	return nil
}

// runTimers is the client's scheduler goroutine.
func (c *Client) runTimers() {
	t := time.NewTimer(time.Hour)
	defer t.Stop()
	warned := false
	for {
		c.lock()
		now := c.now()
		if err := clock.Err(); err != nil && !warned {
			warned = true
			c.warnVisibly(clockWarning, "err", err)
		}

		// Flush before each timer, because a handler may schedule another that is already due.
		for len(c.timers.flush()) > 0 && c.timers.heap[0].at <= now {
			heap.Pop(&c.timers.heap).(*timer).handler.onTimer(now)
		}

		// With no timers, wakeAt is infinite, so that the next schedule always wakes this goroutine, even
		// after a suspend that was longer than this sleep.
		sleep := time.Hour
		c.timers.wakeAt = math.MaxInt64
		if len(c.timers.heap) > 0 {
			sleep = min(c.timers.heap[0].at-now, pollInterval)
			c.timers.wakeAt = now + sleep
		}
		c.unlock()

		t.Reset(sleep)
		select {
		case <-t.C:
		case <-c.timers.wake:
		case <-c.stop:
			return
		}
	}
}
