package frontend

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// A node announces a leader to unpacedSessions at once, and allows announceCost for each further one. Every
	// announcement by a leader brings requests back, and thousands at once would delay Raft's heartbeats. The total is
	// the spread. maxSpread caps it: a node with that many sessions needs several cores anyway.
	unpacedSessions = 256
	announceCost    = 200 * time.Microsecond
	maxSpread       = 2 * time.Second
	// maxCatchUp is how much of a delay a round makes up for. A node that is later than that is short of CPU, for example
	// during a garbage collection, so its round takes longer instead.
	maxCatchUp = 2 * redirectPoll
	// searchTime is how long after a probe a client counts as looking for the leader. It exceeds the time between probes.
	searchTime = time.Second + 2*maxSpread
	// viewPoll is how often a follower checks for a new leader while no client is looking for one.
	viewPoll = 50 * time.Millisecond
)

// A view is what a node tells its subscribers about the leader.
type view struct {
	epoch  uint64
	leads  bool
	leader string        // client address; empty if this node leads or knows no leader
	spread time.Duration // how long this node takes to tell all of its sessions
	// members lists the voters' client addresses; it is empty unless this node leads.
	members string
}

func (v view) hasLeader() bool { return v.leads || v.leader != "" }

func (v view) sameLeader(w view) bool {
	return v.epoch == w.epoch && v.leads == w.leads && v.leader == w.leader
}

// needsRoundAfter reports whether v must be announced after a round that announced old. Clients pace their connections
// by the leader's spread, so a large change of it counts too, as does a change of the members.
func (v view) needsRoundAfter(old view) bool {
	// A large change is more than a quarter, plus a margin for spreads that are close to 0.
	resized := 4*max(v.spread, old.spread) > 5*min(v.spread, old.spread)+unpacedSessions*announceCost
	return v.hasLeader() && (v.changedSince(old) || (v.leads && resized))
}

// changedSince reports whether the leader or the members have changed.
func (v view) changedSince(old view) bool { return !v.sameLeader(old) || v.members != old.members }

// announcer decides when each subscribed session learns of a new view (PROTOCOL.md, section 13). Clients that are
// looking for the leader are told first. The others follow in a round, which is paced over the spread.
type announcer struct {
	told      map[*session]view          // all subscribers, with the view that each was last sent
	searching map[*session]time.Duration // those that have probed this node while it did not lead, and when
	probedAt  time.Duration              // the latest of those times

	view        view          // of the current round
	round       []*session    // not yet visited
	urgent      int           // how many at the front of round are searching
	othersDueAt time.Duration // monotonic: the others are not due before it
	next        time.Duration // monotonic: when round[0] is due
	step        time.Duration // between two sessions of the round
}

func newAnnouncer() announcer {
	return announcer{told: make(map[*session]view), searching: make(map[*session]time.Duration)}
}

// answered records that a probe of s was answered with v.
func (a *announcer) answered(s *session, v view, now time.Duration) {
	a.told[s] = v
	if !v.leads {
		a.searching[s] = now
		a.probedAt = now
	}
}

func (a *announcer) remove(s *session) {
	delete(a.told, s)
	delete(a.searching, s)
}

// announce calls send for the sessions that are due to learn of v.
func (a *announcer) announce(v view, now time.Duration, send func(*session)) {
	if !v.hasLeader() {
		a.view = v
		a.round = nil
	}
	// Only another leader interrupts a round. Any other change waits for its end.
	mayStart := len(a.round) == 0 || !v.sameLeader(a.view)
	if v.needsRoundAfter(a.view) && mayStart {
		a.startRound(v, now)
	}

	a.next = max(a.next, now-maxCatchUp)
	for len(a.round) > 0 {
		if a.urgent == 0 {
			a.next = max(a.next, a.othersDueAt)
		}
		if a.next > now {
			return
		}

		s := a.round[0]
		a.round = shift(a.round, 1)
		a.urgent = max(a.urgent-1, 0)
		a.next += a.step

		// Since the round began, the session may have ended, or learned of v from a probe.
		old, subscribed := a.told[s]
		resized := v.leads && v.spread != old.spread
		if subscribed && (v.changedSince(old) || resized) {
			a.told[s] = v
			send(s)
		}
	}
}

// startRound orders the subscribers: first those that are searching, then the others. Before it tells the others, a
// leader leaves its predecessor time to redirect its waiters. A follower waits for the leader's whole round, because
// only clients without a session there need its announcement.
func (a *announcer) startRound(v view, now time.Duration) {
	a.view = v
	a.round = make([]*session, 0, len(a.told))
	searching := 0
	for s := range a.told {
		a.round = append(a.round, s)
		if at, ok := a.searching[s]; ok && now-at < searchTime {
			// Swap s with the first session that is not searching.
			a.round[len(a.round)-1] = a.round[searching]
			a.round[searching] = s
			searching++
		}
	}
	clear(a.searching)

	// A leader's delay of 1/5 of the spread and its steps of 5/4 in total stay within leaderRound.
	a.step = v.spread * 5 / 4 / time.Duration(max(len(a.round), 1))
	a.urgent = searching
	a.next = now
	a.othersDueAt = now + v.spread/5
	if !v.leads {
		a.othersDueAt = now + leaderRound(v.spread)
	}
}

// leaderRound returns how long after the start of its term a leader has told every subscriber.
func leaderRound(spread time.Duration) time.Duration { return spread * 3 / 2 }

// nextWake returns when announce must be called again. Nothing notifies a follower of a new leader, so it polls.
func (a *announcer) nextWake(now time.Duration) (time.Duration, bool) {
	clientsSearch := len(a.searching) > 0 && now-a.probedAt < searchTime
	if len(a.round) > 0 || clientsSearch {
		return now + redirectPoll, len(a.told) > 0
	}
	return now + viewPoll, len(a.told) > 0 && !a.view.leads
}

// spreadOf returns the time over which a node with this many sessions paces its announcements.
func spreadOf(sessions int) time.Duration {
	return min(time.Duration(max(sessions-unpacedSessions, 0))*announceCost, maxSpread)
}

func (q *sequencer) spread() time.Duration { return spreadOf(int(q.stats.sessions.Load())) }

// pacing reports whether the sequencer is part of the way through telling its sessions of a leader change.
func (q *sequencer) pacing() bool { return len(q.announcer.round)+len(q.redirects) > 0 }

func (q *sequencer) currentView() view {
	if !q.leading {
		return view{epoch: q.table.Epoch(), leader: q.replicated.LeaderClientAddr(), spread: q.spread()}
	}
	return view{epoch: q.epoch, leads: true, spread: q.spread(), members: q.replicated.VoterClientAddrs()}
}

// announce sends the announcements that are due. A session without a free slot is busy, and learns from its replies.
func (q *sequencer) announce() {
	if len(q.announcer.told) == 0 {
		q.announcer.round = nil
		return
	}

	v := q.currentView()
	q.announcer.announce(v, q.mono, func(s *session) {
		if !s.graceEnded() && s.acquireSlot(false) {
			q.replyView(s, wire.StandbyOwner, v)
		}
	})
}

// replyView sends a view, followed by the members if the session has yet to learn them. A session without a free slot
// for those gets them with its next view.
func (q *sequencer) replyView(s *session, owner uint64, v view) {
	v.leads = v.leads && !s.graceStarted() // a session that is closing takes no more requests
	r := wire.Reply{
		Op: wire.OpView, Owner: owner, Epoch: v.epoch, Node: q.node, SpreadMS: uint32(v.spread.Milliseconds()),
		Version: wire.RevisionRuns, Text: []byte(v.leader),
	}
	if v.leads {
		r.Role = wire.RoleLeader
	} else if q.replicated.LacksOnlyInit() {
		r.Role = wire.RoleAwaitsInit
	}
	q.reply(s, &r, grantRef{})

	if v.leads && v.members != s.toldMembers && s.acquireSlot(false) {
		s.toldMembers = v.members
		r.Owner = wire.MembersOwner
		r.Text = []byte(v.members)
		q.reply(s, &r, grantRef{})
	}
}

// A probe is the ping that ends a client's handshake. The leader answers it with its epoch and a number that
// identifies its process, which lets the client tell a later leader from a deposed one, and from the same one at
// another address.

// A subscribed session is answered at once, and told of the next leader by the announcer. For any other, a node that has
// no useful answer holds the probe until it has one, so that the client needs no connection for each poll.
const (
	// leaderlessHold applies while no leader is known. It is shorter than the 200 ms for which a client waits to compare
	// the cluster IDs of its endpoints.
	leaderlessHold = 150 * time.Millisecond
	// silentHold applies if the probe names the epoch of a silent leader. It is shorter than the second that a client
	// allows for a reply in its handshake.
	silentHold = 750 * time.Millisecond
)

// heldProbes are the probes that wait for a leader.
type heldProbes struct {
	list   []heldProbe
	scanAt time.Duration // monotonic; limits the passes over list to one per redirectPoll
}

type heldProbe struct {
	sess  *session
	owner uint64
	until time.Duration // monotonic
}

// isProbe reports whether r is a probe. The low 16 bits of its owner may name an epoch; see wire.ProbeOwner.
func (r *request) isProbe(s *session) bool {
	return r.op == wire.OpPing && r.owner>>16 == wire.ProbeOwner>>16 && s.version2
}

// acceptsLeaderOf reports whether the leader of this epoch answers the client's question: it asked for any leader, or
// for another than the one that it has found silent.
func (p heldProbe) acceptsLeaderOf(epoch uint64) bool {
	return p.owner == wire.ProbeOwner || uint16(p.owner) != uint16(epoch)
}

// probe answers a probe or holds it.
func (q *sequencer) probe(s *session, owner uint64) {
	if s.subscribed.Load() && !s.closed {
		v := q.currentView()
		q.announcer.answered(s, v, q.mono)
		q.replyView(s, owner, v)
		return
	}

	p := heldProbe{s, owner, q.mono + silentHold}
	if owner == wire.ProbeOwner {
		p.until = q.mono + leaderlessHold
	}
	// Only one probe of a session is ever held, which bounds the list.
	if q.leading || s.probed || q.canRedirect(p) {
		q.answerProbe(p)
		return
	}

	s.probed = true
	q.probes.list = append(q.probes.list, p)
}

// canRedirect reports whether this node knows the address of a leader that p accepts.
func (q *sequencer) canRedirect(p heldProbe) bool {
	return p.acceptsLeaderOf(q.table.Epoch()) && q.replicated.LeaderClientAddr() != ""
}

// answerHeldProbes answers the probes for which a leader is known, and those that have waited long enough.
func (q *sequencer) answerHeldProbes() {
	held := &q.probes
	scanDue := q.leading || q.mono >= held.scanAt
	if len(held.list) == 0 || !scanDue {
		return
	}

	held.scanAt = q.mono + redirectPoll
	epoch := q.table.Epoch()
	leaderKnown := q.replicated.LeaderClientAddr() != ""
	held.list = slices.DeleteFunc(held.list, func(p heldProbe) bool {
		canRedirect := leaderKnown && p.acceptsLeaderOf(epoch)
		due := q.leading || canRedirect || q.mono >= p.until
		if due && !p.sess.closed {
			q.answerProbe(p)
		}
		return due || p.sess.closed
	})
}

func (q *sequencer) answerProbe(p heldProbe) {
	if !q.leading || p.sess.graceStarted() {
		q.replyMoved(p.sess, p.owner)
		return
	}
	q.reply(p.sess, &wire.Reply{Op: wire.OpLeader, Owner: p.owner, Epoch: q.epoch, Node: q.node}, grantRef{})
}
