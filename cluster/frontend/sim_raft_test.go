package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// The simulated nodes follow Raft's rules, except that each AppendEntries carries the whole log and an
// election takes one step. The front end sees everything that real Raft can produce: entries that are
// rejected, lost, committed by a later leader without their proposer learning of it, or resolved out of
// order; leaders that do not know they are deposed; and a loss and regain of leadership that is reported
// as a gain only.

// simEntry is one log entry. Entries are immutable, so logs share backing arrays; appending to a
// truncated log copies it.
type simEntry struct {
	term       uint64
	data       []byte        // nil for the no-op that starts a term
	entry      *fsm.Entry    // data, decoded
	proposedAt time.Duration // true time at which it was proposed
}

// simRaft is a node's Raft state. Term and log survive a crash.
type simRaft struct {
	term              uint64
	log               []simEntry
	commit, applied   int // number of entries
	isLeader          bool
	match, sentCommit [simNodes]int
	sending           [simNodes]bool
	pending           []simPending
	applying          bool
}

// simProposal is a proposed entry that is not in any log yet.
type simProposal struct {
	simEntry
	done func(fsm.Result, error)
}

// simPending is a proposal in this node's log whose outcome has not been reported.
type simPending struct {
	index int
	done  func(fsm.Result, error)
}

const simRetry = 50 * time.Millisecond

// append appends an entry to the leader's log and replicates it.
func (n *simNode) append(e simEntry, done func(fsm.Result, error)) {
	e.term = n.term
	n.log = append(n.log, e)
	if done != nil {
		n.pending = append(n.pending, simPending{len(n.log), done})
		index, timeout := len(n.log), n.w.shortDelay()*20+2*time.Second
		n.after(timeout, func() { // the proposal timeout
			if done := n.takePending(index); done != nil {
				n.answer(done, fsm.Result{}, fsm.ErrUnknown)
			}
		})
	}
	n.match[n.id] = len(n.log) // the leader's own copy is durable
	n.replicate()
}

// takePending removes and returns the callback that waits for the entry at index, if any.
func (n *simNode) takePending(index int) func(fsm.Result, error) {
	for i, p := range n.pending {
		if p.index == index {
			n.pending = append(n.pending[:i:i], n.pending[i+1:]...)
			return p.done
		}
	}
	return nil
}

func (n *simNode) replicate() {
	for f := range simNodes {
		if f != n.id {
			n.send(f)
		}
	}
}

// send sends the whole log to one follower, unless the follower is up to date or an RPC to it is in
// flight.
func (n *simNode) send(f int) {
	w := n.w
	if !n.isLeader || n.sending[f] || n.match[f] == len(n.log) && n.sentCommit[f] == n.commit {
		return
	}
	n.sending[f] = true
	term, log, commit, to := n.term, n.log[:len(n.log):len(n.log)], n.commit, w.nodes[f]
	retry := func() { n.sending[f] = false; n.send(f) }
	if !to.up || w.cut[n.id][f] || !w.quiet() && w.chance(w.odds.lose) {
		n.after(simRetry, retry)
		return
	}
	deliver := func() {
		peerTerm, ok := to.receive(term, log, commit)
		if w.cut[f][n.id] {
			n.after(simRetry, retry)
			return
		}
		n.after(w.shortDelay(), func() {
			n.sending[f] = false
			switch {
			case peerTerm > n.term:
				n.adoptTerm(peerTerm)
			case ok && n.isLeader && n.term == term:
				n.match[f], n.sentCommit[f] = max(n.match[f], len(log)), max(n.sentCommit[f], commit)
				n.advance()
				n.send(f)
			}
		})
	}
	to.after(w.shortDelay(), deliver) // if the follower crashes first, start sends again
	if !w.quiet() && w.chance(w.odds.duplicate) {
		to.after(10*w.shortDelay(), func() { to.receive(term, log, commit) })
	}
}

// receive handles AppendEntries on a follower. It returns the follower's term and whether it accepted
// the log.
func (n *simNode) receive(term uint64, log []simEntry, commit int) (uint64, bool) {
	if term < n.term {
		return n.term, false
	}
	if term > n.term || n.isLeader {
		n.adoptTerm(term)
	}
	same := n.commit
	for same < min(len(n.log), len(log)) && n.log[same].term == log[same].term {
		same++
	}
	if same < len(log) { // the leader's log is longer or conflicts
		n.w.seen.Lost += max(len(n.log)-same, 0)
		n.log = log
	}
	n.committed(min(commit, len(log)))
	return n.term, true
}

// advance commits the entries that a quorum has stored, if the last is from the leader's own term.
func (n *simNode) advance() {
	a, b, c := n.match[0], n.match[1], n.match[2]
	median := max(min(a, b), min(max(a, b), c))
	if median > n.commit && n.log[median-1].term == n.term {
		n.committed(median)
		n.after(20*time.Millisecond, n.replicate) // sends the commit index if no other RPC has by then
	}
}

// committed raises the commit index and schedules the state machine, which has its own goroutine.
func (n *simNode) committed(commit int) {
	if commit <= n.commit {
		return
	}
	n.commit = commit
	if !n.applying {
		n.applying = true
		n.after(n.w.shortDelay()/10, n.apply)
	}
}

func (n *simNode) apply() {
	n.applying = false
	for n.applied < n.commit {
		e := &n.log[n.applied]
		n.applied++
		var res fsm.Result
		if e.data != nil {
			res = n.table.Apply(uint64(n.applied), e.data)
		}
		n.w.applied(n, n.applied, e, res)
		if done := n.takePending(n.applied); done != nil {
			n.answer(done, res, res.Err)
		}
	}
}

// answer reports an entry's outcome to its proposer, as if from a separate goroutine.
func (n *simNode) answer(done func(fsm.Result, error), res fsm.Result, err error) {
	n.after(n.w.shortDelay()/4, func() { done(res, err) })
}

// adoptTerm sets the term and steps down if the node is the leader.
func (n *simNode) adoptTerm(term uint64) {
	n.term = term
	if !n.isLeader {
		return
	}
	n.isLeader = false
	n.w.seen.Deposed++
	n.w.logf("n%d is deposed, %d proposals unanswered", n.id, len(n.pending))
	for _, p := range n.pending {
		n.answer(p.done, fsm.Result{}, fsm.ErrUnknown)
	}
	n.pending = nil
	n.notify(false)
}

// campaign tries to make n the leader of a new term.
func (n *simNode) campaign() bool {
	w, term, votes := n.w, n.term+1, 1
	for _, v := range w.nodes {
		if v == n || !v.running() || w.cut[n.id][v.id] || w.cut[v.id][n.id] || v.term >= term {
			continue
		}
		v.adoptTerm(term)
		if lastTerm(v.log) < lastTerm(n.log) || lastTerm(v.log) == lastTerm(n.log) && len(v.log) <= len(n.log) {
			votes++
		}
	}
	n.adoptTerm(term)
	if votes < 2 {
		return false
	}
	w.logf("n%d leads term %d from entry %d", n.id, term, len(n.log)+1)
	w.seen.Terms++
	n.isLeader, n.match, n.sentCommit, n.sending = true, [simNodes]int{}, [simNodes]int{}, [simNodes]bool{}
	n.notify(true)
	n.append(simEntry{}, nil)
	return true
}

func lastTerm(log []simEntry) uint64 {
	if len(log) == 0 {
		return 0
	}
	return log[len(log)-1].term
}

// heartbeat models heartbeat timeouts: a leader that cannot reach a quorum steps down, and if there is
// no leader a random node campaigns.
func (w *simWorld) heartbeat() {
	hasLeader := false
	for _, n := range w.nodes {
		if !n.running() || !n.isLeader {
			continue
		}
		reached := 1
		for _, v := range w.nodes {
			if v != n && v.running() && !w.cut[n.id][v.id] && !w.cut[v.id][n.id] && v.term <= n.term {
				reached++
			}
		}
		if reached < 2 {
			n.adoptTerm(n.term)
		} else {
			hasLeader = true
		}
	}
	if n := w.nodes[w.rnd.IntN(simNodes)]; !hasLeader && n.running() {
		n.campaign()
	}
	w.after(100*time.Millisecond+time.Duration(w.rnd.IntN(200))*time.Millisecond, w.heartbeat)
}
