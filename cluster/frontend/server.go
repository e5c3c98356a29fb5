package frontend

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/audience"
	"github.com/holdfast-lock/holdfast/cluster/internal/lastscan"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// Log is the front end's view of the replicated log. Package node implements it. All methods may be
// called from any goroutine, and must not block.
type Log interface {
	// Propose appends one encoded entry without waiting for it to commit. done is called exactly once,
	// from another goroutine and never from within Propose. Its error is nil if the entry was committed
	// and applied on this node, and fsm.ErrNotExecuted if the entry will never be applied. Any other
	// error means that the outcome is unknown.
	Propose(entry []byte, done func(fsm.Result, error))
	// LeaderClientAddr returns the current leader's client address, or "" if it is unknown.
	LeaderClientAddr() string
	// Resign gives up leadership if this node is the leader.
	Resign(why string)

	// VoterClientAddrs returns the voters' client addresses, which a leader passes on to its clients.
	VoterClientAddrs() string
	// ClusterIdentity returns the cluster's name and ID. The ID is zero until this node has joined.
	ClusterIdentity() (name string, id [16]byte)
	// LacksOnlyInit reports whether all initial members are running and empty, and this node waits for an operator's init.
	LacksOnlyInit() bool
	// GrantAge returns how long the grant with this token has been held, or a lower bound if exact is false.
	GrantAge(token uint64) (age time.Duration, exact bool)
	// MissedMarker asks the index of jobs about a call of the job with this key, which began callAge ago.
	MissedMarker(key string, callAge, period time.Duration) jobindex.Missed
}

// inboxSize is the capacity of the channel from the sessions to the sequencer. When it is full, sessions
// stop reading. gatherRequests is roughly how many requests the sequencer takes per loop iteration, so
// that a flood cannot starve proposals, replies and control calls.
const (
	inboxSize      = 1024
	gatherRequests = 1024
	controlWeight  = 16 // the number of requests that a control call counts as
)

// Server accepts client sessions. It serves their requests while this node is the leader and answers
// Moved otherwise. Create it with New.
type Server struct {
	cfg        Config
	replicated Log
	log        *slog.Logger
	stats      counters
	clients    activity.Clients
	queueScan  lastscan.Cache[queueSurvey]
	audience   audience.Tracker
	clocks
	q *sequencer // owned by run

	inbox      chan *inbound
	urgent     chan struct{} // signalled when the inbox must not wait for the next entry of renewals
	results    chan commitResult
	control    chan func()
	stop       chan struct{} // closed to stop the sequencer
	stopOnce   sync.Once
	stopped    chan struct{} // closed when run has returned
	inbounds   sync.Pool
	unhandled  atomic.Int64 // requests that are submitted and not yet handled
	hosts      secure.Hosts
	maxPerHost int // MaxSessionsPerAddress, or math.MaxInt if that sets no limit
	// unauthenticated holds the sessions that must authenticate and have not done so yet. They are
	// evicted first when a session limit is reached.
	unauthenticated secure.PendingConns
	lastWarningAt   atomic.Int64 // monotonic time at which allowWarning last returned true

	replyBudget replyBudget
	shedding    atomic.Bool // shedSlowReaders is running

	mu        sync.Mutex
	listeners map[net.Listener]struct{}
	sessions  map[*session]struct{}
	pools     sessionPools
	standbys  standbyIndex
	pressure  pressure
	refusals  refusals
	closing   bool
	active    sync.WaitGroup // accept loops, sessions and refusals

	pollers     []*poller // guarded by mu until closing is set
	polledConns uint32    // guarded by mu
	polling     sync.WaitGroup
}

// New creates a server and starts its sequencer. The server answers Moved until Lead is called. The
// caller must call Shutdown, even if it never calls Serve.
func New(cfg Config, table *fsm.Table, log Log) *Server {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.liveMemory == nil {
		cfg.liveMemory = liveMemory
	}
	if cfg.wallClock == nil {
		cfg.wallClock = time.Now
	}

	s := &Server{
		cfg:        cfg,
		replicated: log,
		log:        cfg.Logger,
		clocks:     clocks{start: time.Now(), raw: withFallback(cfg.rawClock, cfg.Logger)},
		inbox:      make(chan *inbound, inboxSize),
		urgent:     make(chan struct{}, 1),
		results:    make(chan commitResult),
		control:    make(chan func()),
		stop:       make(chan struct{}),
		stopped:    make(chan struct{}),
		listeners:  make(map[net.Listener]struct{}),
		sessions:   make(map[*session]struct{}),
		pools:      make(sessionPools),
		standbys:   make(standbyIndex),
	}
	s.maxPerHost = cmp.Or(cfg.MaxSessionsPerAddress, math.MaxInt)
	s.replyBudget.limit = cfg.maxUnread()
	s.replyBudget.onExceeded = s.shedSlowReaders
	s.audience.Backlogged = func() bool { return len(s.inbox) > 0 || s.stats.queue.Load() > int64(cfg.MaxBatchOps) }
	s.audience.Sessions = s.stats.sessions.Load
	s.inbounds.New = func() any { return new(inbound) }

	s.q = newSequencer(cfg, table, log, &s.stats, func(e *entry, res fsm.Result, err error) {
		select {
		case s.results <- commitResult{e, res, err}:
		case <-s.stop:
		}
	})
	if cfg.TLS != nil {
		cfg.TLS.SetConnectionLimit(cfg.MaxSessions)
		cfg.OverloadedAt = cfg.TLS.OverloadedAt
	}
	if cfg.OverloadedAt != nil {
		s.q.reconnect.overloadedAt = func() time.Duration { return cfg.OverloadedAt().Sub(s.start) }
	}
	if cfg.Access != nil {
		cfg.Access.OnChange(s.enforceRules)
	}

	go s.run()
	return s
}

// Lead begins a term of leadership: epoch is the log index of this node's
// Takeover entry and base the cluster time its Apply returned.
func (s *Server) Lead(epoch uint64, base time.Duration) {
	s.do(func() { s.q.lead(epoch, base) })
}

// Follow ends a term of leadership. After it returns, no further entry is proposed for that term.
func (s *Server) Follow() { s.do(s.q.follow) }

// Waiters returns the number of queued acquires for each of the keys.
func (s *Server) Waiters(keys []string) []int {
	counts := make([]int, len(keys))
	s.do(func() {
		for i, key := range keys {
			counts[i] = int(s.q.waitersFor(key))
		}
	})
	return counts
}

// do runs f on the sequencer's goroutine and waits for it, unless the server
// has stopped.
func (s *Server) do(f func()) {
	done := make(chan struct{})
	select {
	case s.control <- func() { f(); close(done) }:
		<-done
	case <-s.stop:
	}
}

// Alive returns an error unless the sequencer responds within d.
func (s *Server) Alive(d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case s.control <- func() {}:
		return nil
	case <-s.stop:
		return errors.New("client front end is stopped")
	case <-timer.C:
		return fmt.Errorf("client front end did not respond within %s", d)
	}
}

// run is the sequencer's goroutine.
func (s *Server) run() {
	defer close(s.stopped)
	timer := time.NewTimer(0) // a first iteration without input logs a grant pause
	defer timer.Stop()

	for {
		// The select ignores a nil channel.
		inbox := s.inbox
		var urgent chan struct{}
		switch {
		case s.q.full():
			inbox = nil // backpressure: sessions block and stop reading their sockets
		case s.q.collectsRenewals() && len(inbox) == 0:
			inbox = nil // further renewals can wait for the timer
			urgent = s.urgent
		}

		select {
		case in := <-inbox:
			s.handleInbound(in)
		case <-urgent:
			s.q.advanceClock(s.now())
		case result := <-s.results:
			s.q.advanceClock(s.now())
			s.q.resolve(result)
		case f := <-s.control:
			s.q.advanceClock(s.now())
			f()
		case <-timer.C:
			s.q.advanceClock(s.now())
		case <-s.stop:
			return
		}

		s.gather()
		s.q.flush()
		if s.q.pacing() {
			// Yield, because timers and channels wake this goroutine ahead of the run queue. It would otherwise make
			// goroutines runnable faster than they can run, and Raft's goroutines wait in the same queue.
			runtime.Gosched()
		}

		if wake, ok := s.q.nextWake(); ok {
			timer.Reset(max(wake-s.mono(), 0))
		} else {
			timer.Stop()
		}
	}
}

// gather handles the input that is already waiting, so that it is batched into the same entry.
func (s *Server) gather() {
	for taken := 0; taken < gatherRequests; {
		// Results and control calls come first, and are taken even under backpressure. Sessions end by control calls, so
		// they would otherwise end one per iteration, and hold their memory until then.
		select {
		case result := <-s.results:
			s.q.advanceClock(s.now())
			s.q.resolve(result)
			continue
		case f := <-s.control:
			s.q.advanceClock(s.now())
			f()
			taken += controlWeight
			continue
		default:
		}

		if s.q.full() {
			return
		}
		select {
		case in := <-s.inbox:
			taken += s.handleInbound(in)
		default:
			return
		}
	}
}

// handleInbound handles a chain of batches and returns the number of requests.
func (s *Server) handleInbound(in *inbound) (requests int) {
	s.q.advanceClock(s.now())
	for in != nil {
		next := in.next
		s.reportRequests(in.sess)
		s.q.handleRequests(in)
		requests += len(in.reqs)

		in.sess = nil
		in.next = nil
		clear(in.reqs)
		// While the server is congested, readers allocate small batches instead of using the pool; see readSome.
		if s.unhandled.Add(-int64(len(in.reqs))) <= maxUnhandled {
			s.inbounds.Put(in)
		}
		in = next
	}
	return requests
}

// deliver passes input to the sequencer. It returns false if the server is stopping. Input that is not urgent
// does not wake a sequencer that is collecting renewals, and must hold nothing else.
func (s *Server) deliver(in *inbound, urgent bool) bool {
	select {
	case s.inbox <- in:
	case <-s.stop:
		return false
	}

	fillingUp := len(s.inbox) > inboxSize/2
	if urgent || fillingUp {
		s.wake()
	}
	return true
}

// wake makes a sequencer that is collecting renewals take its input.
func (s *Server) wake() {
	select {
	case s.urgent <- struct{}{}:
	default:
	}
}

// sessionEnded unregisters a session. It is the last call of the session's goroutine.
func (s *Server) sessionEnded(sess *session, lost []grantRef) {
	call, isCall := sess.conn.(*callConn)
	if isCall && call.err == nil { // its only request was answered, so the sequencer holds no state for it
		return
	}

	s.do(func() {
		s.reportSessionEnd(sess)
		s.q.sessionEnded(sess, lost)
	})
	if !isCall { // a call's Conn is registered instead
		s.unregister(sess)
	}
}

// unregister frees a session's place within the session limits.
func (s *Server) unregister(sess *session) {
	s.mu.Lock()
	delete(s.sessions, sess)
	s.pools.remove(sess)
	s.standbys.remove(sess)
	s.mu.Unlock()

	s.hosts.Add(sess.conn, -1)
	s.unauthenticated.Leave(sess.conn)
	s.stats.sessions.Add(-1)
}
