package frontend

import (
	"bytes"
	"hash/crc32"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// simNode is one process: the real sequencer and lock table over the simulated
// agreement, driven as Server.run drives them.
type simNode struct {
	w         *simWorld
	id        int
	up        bool
	gen       int           // of the process: what an earlier one had under way is void
	startedAt time.Duration // its monotonic clock began then
	resumeAt  time.Duration // it is frozen until then
	simRaft

	table     *fsm.Table
	srv       *Server // never run: the simulation is its goroutine
	q         *sequencer
	inbox     []*simSession // with requests that were read
	results   []commitResult
	control   []func()
	scheduled bool // run is on its way
	wake      time.Duration
	open      []*simSession

	// What cluster/leadership.go keeps.
	gains   int
	serving bool

	proposed  []*fsm.Entry  // proposed by the run under way
	proposals []simProposal // proposed, not yet with raft
	snap      []byte
	snapAt    int
}

func newSimNode(w *simWorld, id int) *simNode {
	n := &simNode{w: w, id: id}
	n.start()
	return n
}

// start begins a process with what is on its disk.
func (n *simNode) start() {
	cfg := DefaultConfig()
	cfg.Logger = slog.New(slog.DiscardHandler)
	if n.w.odds.tight {
		cfg.MaxWaitersPerKey, cfg.MaxBatchOps, cfg.MaxEntriesInflight = 3, 2, 3
	}
	if n.w.odds.small {
		cfg.MaxGrants, cfg.MaxWaiters, cfg.MaxQueue, cfg.MaxBatchOps = 2, 4, 2, 2
	}
	n.up, n.startedAt = true, n.w.now-time.Duration(n.w.rnd.Int64N(int64(time.Hour)))
	// No secret hash: it decides which of many leases are ended first, and a seed has to give the same run.
	n.table = fsm.NewTable(func(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) })
	n.commit, n.applied = 0, 0
	if n.snap != nil {
		n.w.seen.Restores++
		if err := n.table.Restore(bytes.NewReader(n.snap)); err != nil {
			n.w.fail("n%d does not take its snapshot: %v", n.id, err)
		}
		n.commit, n.applied = n.snapAt, n.snapAt
	}
	n.srv = &Server{replyBudget: replyBudget{limit: 1 << 40}, cfg: cfg, log: cfg.Logger}
	n.q = newSequencer(cfg, n.table, n, &n.srv.stats, func(e *entry, res fsm.Result, err error) {
		n.results = append(n.results, commitResult{e, res, err})
		n.schedule()
	})
	n.q.keyCache.ring = n.q.keyCache.ring[:1+n.id%simKeys] // from one state that stays to all of them
	for _, other := range n.w.nodes {
		if other != n && other.up {
			other.sending[n.id] = false
			other.match[n.id], other.sentCommit[n.id] = 0, 0
			other.send(n.id)
		}
	}
}

// crash ends the process. The log, the term and the snapshot stay.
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

// trueTime is the true time at which the monotonic clock gets to a reading.
func (n *simNode) trueTime(mono time.Duration) time.Duration {
	if n.w.odds.fastClock {
		return n.startedAt + mono - mono/13
	}
	return n.startedAt + mono
}

// after runs f in the node's process: never if it has crashed by then, and after
// the thaw if it is frozen.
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

// schedule sees to it that the sequencer runs soon.
func (n *simNode) schedule() {
	if !n.scheduled {
		n.scheduled = true
		n.after(n.w.shortDelay()/10, func() { n.scheduled = false; n.run() })
	}
}

// run is one turn of Server.run: one thing that is there, whichever, then what
// else has arrived.
func (n *simNode) run() {
	w, q := n.w, n.q
	led := q.leading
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
	if led && !q.leading && n.serving {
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
		n.w.fail("n%d would spin: it wakes at %v and it is %v", n.id, wake, n.mono())
	}
	at := n.trueTime(wake)
	if n.wake != 0 && n.wake <= at {
		return // it runs before that, and sets the timer anew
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
		n.w.fail("n%d proposes what is no entry: %v", n.id, err)
	}
	n.proposed = append(n.proposed, e)
	if !n.serving {
		n.answer(done, fsm.Result{}, fsm.ErrNotExecuted)
		return
	}
	// The entry is on its way to Raft's loop, and another term may have begun
	// when it gets there: for this node, too.
	n.proposals = append(n.proposals, simProposal{simEntry{data: data, entry: e, proposedAt: n.w.now}, done})
	d := n.w.shortDelay()
	if !n.w.quiet() && n.w.chance(n.w.odds.slow/6) {
		d *= 50 // its loop waits for the disk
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

// LeaderClientAddr implements Log: a letter for the leader, or nothing.
func (n *simNode) LeaderClientAddr() string {
	if n.w.seq%3 == 0 {
		return ""
	}
	return n.table.Leader().ClientAddr
}

// Resign implements Log. It comes from another goroutine: run notices by itself
// that the sequencer has given up, so that a history has one order.
func (n *simNode) Resign(string) {}

func (n *simNode) resign() {
	if !n.serving {
		return
	}
	if other := n.w.nodes[(n.id+1+n.w.rnd.IntN(simNodes-1))%simNodes]; n.isLeader && (!other.running() || !other.campaign()) && n.isLeader {
		n.leadershipChanged(true) // nobody took it: the term begins anew
	}
}

// notify passes on raft's word on leadership. A loss that is followed by a gain may
// never be seen.
func (n *simNode) notify(gained bool) {
	n.after(n.w.shortDelay()/2, func() {
		if gained == n.isLeader {
			n.leadershipChanged(gained)
		}
	})
}

// leadershipChanged does what cluster/leadership.go does.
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
