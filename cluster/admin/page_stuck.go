package admin

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/activity"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// stuckRows is the number of locks on the overview.
const stuckRows = 5

// lockRow is a lock as the pages show it.
type lockRow struct {
	Lock
	HeldMS *int64 // nil if the history does not know
}

func (h *handler) newLockRow(l Lock) lockRow {
	row := lockRow{Lock: l}
	if recorder := h.has.recorder(); recorder != nil {
		token, _ := strconv.ParseUint(l.Token, 10, 64)
		row.HeldMS = recorder.Held(fsm.Grant{Token: token}).DurationMS
	}
	return row
}

// stuckLocks returns the locks that are most likely stuck: the oldest of those that have waiters, and then of all.
func (h *handler) stuckLocks(r *http.Request, hot []HotKey) (rows []lockRow, err error) {
	grants, _, err := h.oldestGrants(r, history.Query{Limit: stuckRows, Visible: h.keyFilter(r)})
	for _, k := range hot {
		holders, _ := h.holdersOf(k.Key, 1)
		grants = append(grants, holders.Grants...)
	}
	slices.SortFunc(grants, func(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) })
	waiters := h.waiters(grants, h.source().Stale)
	for i, g := range grants {
		row := h.newLockRow(newLock(g, 0))
		if waiters != nil {
			row.Waiters = &waiters[i]
		}
		if !slices.ContainsFunc(rows, func(r lockRow) bool { return r.Key == g.Key }) {
			rows = append(rows, row)
		}
	}
	slices.SortStableFunc(rows, func(a, b lockRow) int { return min(b.Queue(), 1) - min(a.Queue(), 1) })
	return rows[:min(len(rows), stuckRows)], err
}

// listTenants returns the identities whose clients the sender may list, those nearest to a quota first.
func (h *handler) listTenants(r *http.Request) (list []activity.Tenant) {
	if h.cfg.Access == nil || h.has.tenants == nil || h.cfg.Clients.Alive(aliveTimeout) != nil {
		return nil
	}
	list = h.has.tenants.Tenants()
	if who, _ := h.identify(r); !h.mayQuery(who, "") {
		list = slices.DeleteFunc(list, func(t activity.Tenant) bool { return t.Identity != who })
	}
	slices.SortStableFunc(list, func(a, b activity.Tenant) int { return b.Percent() - a.Percent() })
	return list
}
