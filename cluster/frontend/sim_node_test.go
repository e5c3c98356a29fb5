package frontend

import (
	"bytes"
	"hash/crc32"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// simNode is one process: the real sequencer and lock table on top of the simulated Raft, driven the way
// Server.run drives them.
type simNode struct {
	w         *simWorld
	id        int
	up        bool
	gen       int           // process generation: events scheduled by an earlier one are dropped
	startedAt time.Duration // true time at which its monotonic clock read zero
	resumeAt  time.Duration // the process is paused until this time
	simRaft

	table     *fsm.Table
	srv       *Server // never started: the simulation stands in for its goroutine
	q         *sequencer
	inbox     []*simSession // sessions with requests for the sequencer
	results   []commitResult
	control   []func()
	scheduled bool // run is scheduled
	wake      time.Duration
	open      []*simSession

	// The leadership state that cluster.Node keeps.
	gains   int
	ledAt   time.Duration // monotonic
	serving bool

	proposed  []*fsm.Entry  // proposed by the current run
	proposals []simProposal // proposed, not yet in the Raft log
	snap      []byte
	snapAt    int
}

func newSimNode(w *simWorld, id int) *simNode {
	n := &simNode{w: w, id: id}
	n.start()
	return n
}

// start starts the process from its persisted state.
func (n *simNode) start() {
	cfg := DefaultConfig()
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.wallClock = func() time.Time { return simWallStart.Add(n.w.now) }
	if n.w.odds.tight {
		cfg.MaxWaitersPerKey, cfg.MaxBatchOps, cfg.MaxEntriesInflight = 3, 2, 3
	}
	if n.w.odds.small {
		cfg.MaxGrants, cfg.MaxWaiters, cfg.MaxQueue, cfg.MaxBatchOps = 2, 4, 2, 2
		cfg.MaxWatchers, cfg.MaxValueBytes = 1, 1
	}
	n.up, n.startedAt = true, n.w.now-time.Duration(n.w.rnd.Int64N(int64(time.Hour)))
	// Use an unseeded hash: it decides which of several leases expires first, and a seed must always
	// give the same run.
	n.table = fsm.NewTable(func(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) })
	n.commit, n.applied = 0, 0
	if n.snap != nil {
		n.w.seen.Restores++
		if err := n.table.Restore(bytes.NewReader(n.snap)); err != nil {
			n.w.fail("n%d cannot restore its snapshot: %v", n.id, err)
		}
		n.commit, n.applied = n.snapAt, n.snapAt
	}
	n.srv = &Server{replyBudget: replyBudget{limit: 1 << 40}, cfg: cfg, log: cfg.Logger}
	n.q = newSequencer(cfg, n.table, n, &n.srv.stats, func(e *entry, res fsm.Result, err error) {
		n.results = append(n.results, commitResult{e, res, err})
		n.schedule()
	})
	n.q.keyCache.ring = n.q.keyCache.ring[:1+n.id%simKeys] // cache sizes range from one key to all keys
	for _, other := range n.w.nodes {
		if other != n && other.up {
			other.sending[n.id] = false
			other.match[n.id], other.sentCommit[n.id] = 0, 0
			other.send(n.id)
		}
	}
}

// crash ends the process. The log, the term and the snapshot survive.
func (n *simNode) crash() {
	n.w.logf("n%d crashes", n.id)
	n.w.seen.Crashes++
	for _, s := range n.open {
		s.cut()
	}
	n.up, n.gen = false, n.gen+1
	n.simRaft = simRaft{term: n.term, log: n.log}
	n.inbox, n.results, n.control, n.open, n.proposals = nil, nil, nil, nil, nil
	n.scheduled, n.wake, n.serving, n.resumeAt = false, 0, false, 0
}

func (n *simNode) running() bool { return n.up && n.w.now >= n.resumeAt }

// mono reads the node's monotonic clock.
func (n *simNode) mono() time.Duration {
	age := n.w.now - n.startedAt
	if n.w.odds.fastClock {
		return age + age/12
	}
	return age
}

func (n *simNode) now() timestamp { return timestamp{n.mono(), n.w.now - n.startedAt} }

// trueTime returns the true time at which the node's monotonic clock reads mono.
func (n *simNode) trueTime(mono time.Duration) time.Duration {
	if n.w.odds.fastClock {
		return n.startedAt + mono - mono/13
	}
	return n.startedAt + mono
}

// after runs f in the node's process after d. It drops f if the process has crashed by then, and defers
// it while the process is paused.
func (n *simNode) after(d time.Duration, f func()) {
	gen := n.gen
	var run func()
	run = func() {
		switch {
		case n.gen != gen:
		case n.w.now < n.resumeAt:
			n.w.after(n.resumeAt-n.w.now+time.Duration(n.w.rnd.IntN(2000))*time.Microsecond, run)
		default:
			f()
		}
	}
	n.w.after(d, run)
}

// schedule makes the sequencer run shortly.
func (n *simNode) schedule() {
	if !n.scheduled {
		n.scheduled = true
		n.after(n.w.shortDelay()/10, func() { n.scheduled = false; n.run() })
	}
}

// run is one iteration of Server.run: one ready input chosen at random, then whatever else has arrived.
func (n *simNode) run() {
	w, q := n.w, n.q
	wasLeading := q.leading
	q.advanceClock(n.now())
	switch first := w.rnd.IntN(3); {
	case first == 0 && len(n.control) > 0:
		f := n.control[0]
		n.control = n.control[1:]
		f()
	case first == 1 && len(n.inbox) > 0:
		n.input()
	}
	for len(n.results) > 0 || len(n.inbox) > 0 && !q.full() {
		if len(n.results) > 0 {
			f := n.results[0]
			n.results = n.results[1:]
			q.resolve(f)
		} else {
			n.input()
		}
	}
	q.flush()
	w.afterRun(n)
	if wasLeading && !q.leading && n.serving {
		n.after(w.shortDelay(), n.resign)
	}
	if len(n.control) > 0 {
		n.schedule()
	}
	n.setTimer()
}

func (n *simNode) setTimer() {
	wake, ok := n.q.nextWake()
	if !ok {
		return
	}
	if wake <= n.mono() {
		n.w.fail("n%d would spin: next wake at %v, now %v", n.id, wake, n.mono())
	}
	at := n.trueTime(wake)
	if n.wake != 0 && n.wake <= at {
		return // an earlier timer is pending and will set this one again
	}
	n.wake = at
	n.after(at-n.w.now, func() {
		if n.wake == at {
			n.wake = 0
			n.run()
		}
	})
}

func (n *simNode) input() {
	s := n.inbox[0]
	n.inbox = n.inbox[1:]
	in := &inbound{sess: s.session, reqs: s.read}
	s.read = nil
	n.w.onInput(n, in)
	n.q.handleRequests(in)
}

func (n *simNode) do(f func()) {
	n.control = append(n.control, f)
	n.schedule()
}

// Propose implements Log.
func (n *simNode) Propose(data []byte, done func(fsm.Result, error)) {
	e, err := fsm.DecodeEntry(data)
	if err != nil {
		n.w.fail("n%d proposed an undecodable entry: %v", n.id, err)
	}
	n.proposed = append(n.proposed, e)
	if !n.serving {
		n.answer(done, fsm.Result{}, fsm.ErrNotExecuted)
		return
	}
	// The entry is in transit to Raft's main loop. By the time it arrives a new term may have begun,
	// possibly led by this same node.
	n.proposals = append(n.proposals, simProposal{simEntry{data: data, entry: e, proposedAt: n.w.now}, done})
	d := n.w.shortDelay()
	if !n.w.quiet() && n.w.chance(n.w.odds.slow/6) {
		d *= 50 // the main loop is blocked on the disk
	}
	n.after(d, n.appendProposal)
}

func (n *simNode) appendProposal() {
	p := n.proposals[0]
	n.proposals = n.proposals[1:]
	if !n.isLeader || !n.w.quiet() && n.w.chance(n.w.odds.reject) {
		n.answer(p.done, fsm.Result{}, fsm.ErrNotExecuted)
		return
	}
	n.append(p.simEntry, p.done)
}

// LeaderClientAddr implements Log. It returns a letter that identifies the leader, or sometimes "".
func (n *simNode) LeaderClientAddr() string {
	if n.w.seq%3 == 0 {
		return ""
	}
	return n.table.Leader().ClientAddr
}

// ClusterIdentity implements Log.
func (n *simNode) ClusterIdentity() (string, [16]byte) { return "sim", [16]byte{1} }

// LacksOnlyInit implements Log.
func (n *simNode) LacksOnlyInit() bool { return false }

// VoterClientAddrs implements Log.
func (n *simNode) VoterClientAddrs() string { return "" }

// Resign implements Log as a no-op. It is called from another goroutine, which would make the history
// nondeterministic, so run detects the step-down itself.
func (n *simNode) Resign(string) {}

func (n *simNode) resign() {
	if !n.serving {
		return
	}
	if other := n.w.nodes[(n.id+1+n.w.rnd.IntN(simNodes-1))%simNodes]; n.isLeader && (!other.running() || !other.campaign()) && n.isLeader {
		n.leadershipChanged(true) // the transfer failed: start a new epoch
	}
}

// notify delivers Raft's leadership notification. A loss that is followed by a gain may never be
// delivered.
func (n *simNode) notify(gained bool) {
	n.after(n.w.shortDelay()/2, func() {
		if gained == n.isLeader {
			n.leadershipChanged(gained)
		}
	})
}

// leadershipChanged mirrors how cluster.Node handles a leadership notification.
func (n *simNode) leadershipChanged(gained bool) {
	n.gains++
	if n.serving {
		n.serving = false
		n.do(n.q.follow)
	}
	if gained {
		n.takeOver(n.gains)
	}
}

func (n *simNode) takeOver(gain int) {
	if n.gains != gain || !n.isLeader {
		return
	}
	e := &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{
		NodeID: "n", ClientAddr: string(rune('a' + n.id)), TokenFloor: uint64(n.w.rnd.IntN(1000)),
	}}}}
	data, err := fsm.AppendEntry(nil, e)
	if err != nil {
		panic(err)
	}
	n.append(simEntry{data: data, entry: e, proposedAt: n.w.now}, func(res fsm.Result, err error) {
		if n.gains != gain || !n.isLeader || n.serving {
			return
		}
		if err != nil {
			n.after(100*time.Millisecond, func() { n.takeOver(gain) })
			return
		}
		n.serving = true
		n.do(func() { n.q.lead(res.Index, res.Clock); n.w.onLead(n) })
	})
}
