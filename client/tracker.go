package client

import (
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/discovery"
)

// An addrTracker records what happens at each address. It tells the finder, which chooses the addresses to dial, and
// keeps the table from which the verifier and the diagnosis draw their conclusions. Guarded by Client.mu.
type addrTracker struct {
	log func(level slog.Level, msg string, args ...any)

	finder    *discovery.Finder
	addrs     addrTable
	redirects redirectRun   // the latest of this search
	changed   chan struct{} // the finder may have a new plan
}

func newAddrTracker(endpoints []string, log func(slog.Level, string, ...any)) *addrTracker {
	tr := &addrTracker{
		log:     log,
		finder:  discovery.New(endpoints, rand.Float64),
		addrs:   make(addrTable),
		changed: make(chan struct{}, 1),
	}
	tr.sync()
	return tr
}

// sync makes the table match the finder's addresses.
func (tr *addrTracker) sync() { tr.addrs.sync(tr.finder.Addresses()) }

// notify makes the connector ask the finder for a new plan.
func (tr *addrTracker) notify() { poke(tr.changed) }

// beginSearch forgets what counts only within one search.
func (tr *addrTracker) beginSearch(now time.Duration) {
	tr.finder.BeginSearch(now)
	tr.addrs.beginSearch()
	tr.redirects = redirectRun{}
}

// recordFailure notes why t has not led to a leader.
func (tr *addrTracker) recordFailure(t target, err error, now time.Duration) {
	a := tr.addrs[t]
	if a == nil {
		return
	}

	a.err = err
	if isRejection(err) {
		a.refused++
	} else {
		a.refused = 0
	}
	tr.finder.Failed(t, now)
}

// recordRedirect notes the leader that the node at from has named, if any.
func (tr *addrTracker) recordRedirect(moved *movedError, from target, now time.Duration) {
	tr.notify()
	if !tr.addrs.isMember(from) {
		tr.redirects.add(moved.leader, from.Name, now)
	}

	if moved.leader == "" {
		return
	}
	if _, _, err := net.SplitHostPort(moved.leader); err != nil {
		tr.log(slog.LevelWarn, "server sent an invalid leader address", "addr", moved.leader, "from", from.Name)
		return
	}

	// The client would stay at an ordinary address even after the missing name has returned with another cluster.
	if from.Former {
		tr.finder.MemberNamed(moved.leader)
		tr.sync()
	}
	if tr.addrs.isMember(from) && tr.addrs.isMember(target{Name: moved.leader}) {
		return // the leader's address remains a member address, for leaveMembers
	}

	tr.finder.LeaderNamed(moved.leader, now)
	tr.sync()
	if a := tr.addrs[target{Name: moved.leader}]; a != nil && moved.leader != from.Name { // a redirect to itself is no referral
		a.referral = referral{from.Name, moved.peer}
	}
}

// recordMembers notes the voters that the node at from has listed. Each is trusted as if that node had redirected
// there, so peer must be of the admitted cluster.
func (tr *addrTracker) recordMembers(from target, peer identity, list string) {
	tr.finder.Members(slices.DeleteFunc(strings.Fields(list), func(name string) bool {
		_, _, err := net.SplitHostPort(name)
		return err != nil
	}))
	tr.sync()

	for t, a := range tr.addrs {
		if a.Member && t.Index == 0 { // the first address of a name holds its referral
			a.referral = referral{from.Name, peer}
		}
	}
	tr.notify()
}

// served notes that the leader at t has answered a call.
func (tr *addrTracker) served(t target) {
	tr.finder.Served()
	for _, a := range tr.addrs {
		a.refused = 0
		if a.Target == t {
			a.err = nil
		}
	}
}

// sessionEnded notes the end of a session.
func (tr *addrTracker) sessionEnded(s *session, now time.Duration) {
	tr.finder.SessionEnded(now)
	if !s.draining { // otherwise the failure is already recorded, or the session ended cleanly
		tr.recordFailure(s.addr, s.err, now)
	}
	tr.notify()
}
