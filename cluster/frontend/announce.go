package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// A node announces a leader to unpacedSessions at once, and allows announceCost for each further one. Every
	// announcement by a leader brings requests back, and thousands at once would delay Raft's heartbeats. A node with so
	// many sessions that maxSpread applies needs several cores anyway.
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
}

func (v view) hasLeader() bool { return v.leads || v.leader != "" }

func (v view) sameLeader(w view) bool {
	return v.epoch == w.epoch && v.leads == w.leads && v.leader == w.leader
}

// outdates reports whether v needs a round after one for old. Clients pace their connections by the leader's
// spread, so a large change of it counts too.
func (v view) outdates(old view) bool {
	resized := 4*max(v.spread, old.spread) > 5*min(v.spread, old.spread)+unpacedSessions*announceCost
	return v.hasLeader() && (!v.sameLeader(old) || v.leads && resized)
}

// announcer decides when each subscribed session learns of a new view (PROTOCOL.md, section 13). Clients that are
// looking for the leader are told first. The others follow in a round, which is paced over the spread.
type announcer struct {
	told      map[*session]view          // all subscribers
	searching map[*session]time.Duration // those that a node other than the leader has answered, and when
	probedAt  time.Duration              // the latest of those times

	view   view          // of the current round
	round  []*session    // not yet visited
	urgent int           // how many at the front of round are searching
	restAt time.Duration // monotonic: the others are not due before it
	next   time.Duration // monotonic: when round[0] is due
	step   time.Duration
}

func newAnnouncer() announcer {
	return announcer{told: make(map[*session]view), searching: make(map[*session]time.Duration)}
}

// answered records that a probe of s was answered with v.
func (a *announcer) answered(s *session, v view, now time.Duration) {
	if a.told[s] = v; !v.leads {
		a.searching[s], a.probedAt = now, now
	}
}

func (a *announcer) remove(s *session) {
	delete(a.told, s)
	delete(a.searching, s)
}

// announce calls send for the sessions that are due to learn of v.
func (a *announcer) announce(v view, now time.Duration, send func(*session)) {
	if !v.hasLeader() {
		a.view, a.round = v, nil
	}
	if v.outdates(a.view) && (len(a.round) == 0 || !v.sameLeader(a.view)) {
		a.startRound(v, now)
	}
	a.next = max(a.next, now-maxCatchUp)
	for len(a.round) > 0 {
		if a.urgent == 0 {
			a.next = max(a.next, a.restAt)
		}
		if a.next > now {
			return
		}
		s := a.round[0]
		a.round, a.urgent, a.next = shift(a.round, 1), max(a.urgent-1, 0), a.next+a.step
		if old, ok := a.told[s]; ok && (!v.sameLeader(old) || v.leads && v.spread != old.spread) {
			a.told[s] = v
			send(s)
		}
	}
}

// startRound orders the subscribers. A leader first leaves its predecessor time to redirect its waiters. A follower
// waits for the leader's round, because only clients without a session there need its news.
func (a *announcer) startRound(v view, now time.Duration) {
	a.view, a.round = v, make([]*session, 0, len(a.told))
	searching := 0
	for s := range a.told {
		a.round = append(a.round, s)
		if at, ok := a.searching[s]; ok && now-at < searchTime {
			a.round[len(a.round)-1], a.round[searching] = a.round[searching], s
			searching++
		}
	}
	clear(a.searching)
	a.step = v.spread * 5 / 4 / time.Duration(max(len(a.round), 1))
	a.urgent, a.next, a.restAt = searching, now, now+v.spread/5
	if !v.leads {
		a.restAt = now + leaderRound(v.spread)
	}
}

// leaderRound returns how long after the start of its term a leader has told every subscriber.
func leaderRound(spread time.Duration) time.Duration { return spread * 3 / 2 }

// nextWake returns when announce must be called again. Nothing notifies a follower of a new leader, so it polls.
func (a *announcer) nextWake(now time.Duration) (time.Duration, bool) {
	if len(a.round) > 0 || len(a.searching) > 0 && now-a.probedAt < searchTime {
		return now + redirectPoll, len(a.told) > 0
	}
	return now + viewPoll, len(a.told) > 0 && !a.view.leads
}

func spreadOf(sessions int) time.Duration {
	return min(time.Duration(max(sessions-unpacedSessions, 0))*announceCost, maxSpread)
}

func (q *sequencer) spread() time.Duration { return spreadOf(int(q.stats.sessions.Load())) }

// pacing reports whether the sequencer is part of the way through telling its sessions of a leader change.
func (q *sequencer) pacing() bool { return len(q.announcer.round)+len(q.redirects) > 0 }

func (q *sequencer) currentView() view {
	if q.leading {
		return view{epoch: q.epoch, leads: true, spread: q.spread()}
	}
	return view{epoch: q.table.Epoch(), leader: q.replicated.LeaderClientAddr(), spread: q.spread()}
}

// announce sends the announcements that are due. A session without a free slot is busy, and learns from its replies.
func (q *sequencer) announce() {
	if len(q.announcer.told) == 0 {
		q.announcer.round = nil
		return
	}
	v := q.currentView()
	q.announcer.announce(v, q.mono, func(s *session) {
		if s.movedAt.Load() == 0 && s.acquireSlot(false) {
			q.replyView(s, wire.StandbyOwner, v)
		}
	})
}

func (q *sequencer) replyView(s *session, owner uint64, v view) {
	r := wire.Reply{
		Op: wire.OpView, Owner: owner, Epoch: v.epoch, Node: q.node, SpreadMS: uint32(v.spread.Milliseconds()),
		Version: q.cluster.OldestProtocol(), Text: []byte(v.leader),
	}
	if v.leads {
		r.Role = wire.RoleLeader
	}
	q.reply(s, &r, grantRef{})
}
