package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// viewCache caches the data that needs a call to the other nodes or to the sequencer. All requests
// within viewTTL share one lookup, unless the membership changes.
type viewCache struct {
	turn    chan struct{} // full during a lookup; a mutex would stop virtual time while that waits for the network
	at      time.Time
	members []cluster.Member // before the lookup
	roster  cluster.Roster
	view    queueView

	outdated atomic.Bool // a member has failed to respond since the last lookup began
}

// queueView is the front end's view, with all of its queues.
type queueView struct {
	frontend.View
	byAge func() []frontend.HotKey // View.Hot by the oldest holder, built on first use
}

const (
	viewTTL = 500 * time.Millisecond
	hotKeys = 10
)

func (h *handler) cachedView(ctx context.Context) (cluster.Roster, queueView) {
	cache := &h.cache
	cache.turn <- struct{}{}
	defer releaseSlot(cache.turn)

	// Clear the flag before the lookup, so that a failure during it causes another one.
	outdated := cache.outdated.Swap(false)
	members := h.cfg.Node.Status().Members
	if outdated || time.Since(cache.at) > viewTTL || !slices.Equal(members, cache.members) {
		cache.members = members
		// Other requests share the result, so this request's cancellation must not cut the lookup short.
		cache.roster = h.cfg.Node.Roster(context.WithoutCancel(ctx))
		var view frontend.View
		if h.cfg.Clients.Alive(aliveTimeout) == nil {
			view = h.cfg.Clients.View(math.MaxInt)
		}
		cache.view = queueView{view, sync.OnceValue(func() []frontend.HotKey { return h.sortByAge(view.Hot) })}
		cache.at = time.Now()
	}
	return cache.roster, cache.view
}

func (h *handler) members(w http.ResponseWriter, r *http.Request) {
	roster, _ := h.cachedView(r.Context())
	writeJSON(w, http.StatusOK, h.newMembers(roster))
}

func (h *handler) newMembers(r cluster.Roster) adminapi.Members {
	s := h.cfg.Node.Status()
	res := adminapi.Members{
		Node: s.NodeID, Leader: s.LeaderID, CommitIndex: r.CommitIndex,
		Members: []adminapi.MemberState{}, Asking: []adminapi.PendingJoiner{},
	}
	for _, m := range r.Members {
		state := adminapi.MemberState{
			Member:  adminapi.Member{Node: m.NodeID, Incarnation: m.Incarnation, PeerAddr: m.PeerAddr, Voter: m.Voter},
			Version: m.Version, Role: string(m.Role), Problem: m.Problem, AppliedIndex: m.AppliedIndex,
			ClientAddr: m.ClientAddr, AdminAddr: m.AdminAddr, HTTPAddr: m.HTTPAddr,
		}
		if m.Problem == "" && m.LastIndex < r.CommitIndex {
			state.Lag = r.CommitIndex - m.LastIndex
		}
		res.Members = append(res.Members, state)
	}

	for _, a := range r.Asking {
		res.Asking = append(res.Asking, adminapi.PendingJoiner{Node: a.NodeID, PeerAddr: a.PeerAddr, Removed: a.Removed})
	}
	return res
}

func (h *handler) overview(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, h.newOverview(r))
}

func (h *handler) newOverview(r *http.Request) adminapi.Overview {
	roster, view := h.cachedView(r.Context())
	visible := h.keyFilter(r)
	o := adminapi.Overview{Status: h.newStatus(), Members: h.newMembers(roster), Hot: firstVisible(view.Hot, hotKeys, visible)}

	o.Rates, o.Events = h.eventLog.read(view.Lapsed)
	who, _ := h.identify(r) // "" for invalid credentials
	o.Events = slices.DeleteFunc(o.Events, func(e adminapi.Event) bool { return !maySeeEvent(e, who, visible) })

	o.Health = h.healthOf(o)
	return o
}

// firstVisible returns the first n queues whose keys are visible.
func firstVisible(queues []frontend.HotKey, n int, visible func(key string) bool) []adminapi.HotKey {
	list := []adminapi.HotKey{}
	for i := 0; i < len(queues) && len(list) < n; i++ {
		if k := queues[i]; visible(k.Key) {
			list = append(list, adminapi.HotKey{Key: k.Key, Waiters: k.Waiters})
		}
	}
	return list
}

// healthOf summarizes the quorum, and then all other problems.
func (h *handler) healthOf(o adminapi.Overview) adminapi.Health {
	health := withWarnings(assessHealth(o, h.cfg.Node.Quorum().View()), rejectionWarning(o.Status.RejectedFiles),
		driftWarning(h.cfg.Monitor.Drift().Differences), expiryWarning(o.Status.CertificatesDue))
	health = withProblems(health, o.Status.Problems)
	return withAdvisories(health, o.Status.Advisories)
}

func newHealth(level, title, text string) adminapi.Health {
	return adminapi.Health{Level: level, Title: title, Text: text}
}

// assessHealth counts the voters that could take over. known has what the voters report beyond the list of members.
func assessHealth(o adminapi.Overview, known quorum.View) adminapi.Health {
	view := quorum.View{}
	reachable := 0
	ownLinks := known[o.Status.Node].Links
	for _, m := range o.Members.Members {
		voter := known[m.Node]
		// The list of members comes from new connections. A voter that still answers pings is part of the quorum.
		onlyDialsFail := ownLinks[m.Node].Undialable && voter.Problem != quorum.Unreachable
		// A voter without links has not answered a ping yet, so it has not judged its own lag.
		reportsHealthy := voter.Links != nil && voter.Problem == ""
		switch {
		case !m.Voter:
			continue
		case m.Problem != "" && !onlyDialsFail:
			voter.Problem = quorum.Unreachable
		case m.Lag > cluster.InFlight && !reportsHealthy:
			voter.Problem = "is catching up"
		default:
			reachable++
		}
		view[m.Node] = voter
	}

	voters := len(view)
	needed := len(view)/2 + 1
	tolerated := view.Tolerated()
	problems := view.Problems()
	detail := strings.Join(append(problems, ""), ". ") // the empty element ends the last sentence
	if len(problems) == 0 {
		detail = fmt.Sprintf("All %d voters are reachable. ", voters)
	}

	title := o.Status.Leader.Node + " is the leader"
	for _, voter := range view {
		if voter.UndialablePeers() > 0 {
			title = problemTitles[problem.Undialable]
		}
	}
	if view[o.Status.Leader.Node].Problem == quorum.Unreachable {
		// Raft names a leader until its heartbeats stop. They use an open connection, which outlives a certificate.
		title = fmt.Sprintf("%s cannot connect to %s, the last known leader", o.Status.Node, o.Status.Leader.Node)
	}

	switch {
	case o.Status.Role == string(cluster.RoleRemoved):
		return newHealth("bad", "This node was removed", "It serves no clients. Stop it, or add it again on a member: holdfast member add "+o.Status.Node)
	case o.Status.Role == string(cluster.RoleSuperseded):
		return newHealth("bad", "This node is superseded", "It neither votes nor grants locks.")
	case voters == 0:
		return newHealth("warn", "No cluster yet", "This node is waiting for "+cmp.Or(o.Status.Waiting, "its own start to complete")+".")
	case reachable < needed:
		return newHealth("bad", "No quorum visible from this node", fmt.Sprintf("%s%s sees %d of %d voters, and a quorum is %d. The other nodes may still have a quorum: check their status pages before you start a recovery. "+
			"Without a quorum, locks are neither granted nor revoked.", detail, o.Status.Node, reachable, voters, needed))
	case o.Status.Leader.Node == "":
		return newHealth("bad", "No leader visible from this node", detail+"An election is in progress, or this node cannot reach the leader: "+
			"check the other nodes' status pages.")
	case voters == 1:
		return newHealth("ok", title, "It is the only voter: the cluster stops if it fails.")
	case tolerated <= 0:
		return newHealth("warn", title, detail+"If one more node fails, the cluster stops.")
	case len(problems) > 0:
		return newHealth("warn", title, fmt.Sprintf("%sThe cluster tolerates %s.", detail, plural.Count(tolerated, "more node failure")))
	}
	return newHealth("ok", title, fmt.Sprintf("%sThe cluster tolerates %s.", detail, plural.Count(tolerated, "node failure")))
}
