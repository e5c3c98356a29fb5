package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// stuckRows is the number of locks on the overview.
const stuckRows = 5

const stuckPath = "/v1/stuck"

// leaderWait limits how long a follower waits for the leader's list, which takes a second if a member is silent.
const leaderWait = 2 * time.Second

// sortByAge returns those queues whose keys are held, ordered by their oldest holders.
func (h *handler) sortByAge(queues []frontend.HotKey) []frontend.HotKey {
	type heldQueue struct {
		token uint64
		index int
	}
	held := make([]heldQueue, 0, len(queues))
	for i, k := range queues {
		if g, found := h.cfg.Locks.Lookup(k.Key); found {
			held = append(held, heldQueue{g.Token, i})
		}
	}
	slices.SortFunc(held, func(a, b heldQueue) int { return cmp.Compare(a.token, b.token) })

	sorted := make([]frontend.HotKey, len(held))
	for i, q := range held {
		sorted[i] = queues[q.index]
	}
	return sorted
}

// stuckKeys returns the keys with waiters that have been held longest, among those that the sender may see.
func (h *handler) stuckKeys(r *http.Request) []adminapi.HotKey {
	_, view := h.cachedView(r.Context())
	return firstVisible(view.byAge(), stuckRows, h.keyFilter(r))
}

// stuck serves stuckKeys, mainly for a follower's overview.
func (h *handler) stuck(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, adminapi.StuckList{Stale: h.source().Stale, Keys: h.stuckKeys(r)})
}

// leadersStuckKeys is stuckKeys on the leader, which alone has the queues.
func (h *handler) leadersStuckKeys(r *http.Request, own adminapi.Status) (stuck []adminapi.HotKey, known bool) {
	leader := own.Leader.Node
	switch leader {
	case "":
		return nil, false
	case own.Node:
		return h.stuckKeys(r), true
	}

	ctx, cancel := context.WithTimeout(r.Context(), leaderWait)
	defer cancel()
	res := &relayedResponse{Headers: make(http.Header)}
	h.relay(res, r.WithContext(ctx), leader, stuckPath)

	var list adminapi.StuckList
	err := json.Unmarshal(res.Content, &list)
	return list.Keys, err == nil && res.Status == http.StatusOK && !list.Stale
}

// stuckLocks returns the locks that are most likely stuck: the oldest of those that have waiters, and then of all.
// If the queues are known, any other lock that gets a row has no waiters.
func (h *handler) stuckLocks(r *http.Request, f frame, stuck []adminapi.HotKey, queuesKnown bool) (rows []lockRow, err error) {
	if err := checkReplayed(h.cfg.Node.Status()); err != nil {
		return nil, err
	}

	// add shows only the oldest holder of each key.
	add := func(g fsm.Grant, waiters *int) {
		if !slices.ContainsFunc(rows, func(r lockRow) bool { return r.Key == g.Key }) {
			row := h.newLockRow(h.heldLock(g, h.cfg.Locks.Clock()), f)
			row.Waiters = waiters
			rows = append(rows, row)
		}
	}
	for _, k := range stuck {
		if g, found := h.cfg.Locks.Lookup(k.Key); found {
			add(g, &k.Waiters)
		}
	}
	if len(rows) == stuckRows {
		return rows, nil
	}

	var none *int
	if queuesKnown {
		none = new(0)
	}
	err = withSlot(r, h.scan, func() error {
		view := h.cfg.Locks.Freeze()
		defer view.Release()
		for _, g := range longestHeld(view, h.keyFilter(r)) {
			if !h.isFinishedRun(g) {
				add(g, none)
			}
		}
		return nil
	})
	return rows[:min(len(rows), stuckRows)], err
}

// isFinishedRun reports whether a grant only keeps the minimum hold of a job that has reported its result. The holder of a
// broken grant may still be running.
func (h *handler) isFinishedRun(g fsm.Grant) bool {
	recorder := h.cfg.Node.History()
	if !g.Released || recorder == nil {
		return false
	}
	return slices.ContainsFunc(recorder.Job(g.Key).Jobs, func(j jobindex.Job) bool {
		return j.LastRun != nil && j.LastRun.Token == strconv.FormatUint(g.Token, 10) && j.LastRun.Result != jobindex.Broken
	})
}

// longestHeld returns the oldest grant of each of the stuckRows visible keys that have been held longest. It leaves
// out the markers of --once, which are meant to be held for their whole period.
func longestHeld(view *fsm.Frozen, visible func(key string) bool) (oldest []fsm.Grant) {
	for g := range view.Grants {
		amongOldest := len(oldest) < stuckRows || compareStuck(g, oldest[stuckRows-1]) < 0
		if !amongOldest || g.Deadline <= view.Clock() || !visible(g.Key) || recordsSuccess(g.Key, g.Value) {
			continue
		}

		g.Key = strings.Clone(g.Key) // it would retain all keys of its shard
		sameKey := slices.IndexFunc(oldest, func(o fsm.Grant) bool { return o.Key == g.Key })
		if sameKey < 0 {
			oldest = append(oldest, g)
		} else if compareStuck(g, oldest[sameKey]) < 0 {
			oldest[sameKey] = g
		}
		slices.SortFunc(oldest, compareStuck)
		oldest = oldest[:min(len(oldest), stuckRows)]
	}
	return oldest
}

// compareStuck orders grants by age, but puts those last that cannot be renewed, because they end by themselves.
func compareStuck(a, b fsm.Grant) int {
	switch {
	case a.Released == b.Released:
		return cmp.Compare(a.Token, b.Token) // tokens increase
	case a.Released:
		return 1
	}
	return -1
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
