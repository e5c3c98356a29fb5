package frontend

import (
	"bytes"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
)

// simFaults are the kinds of fault. A history enables each with probability 1/2.
var simFaults = []func(*simWorld){
	(*simWorld).depose, (*simWorld).partition, (*simWorld).pause, (*simWorld).crash, (*simWorld).snapshot, (*simWorld).regain,
	(*simWorld).breakLock, (*simWorld).changeRules,
}

// fault injects one of the enabled faults and reschedules itself until the quiet period.
func (w *simWorld) fault() {
	if w.quiet() {
		return
	}
	w.odds.faults[w.rnd.IntN(len(w.odds.faults))](w)
	w.after(time.Duration(w.rnd.Int64N(int64(2*w.odds.faultInterval))), w.fault)
}

func (w *simWorld) someNode() *simNode { return w.nodes[w.rnd.IntN(simNodes)] }

// depose elects another leader while the current one is healthy.
func (w *simWorld) depose() {
	if n := w.someNode(); n.running() && !n.isLeader {
		n.campaign()
	}
}

// regain makes the leader lose and win an election before its front end is notified.
func (w *simWorld) regain() {
	for _, n := range w.nodes {
		if n.running() && n.isLeader {
			n.campaign()
			return
		}
	}
}

// partition cuts one link, or all links of a node, in one or both directions.
func (w *simWorld) partition() {
	a, b := w.rnd.IntN(simNodes), w.rnd.IntN(simNodes)
	both, off := w.rnd.IntN(2) == 0, w.rnd.IntN(2) == 0
	set := func(cut bool) {
		for i := range simNodes {
			if i == a || i != b && !off {
				continue
			}
			w.cut[a][i] = cut
			w.cut[i][a] = cut && both
		}
	}
	set(true)
	w.logf("links of n%d are cut", a)
	w.after(time.Duration(w.rnd.IntN(3000))*time.Millisecond, func() { set(false); w.logf("links of n%d are restored", a) })
}

// pause stops a process for a while, as SIGSTOP does.
func (w *simWorld) pause() {
	n, d := w.someNode(), time.Duration(w.rnd.IntN(1000))*time.Millisecond
	if w.rnd.IntN(3) == 0 {
		d *= 4
	}
	if n.running() {
		w.logf("n%d is paused for %v", n.id, d)
		w.seen.Pauses++
		n.resumeAt = w.now + d
	}
}

func (w *simWorld) crash() {
	if n := w.someNode(); n.up {
		n.crash()
		w.after(time.Duration(w.rnd.IntN(1500))*time.Millisecond, n.start)
	}
}

// snapshot saves a node's state for its next start.
func (w *simWorld) snapshot() {
	n := w.someNode()
	if !n.running() || n.applied == 0 {
		return
	}
	var buf bytes.Buffer
	f := n.table.Freeze()
	defer f.Release()
	if err := f.Persist(&buf); err != nil {
		w.fail("n%d: %v", n.id, err)
	}
	n.snap, n.snapAt = buf.Bytes(), n.applied
}

// breakLock breaks a grant as Server.Break does. The result is checked as the reply to a release, on a
// session that has no client.
func (w *simWorld) breakLock() {
	n, holders := w.nodes[w.clients[0].node], w.holders[w.someKey()]
	if !n.up || len(holders) == 0 {
		return
	}
	g := holders[w.rnd.IntN(len(holders))]
	s := &simSession{session: &session{}, node: n, gen: n.gen}
	owner := w.onSend(simRequest{op: wire.OpRelease, key: g.key, token: g.token, sess: s})
	w.logf("an operator asks n%d: %d breaks %s token %d", n.id, owner, g.key, g.token)
	notify := func(err error) {
		switch {
		case err == nil:
			w.seen.Broken++
			w.checkReply(n, &wire.Reply{Op: wire.OpReleased, Owner: owner})
		case errors.Is(err, ErrNotHeld):
			w.checkReply(n, &wire.Reply{Op: wire.OpNotHeld, Owner: owner})
		case errors.Is(err, ErrNotLeading):
			w.checkReply(n, &wire.Reply{Op: wire.OpMoved, Owner: owner})
		default:
			s.serverClosed = true
		}
	}
	n.do(func() {
		if !n.q.leading {
			notify(ErrNotLeading)
			return
		}
		n.q.breakGrant(g.key, g.token, "ops", notify)
	})
}

// changeRules revokes or restores one identity's access to a key. The new rules apply at once, and the
// sequencer rechecks queued acquires slightly later.
func (w *simWorld) changeRules() {
	n := w.nodes[w.clients[0].node]
	if !n.running() || !w.odds.identities {
		return
	}
	if n.q.cfg.Access == nil {
		n.q.cfg.Access = simRules()
	} else {
		n.q.cfg.Access = nil
	}
	w.logf("n%d has rules: %v", n.id, n.q.cfg.Access != nil)
	n.after(w.shortDelay(), func() { n.do(n.q.rejectForbiddenWaiters) })
}

var simRules = sync.OnceValue(func() *secure.Access {
	f, err := os.CreateTemp("", "rules")
	if err != nil {
		panic(err)
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(`clients: {A: {acquire: ["*"]}, B: {acquire: [k1, k2]}}`)
	rules, loadErr := new(secure.Reloader).Access(f.Name())
	if err := errors.Join(err, f.Close(), loadErr); err != nil {
		panic(err)
	}
	return rules
})
