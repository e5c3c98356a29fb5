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
	w     *simWorld
	id    int
	up    bool
	gen   int           // of the process: what an earlier one had under way is void
	birth time.Duration // its monotonic clock began then
	thaw  time.Duration // it is frozen until then
	simRaft

	table   *fsm.Table
	srv     *Server // never run: the simulation is its goroutine
	q       *sequencer
	inbox   []*simSession // with requests that were read
	fates   []fate
	control []func()
	awoken  bool // run is on its way
	wake    time.Duration
	open    []*simSession

	// What cluster/leadership.go keeps.
	gains   int
	serving bool

	sealed   []*fsm.Entry  // proposed by the run under way
	entering []simEntering // proposed, not yet with raft
	snap     []byte
	snapAt   int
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
	n.up, n.birth = true, n.w.now-time.Duration(n.w.rnd.Int64N(int64(time.Hour)))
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
	n.srv = &Server{unread: unread{most: 1 << 40}, cfg: cfg, log: cfg.Logger}
	n.q = newSequencer(cfg, n.table, n, &n.srv.stats, func(e *entry, res fsm.Result, err error) {
		n.fates = append(n.fates, fate{e, res, err})
		n.stir()
	})
	n.q.recent.ring = n.q.recent.ring[:1+n.id%simKeys] // from one state that stays to all of them
	for _, other := range n.w.nodes {
		if other != n && other.up {
			other.sending[n.id] = false
			other.match[n.id], other.told[n.id] = 0, 0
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
	n.inbox, n.fates, n.control, n.open, n.entering = nil, nil, nil, nil, nil
	n.awoken, n.wake, n.serving, n.thaw = false, 0, false, 0
}

func (n *simNode) awake() bool { return n.up && n.w.now >= n.thaw }

// mono reads the node's monotonic clock.
func (n *simNode) mono() time.Duration {
	age := n.w.now - n.birth
	if n.w.odds.fast {
		return age + age/12
	}
	return age
}

func (n *simNode) now() moment { return moment{n.mono(), n.w.now - n.birth} }

// when is the true time at which the monotonic clock gets to a reading.
func (n *simNode) when(mono time.Duration) time.Duration {
	if n.w.odds.fast {
		return n.birth + mono - mono/13
	}
	return n.birth + mono
}

// after runs f in the node's process: never if it has crashed by then, and after
// the thaw if it is frozen.
func (n *simNode) after(d time.Duration, f func()) {
	gen := n.gen
	var run func()
	run = func() {
		switch {
		case n.gen != gen:
		case n.w.now < n.thaw:
			n.w.after(n.thaw-n.w.now+time.Duration(n.w.rnd.IntN(2000))*time.Microsecond, run)
		default:
			f()
		}
	}
	n.w.after(d, run)
}

// stir sees to it that the sequencer runs soon.
func (n *simNode) stir() {
	if !n.awoken {
		n.awoken = true
		n.after(n.w.soon()/10, func() { n.awoken = false; n.run() })
	}
}

// run is one turn of Server.run: one thing that is there, whichever, then what
// else has arrived.
func (n *simNode) run() {
	w, q := n.w, n.q
	led := q.leading
	q.look(n.now())
	switch first := w.rnd.IntN(3); {
	case first == 0 && len(n.control) > 0:
		f := n.control[0]
		n.control = n.control[1:]
		f()
	case first == 1 && len(n.inbox) > 0:
		n.input()
	}
	for len(n.fates) > 0 || len(n.inbox) > 0 && !q.full() {
		if len(n.fates) > 0 {
			f := n.fates[0]
			n.fates = n.fates[1:]
			q.settle(f)
		} else {
			n.input()
		}
	}
	q.finish()
	w.decided(n)
	if led && !q.leading && n.serving {
		n.after(w.soon(), n.resign)
	}
	if len(n.control) > 0 {
		n.stir()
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
	at := n.when(wake)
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
	n.w.taken(n, in)
	n.q.take(in)
}

func (n *simNode) do(f func()) {
	n.control = append(n.control, f)
	n.stir()
}

// Propose implements Log.
func (n *simNode) Propose(data []byte, done func(fsm.Result, error)) {
	e, err := fsm.DecodeEntry(data)
	if err != nil {
		n.w.fail("n%d proposes what is no entry: %v", n.id, err)
	}
	n.sealed = append(n.sealed, e)
	if !n.serving {
		n.answer(done, fsm.Result{}, fsm.ErrNotExecuted)
		return
	}
	// The entry is on its way to Raft's loop, and another term may have begun
	// when it gets there: for this node, too.
	n.entering = append(n.entering, simEntering{simEntry{data: data, entry: e, sealed: n.w.now}, done})
	d := n.w.soon()
	if !n.w.calm() && n.w.chance(n.w.odds.slow/6) {
		d *= 50 // its loop waits for the disk
	}
	n.after(d, n.enter)
}

func (n *simNode) enter() {
	p := n.entering[0]
	n.entering = n.entering[1:]
	if !n.leads || !n.w.calm() && n.w.chance(n.w.odds.refuse) {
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
	if other := n.w.nodes[(n.id+1+n.w.rnd.IntN(simNodes-1))%simNodes]; n.leads && (!other.awake() || !other.campaign()) && n.leads {
		n.change(true) // nobody took it: the term begins anew
	}
}

// notify passes on raft's word on leadership. A loss that is followed by a gain may
// never be seen.
func (n *simNode) notify(gained bool) {
	n.after(n.w.soon()/2, func() {
		if gained == n.leads {
			n.change(gained)
		}
	})
}

// change does what cluster/leadership.go does.
func (n *simNode) change(gained bool) {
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
	if n.gains != gain || !n.leads {
		return
	}
	e := &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{
		NodeID: "n", ClientAddr: string(rune('a' + n.id)), TokenFloor: uint64(n.w.rnd.IntN(1000)),
	}}}}
	data, err := fsm.AppendEntry(nil, e)
	if err != nil {
		panic(err)
	}
	n.append(simEntry{data: data, entry: e, sealed: n.w.now}, func(res fsm.Result, err error) {
		if n.gains != gain || !n.leads || n.serving {
			return
		}
		if err != nil {
			n.after(100*time.Millisecond, func() { n.takeOver(gain) })
			return
		}
		n.serving = true
		n.do(func() { n.q.lead(res.Index, res.Clock); n.w.led(n) })
	})
}
