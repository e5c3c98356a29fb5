package frontend

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// simWallStart is the reading of every wall clock when a history begins.
var simWallStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// schedule turns an acquire or a release into a request of scheduled runs, and returns the op to send.
func (c *simClient) schedule(r *simRequest) wire.Op {
	w := c.w
	someAge := func() time.Duration {
		longest := []int{5, 5, 1000, 4000}[w.rnd.IntN(4)]
		return time.Duration(w.rnd.IntN(longest)) * time.Millisecond
	}
	period := time.Duration(1+w.rnd.IntN(2)) * time.Second

	switch {
	case strings.HasSuffix(r.key, jobs.MarkerSuffix):
		return c.extend(r)
	case r.op == wire.OpAcquire && w.chance(15): // as a program that uses the marker itself
		r.key += jobs.MarkerSuffix
		done := jobs.Completion{Started: simWallStart, Ended: simWallStart.Add(w.now)}.MarkerValue()
		r.value = []string{done, done, jobs.MarkerProbe, "ordinary"}[w.rnd.IntN(4)]
		return wire.OpAcquireExt
	case r.op == wire.OpAcquire:
		r.waited = someAge()
		if w.chance(90) {
			r.period = period
		}
		r.scheduledOp = wire.OpRun
	case w.chance(10):
		r.token = 0
		r.scheduledOp = wire.OpNotStarted
	default:
		c.extend(r) // for a delay
		r.period = period
		r.age = someAge()
		r.waited = r.age + someAge()
		r.scheduledOp = wire.OpSuccess
	}
	return r.scheduledOp
}

// GrantAge implements Log.
func (n *simNode) GrantAge(token uint64) (time.Duration, bool) {
	g := n.w.grants[token]
	if g == nil || !n.w.odds.exactAges {
		return 0, false
	}
	return n.w.now - g.stampedAt, true
}

// MissedMarker implements Log.
func (n *simNode) MissedMarker(string, time.Duration, time.Duration) jobindex.Missed {
	return n.w.odds.missed
}

// began returns the true time at which the call of a scheduled run began.
func (r *simRequest) began() time.Duration { return r.read - r.waited }

// slack is by how much the leader's measure of an age may differ from true time.
func (c *simChecker) slack() time.Duration {
	if c.w.odds.fastClock {
		return time.Second
	}
	return 2 * time.Millisecond
}

// noteMarker records a committed grant that is a marker. The leader may date its success from earliestSuccess to latestSuccess.
func (c *simChecker) noteMarker(g *simGrant, req *simRequest) {
	job, isMarker := jobs.OfMarker(g.key)
	if !isMarker {
		return
	}

	c.markers[job] = append(c.markers[job], g)
	g.done = strings.HasPrefix(g.value, jobs.MarkerDone)
	g.earliestSuccess, g.latestSuccess = req.sent, g.stampedAt
	if req.scheduledOp != wire.OpSuccess {
		return
	}

	c.w.seen.Marked++
	g.earliestSuccess = req.read - req.age
	if g.stampedAt-g.earliestSuccess > time.Second+c.slack() {
		g.latestSuccess = g.earliestSuccess
	}
	if run := c.holding(job, req.token); run != nil && run.identity != g.identity && g.stampedAt < run.end && run.delayed == 0 {
		c.fail("entry %d records a success for token %d of another identity", g.index, req.token)
	}
}

// checkMarkers checks the operations that an entry has for its reports of success.
func (c *simChecker) checkMarkers(index int, ops []fsm.Op, outcomes []fsm.Outcome) {
	for i := range outcomes {
		op := &ops[i]
		if op.Kind != fsm.KindGrant || c.requests[op.Owner-1].scheduledOp != wire.OpSuccess {
			continue
		}
		if outcomes[i].Code != fsm.Granted || outcomes[i+1].Code != fsm.Delayed {
			c.fail("entry %d does not both grant and release the marker of report %d: %+v", index, op.Owner, outcomes[i:i+2])
		}

		req := &c.requests[op.Owner-1]
		g := c.grants[outcomes[i].Token]
		end := g.stampedAt + ops[i+1].Delay
		run := c.findGrant(req.key, req.token)
		wasHeld := run != nil && (run.released == 0 || run.released == index) && (run.delayed == 0 || run.delayed == index) && run.expiredAt == 0
		if early := g.earliestSuccess + req.period - end; early > c.slack() {
			c.fail("the marker of report %d ends %v before its period does", op.Owner, early)
		}
		if late := end - (g.earliestSuccess + req.period); !wasHeld && late > c.slack() {
			c.fail("the marker of report %d, whose token was gone, ends %v after its period", op.Owner, late)
		}
	}
}

// checkNotCovered fails if the committed log has a marker that covers a run request, which is granted or still waits.
func (c *simChecker) checkNotCovered(owner uint64, state string) {
	req := &c.requests[owner-1]
	if req.scheduledOp != wire.OpRun || req.period == 0 {
		return
	}
	for _, m := range c.holders[req.key+jobs.MarkerSuffix] {
		if m.done && req.began()-m.earliestSuccess < req.period-c.slack() {
			c.fail("run %d %s, although marker %d covers it", owner, state, m.token)
		}
		if m.done {
			c.w.seen.Outdated++
		}
	}
}

// checkScheduledReply checks a reply to a request of scheduled runs, and reports whether no other check applies.
func (c *simChecker) checkScheduledReply(r *wire.Reply, req *simRequest) bool {
	hadMarker := func(matches func(*simGrant) bool) bool { return slices.ContainsFunc(c.markers[req.key], matches) }
	isSuccess := req.scheduledOp == wire.OpSuccess
	run := c.findGrant(req.key, req.token)
	isForeign := run != nil && run.identity != req.sess.identity

	switch {
	case r.Op == wire.OpDone && !isSuccess:
		c.w.seen.Skipped++
		covered := hadMarker(func(m *simGrant) bool { return m.done && req.began()-m.latestSuccess < req.period+c.slack() })
		if req.period == 0 || !covered {
			c.fail("run %d is answered Done, but no committed marker covers it", r.Owner)
		}
	case r.Op == wire.OpDone:
		c.w.seen.Unheld++
		isNewer := func(m *simGrant) bool {
			return m.done && m.token > req.token && m.latestSuccess >= req.began()-c.slack()
		}
		if req.index == 0 && !hadMarker(isNewer) {
			c.fail("report %d is answered Done, but no committed marker records it", r.Owner)
		}
	case r.Op == wire.OpRefused && r.Code == wire.CodeUnknownRun:
		c.w.seen.UnknownRuns++
		if req.taken-req.began() < req.period-c.slack() || c.w.odds.missed == jobindex.NoneMissed {
			c.fail("run %d is refused as unknown without a reason", r.Owner)
		}
	case r.Op == wire.OpRefused && r.Code == wire.CodeBadKey:
		if req.period == 0 || !hadMarker(func(m *simGrant) bool { return !m.done && m.value != jobs.MarkerProbe }) {
			c.fail("request %d is refused for its marker, which was never an ordinary key", r.Owner)
		}
	case r.Op == wire.OpRefused && isSuccess && strings.Contains(string(r.Text), "revoked"):
	case r.Op == wire.OpReleased && req.scheduledOp == wire.OpNotStarted:
	case r.Op == wire.OpReleased && isSuccess && req.index == 0:
		c.fail("report %d has released its key without a marker", r.Owner)
	case r.Op == wire.OpNotHeld && isSuccess && !isForeign && c.w.now-(req.read-req.age) < req.period-c.slack():
		c.fail("report %d is answered Not held within its period", r.Owner)
	default:
		return false
	}
	return true
}
