package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// stuckRows is the number of locks on the overview.
const stuckRows = 5

// lockRow is a lock as the pages show it.
type lockRow struct {
	adminapi.Lock
	HeldMS *int64 // nil if the history does not know
}

func (h *handler) newLockRow(l adminapi.Lock) lockRow {
	row := lockRow{Lock: l}
	if recorder := h.cfg.Node.History(); recorder != nil {
		token, _ := strconv.ParseUint(l.Token, 10, 64)
		row.HeldMS = recorder.Held(fsm.Grant{Token: token}).DurationMS
	}
	return row
}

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
func (h *handler) stuckLocks(r *http.Request, hot []adminapi.HotKey, unfiltered bool) (rows []lockRow, err error) {
	if err := checkReplayed(h.cfg.Node.Status()); err != nil {
		return nil, err
	}

	grants, _, err := h.oldestGrants(r, history.Query{Limit: stuckRows, Visible: h.keyFilter(r)})
	for _, k := range hot {
		grants = append(grants, h.cfg.Locks.Holders(k.Key, 0, 1).Grants...)
	}
	slices.SortFunc(grants, func(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) })

	waiters := h.waiters(grants, h.source().Stale)
	for i, g := range grants {
		row := h.newLockRow(h.heldLock(g, 0))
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
