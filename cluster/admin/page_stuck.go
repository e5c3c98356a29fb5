package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// stuckRows is the number of locks on the overview.
const stuckRows = 5

// leaderWait limits how long a follower waits for the leader's overview, which takes a second if a member is silent.
const leaderWait = 2 * time.Second

// longestQueues returns the keys with the most waiters, among those that the sender may see. A follower asks the leader.
func (h *handler) longestQueues(r *http.Request, own adminapi.Overview) (hot []adminapi.HotKey, known bool) {
	leader := own.Status.Leader.Node
	if leader == "" || leader == own.Status.Node {
		return own.Hot, leader != ""
	}

	ctx, cancel := context.WithTimeout(r.Context(), leaderWait)
	defer cancel()
	res := &relayedResponse{Headers: make(http.Header)}
	h.relay(res, r.WithContext(ctx), leader, "/v1/overview")

	var leaders adminapi.Overview
	err := json.Unmarshal(res.Content, &leaders)
	return leaders.Hot, err == nil && leaders.Status.Leader.Node == leader
}

// stuckLocks returns the locks that are most likely stuck: the oldest of those that have waiters, and then of all.
// unfiltered means that hot has the longest of all queues, so that any other lock that gets a row has no waiters.
func (h *handler) stuckLocks(r *http.Request, f frame, hot []adminapi.HotKey, unfiltered bool) (rows []lockRow, err error) {
	if err := checkReplayed(h.cfg.Node.Status()); err != nil {
		return nil, err
	}

	var grants []fsm.Grant
	err = withSlot(r, h.scan, func() error {
		view := h.cfg.Locks.Freeze()
		defer view.Release()
		grants = longestHeld(view, h.keyFilter(r))
		return nil
	})
	for _, k := range hot {
		grants = append(grants, h.cfg.Locks.Holders(k.Key, 0, 1).Grants...)
	}
	slices.SortFunc(grants, compareTokens)

	waiters := h.waiters(grants, h.source().Stale)
	for i, g := range grants {
		row := h.newLockRow(h.heldLock(g, h.cfg.Locks.Clock()), f)
		queue := slices.IndexFunc(hot, func(k adminapi.HotKey) bool { return k.Key == g.Key })
		switch {
		case waiters != nil:
			row.Waiters = &waiters[i]
		case queue >= 0:
			row.Waiters = &hot[queue].Waiters
		case unfiltered:
			row.Waiters = new(int)
		}

		// Show only the oldest holder of each key.
		if !slices.ContainsFunc(rows, func(r lockRow) bool { return r.Key == g.Key }) {
			rows = append(rows, row)
		}
	}

	// Move the locks with waiters to the front. The stable sort keeps both groups in order of age.
	slices.SortStableFunc(rows, func(a, b lockRow) int { return min(b.Queue(), 1) - min(a.Queue(), 1) })
	return rows[:min(len(rows), stuckRows)], err
}

// longestHeld returns the oldest grant of each of the stuckRows visible keys that have been held longest.
func longestHeld(view *fsm.Frozen, visible func(key string) bool) (oldest []fsm.Grant) {
	for g := range view.Grants {
		amongOldest := len(oldest) < stuckRows || g.Token < oldest[stuckRows-1].Token
		if !amongOldest || g.Deadline <= view.Clock() || !visible(g.Key) {
			continue
		}

		g.Key = strings.Clone(g.Key) // it would retain all keys of its shard
		sameKey := slices.IndexFunc(oldest, func(o fsm.Grant) bool { return o.Key == g.Key })
		if sameKey < 0 {
			oldest = append(oldest, g)
		} else if g.Token < oldest[sameKey].Token {
			oldest[sameKey] = g
		}
		slices.SortFunc(oldest, compareTokens)
		oldest = oldest[:min(len(oldest), stuckRows)]
	}
	return oldest
}

// compareTokens orders grants by age, because tokens increase.
func compareTokens(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) }

// listTenants returns the identities whose clients the sender may list, those nearest to a quota first. What
// they use is counted in the lock table, so it returns none while that is incomplete.
func (h *handler) listTenants(r *http.Request) (list []activity.Tenant) {
	if h.cfg.Access == nil || h.cfg.Clients.Alive(aliveTimeout) != nil {
		return nil
	}
	if h.cfg.Node.Status().Replaying {
		return nil
	}

	list = h.cfg.Clients.Tenants()
	if who, _ := h.identify(r); !h.mayQuery(who, "") {
		list = slices.DeleteFunc(list, func(t activity.Tenant) bool { return t.Identity != who })
	}
	slices.SortStableFunc(list, func(a, b activity.Tenant) int { return b.Percent() - a.Percent() })
	return list
}
