package discovery

import (
	"math"
	"slices"
	"time"
)

const (
	// The backoff of an address doubles from firstBackoff to electionBackoff. An election takes well under a second,
	// but several may follow one another, so it rises to Interval only after electionTime.
	firstBackoff    = 20 * time.Millisecond
	electionBackoff = 100 * time.Millisecond
	electionTime    = 2 * time.Second

	// Interval is about as long as the followers take to replace a silent leader. It is the longest backoff, the
	// time between probes, and the time that an open session gets to bring news.
	Interval = 400 * time.Millisecond

	// spareRoundTrips is how many round trips a silent session gets, if that is longer than Interval. Under overload
	// every reply is late, and handshakes at a fixed pace would sustain that.
	spareRoundTrips = 8

	// The pause between refills doubles from firstRefill to lastRefill.
	firstRefill = 2 * time.Second
	lastRefill  = time.Minute

	// memberDelay is how long a search relies on the endpoints alone, besides two spreads. By then an ordinary election
	// has ended and its winner has announced itself, so such a leader change costs no connections to the other voters.
	memberDelay = time.Second

	// formerDelay is how long a former address waits instead, unless its node has a standby session. That gives the endpoints a
	// head start, and still leaves time to renew the shortest lease.
	formerDelay = 100 * time.Millisecond

	// maxSpread limits how much a node can slow the client down.
	maxSpread = 2 * time.Second

	// Never is later than any other time.
	Never time.Duration = math.MaxInt64
)

// A Session describes an open session that the client intends to keep.
type Session struct {
	Target      Target
	Node        uint64 // the process at the other end
	Standby     bool   // the node does not lead, and will announce the next leader
	Pinged      bool   // a ping or probe is unanswered
	Silent      bool   // a reply is overdue
	SilentSince time.Duration
	RoundTrip   time.Duration // as recently measured
}

func (s Session) standsBy() bool { return s.Standby && !s.Silent }
func (s Session) serves() bool   { return !s.Standby && !s.Silent }

// Status is the client's state at the time of a plan.
type Status struct {
	Sessions []Session
	// Urgent is false if every call has been waiting for a key for a while, or is a renewal that tolerates
	// a delay (the rule patient-renewal).
	Urgent bool
	// Deadline is the earliest time by which an acquire or watch must be sent, or Never. It is ignored if Urgent is set.
	Deadline time.Duration
}

// A Plan is what the client must do now.
type Plan struct {
	Dial    []Target      // start a handshake with each, and call DialEnded after it
	Probe   []int         // send a probe on each of these Status.Sessions
	Resolve []string      // look up each of these names, and call Resolved if that succeeds
	WakeAt  time.Duration // ask for the next plan then, or after the next event
}

// isDue reports whether the time at has come, and otherwise asks to be woken then.
func (p *Plan) isDue(at, now time.Duration) bool {
	if at > now {
		p.WakeAt = min(p.WakeAt, at)
	}
	return at <= now
}

// A Finder decides when to dial, probe and resolve. Times are on any monotonic clock. It is not safe for concurrent use.
type Finder struct {
	random    func() float64
	addresses addressBook
	search    *search // nil unless a leader is needed
	// lostAt is when the first search since the last working session with a leader began, or Never. A search ends with
	// its last call, so calls with short deadlines would otherwise never reach the members.
	lostAt time.Duration

	subscribed  bool          // a leader has sent a view, so the cluster offers standby sessions
	spread      time.Duration // from the latest such view
	refillAt    time.Duration
	refillPause time.Duration
}

// search is the state that lasts for as long as calls need a leader.
type search struct {
	began       time.Duration
	listenUntil time.Duration            // a new leader has announced itself by then
	probeAt     map[uint64]time.Duration // by node, once it has answered

	leader                string // the address that was last named
	firstNamed, lastNamed time.Duration
}

// New returns a Finder for the given endpoints. random returns a number in [0, 1).
func New(endpoints []string, random func() float64) *Finder {
	f := &Finder{random: random, refillAt: Never, lostAt: Never}
	for _, name := range endpoints {
		if f.addresses.find(Target{Name: name}) == nil {
			f.addresses = append(f.addresses, &Address{Target: Target{Name: name}, Endpoint: true})
		}
	}
	return f
}

// Addresses returns the known addresses. The result is valid until the next event.
func (f *Finder) Addresses() []*Address { return f.addresses }

// Searching reports whether a search has begun and not ended.
func (f *Finder) Searching() bool { return f.search != nil }

// Dialing reports whether a dial that a plan asked for has yet to end.
func (f *Finder) Dialing() bool {
	return slices.ContainsFunc(f.addresses, func(a *Address) bool { return a.dialing })
}

// Spread returns how long the leader takes to tell all of its clients something. It is 0 unless there are hundreds.
func (f *Finder) Spread() time.Duration { return f.spread }

// BeginSearch reports that calls need a leader, and no session can take them. It has no effect during a search.
func (f *Finder) BeginSearch(now time.Duration) {
	if f.search != nil {
		return
	}
	f.lostAt = min(f.lostAt, now)
	f.search = &search{
		began:       now,
		listenUntil: now + f.between(2*f.spread, 3*f.spread),
		probeAt:     make(map[uint64]time.Duration),
	}
	f.scheduleRefill(firstRefill, now)
}

// EndSearch reports that a session takes calls again, or that none is left waiting. It has no effect outside a search.
func (f *Finder) EndSearch(now time.Duration) {
	if f.search != nil {
		f.search = nil
		f.scheduleRefill(firstRefill, now)
	}
}

// Resolved reports the sorted addresses of a name. They replace its former addresses too.
func (f *Finder) Resolved(name string, ips []string, now time.Duration) {
	grown := f.addresses.setIPs(name, ips)
	if grown {
		f.scheduleRefill(firstRefill, now)
	}
}

// NotFound reports that DNS says that a name does not exist, and the sorted addresses that it last had.
func (f *Finder) NotFound(name string, ips []string) { f.addresses.setFormerIPs(name, ips) }

// Forget removes a name that a node of another cluster has given.
func (f *Finder) Forget(name string) { f.addresses.truncate(name, 0) }

// DialEnded reports the end of a handshake that a plan asked for. node is 0 unless a node identified itself.
func (f *Finder) DialEnded(t Target, node uint64) {
	a := f.addresses.find(t)
	if a == nil {
		return
	}
	a.dialing = false
	if node != 0 {
		a.node = node
	}
}

// SetMoved reports whether the latest handshake shows that the endpoint t has been moved to another cluster. No member is
// dialed while that holds for any endpoint, or until a leader lists the members again.
func (f *Finder) SetMoved(t Target, moved bool) {
	if a := f.addresses.find(t); a != nil {
		a.moved = moved
	}
}

// Failed reports that t has not led to a leader: a handshake of a search found none, a session broke, or the leader
// redirected a request.
func (f *Finder) Failed(t Target, now time.Duration) {
	a := f.addresses.find(t)
	if a == nil {
		return
	}
	pause := min(firstBackoff<<min(a.failures, 10), electionBackoff)
	// A newly named leader restarts the time, because a load balancer may take several attempts to reach it.
	longSearch := f.search != nil && now-max(f.search.began, f.search.firstNamed) >= electionTime
	if longSearch || a.Member {
		pause = Interval
	}
	a.failures++
	a.retryAt = now + f.between(pause/2, pause)
}

// Served reports the first call that a leader has answered without a redirect. A pong would not do: a leader that
// redirects every request would be retried without a growing pause.
func (f *Finder) Served() {
	for _, a := range f.addresses {
		a.failures = 0
		a.retryAt = 0
	}
}

// SessionEnded reports the end of any session.
func (f *Finder) SessionEnded(now time.Duration) { f.scheduleRefill(firstRefill, now) }

// LeaderView reports a view from a node that leads.
func (f *Finder) LeaderView(spread time.Duration) {
	f.subscribed = true
	f.spread = min(spread, maxSpread)
}

// Members reports the valid addresses in a leader's list of voters.
func (f *Finder) Members(names []string) {
	f.addresses.setMembers(names)
	for _, a := range f.addresses {
		a.moved = false
	}
}

// MemberNamed reports the valid address of a leader that a node at a former address has named. If it is new, it extends
// the list of voters, which may be out of date.
func (f *Finder) MemberNamed(name string) { f.addresses.addMember(name) }

// FollowerView reports a view on a standby session, the first one included. announced is false if it answers a probe.
// A handshake that is discarded does not count: only probes tell a follower that its clients cannot reach the leader.
func (f *Finder) FollowerView(node uint64, announced bool, now time.Duration) {
	if f.search == nil {
		return
	}
	f.search.probeAt[node] = now + Interval
	if announced { // the leader's own announcement comes first, so the client has no session with it
		f.search.listenUntil = now
	}
}

// LeaderNamed reports the valid, non-empty address in a redirect or in a follower's view.
func (f *Finder) LeaderNamed(name string, now time.Duration) {
	f.addresses.addHint(name)
	s := f.search
	if s == nil {
		return
	}
	s.lastNamed = now
	if name == s.leader {
		return
	}
	s.leader = name
	s.firstNamed = now
	for _, a := range f.addresses {
		if a.Name == name { // some pause remains, or two nodes that name each other would cause a storm
			a.retryAt = min(a.retryAt, now+firstBackoff)
		}
	}
}

// Plan returns what is due, and considers its dials and lookups started.
func (f *Finder) Plan(status Status, now time.Duration) Plan {
	// While the leader's session is at a member address, the endpoints still count as lost. So the next search dials
	// the members at once, and the refills keep their pace, to notice soon if an endpoint has been moved.
	atMember := slices.ContainsFunc(status.Sessions, func(s Session) bool { return s.serves() && f.addresses.isMember(s.Target) })
	if f.search == nil && slices.ContainsFunc(status.Sessions, Session.serves) && !atMember {
		f.lostAt = Never
	}
	if until := f.listensUntil(status); now < until {
		return Plan{WakeAt: until}
	}
	var plan Plan
	refill := now >= f.refillAt
	if refill {
		plan.Resolve = f.staleNames()
		if f.search == nil && !atMember {
			f.refillPause = min(2*f.refillPause, lastRefill)
		}
		f.scheduleRefill(f.refillPause, now)
	}
	plan.WakeAt = f.refillAt

	for _, a := range f.addresses {
		if !a.dialing && plan.isDue(f.dialAt(a, status.Sessions, refill), now) {
			a.dialing = true
			plan.Dial = append(plan.Dial, a.Target)
		}
	}
	for i, s := range status.Sessions {
		if plan.isDue(f.probeAt(s), now) {
			plan.Probe = append(plan.Probe, i)
		}
	}
	return plan
}

// listensUntil returns until when the search only waits for an announcement. Probes from a whole fleet would delay the
// election. None comes if only this client has lost its session, so each call keeps two thirds of its time.
func (f *Finder) listensUntil(status Status) time.Duration {
	s := f.search
	if s == nil || status.Urgent || !slices.ContainsFunc(status.Sessions, Session.standsBy) {
		return 0
	}
	return min(s.listenUntil, s.began+(status.Deadline-s.began)/3)
}

// probeAt returns when a session is due for a probe.
func (f *Finder) probeAt(s Session) time.Duration {
	if f.search == nil || !s.standsBy() || s.Pinged {
		return Never
	}
	if at, answered := f.search.probeAt[s.Node]; answered {
		return at
	}
	if a := f.addresses.find(s.Target); a != nil {
		return a.retryAt // it may be a leader that has just redirected a request
	}
	return 0
}

// dialAt returns when an address is due for a handshake.
func (f *Finder) dialAt(a *Address, sessions []Session, refill bool) time.Duration {
	if f.search == nil {
		// A session at a member address does not count, because the endpoint may lead to another cluster by now.
		connected := slices.ContainsFunc(sessions, func(s Session) bool {
			return a.leadsTo(s) && !f.addresses.isMember(s.Target)
		})
		if refill && f.subscribed && a.Endpoint && !connected {
			return 0
		}
		return Never
	}
	if a.Member {
		if slices.ContainsFunc(f.addresses, func(other *Address) bool { return other.moved }) {
			return Never
		}
		spared := a.sparedUntil(sessions)
		delay := memberDelay + 2*f.spread
		if a.Former && spared == Never {
			spared = 0 // it may be a load balancer's, and the only route to the next leader
		} else if a.Former {
			delay = formerDelay
		}
		return max(a.retryAt, spared, f.lostAt+delay)
	}
	// A load balancer can lead to the leader although it has led to another node before. There are two signs of
	// one, and the refills cover a load balancer that shows neither.
	if f.addresses.isOnlyWayIn(a) || f.lacksRouteToLeader(a, sessions) || refill {
		return a.retryAt
	}
	return max(a.retryAt, a.sparedUntil(sessions))
}

// lacksRouteToLeader reports whether the named leader can only be reached through another address, such as a.
func (f *Finder) lacksRouteToLeader(a *Address, sessions []Session) bool {
	named := f.addresses.find(Target{Name: f.search.leader})
	if named == nil {
		return false
	}
	unproven := !named.Endpoint && named.node == 0
	if f.search.lastNamed-f.search.firstNamed < Interval {
		// The leader may be dead, or about to announce itself. So far, only a client that had to dial anyway goes on.
		return unproven && named.failures > 0 && a.failures > 0
	}
	leadsToFollower := named.sparedUntil(sessions) == Never
	return unproven || leadsToFollower
}

// scheduleRefill sets the next refill. The spread limits a restarted node to a few hundred handshakes a second.
func (f *Finder) scheduleRefill(pause, now time.Duration) {
	mean := pause + 10*f.spread
	f.refillPause = pause
	f.refillAt = now + f.between(mean/2, mean*3/2)
}

// staleNames returns the names that a refill looks up. A name that has lost an address regains it when the node
// returns. The others are kept fresh at the slowest pace, in case a DNS server fails together with the leader.
func (f *Finder) staleNames() (names []string) {
	for _, a := range f.addresses {
		if a.Index == 0 && !a.Member && (f.refillPause == lastRefill || f.addresses.hasShrunk(a)) {
			names = append(names, a.Name)
		}
	}
	return names
}

// between returns a random duration from low to high.
func (f *Finder) between(low, high time.Duration) time.Duration {
	return low + time.Duration(f.random()*float64(high-low))
}
