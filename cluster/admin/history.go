package admin

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// oldestGrants returns the q.Limit oldest grants of the keys that q selects, and the number of all. It considers only
// the tokens below end.
func (h *handler) oldestGrants(r *http.Request, q history.Query, end uint64) (grants []fsm.Grant, total int, err error) {
	if q.Key != "" {
		oldest := h.cfg.Locks.Holders(q.Key, 0, q.Limit)
		tooNew := h.cfg.Locks.Holders(q.Key, end-1, math.MaxInt)
		grants = slices.DeleteFunc(oldest.Grants, func(g fsm.Grant) bool { return g.Token >= end })
		return grants, max(oldest.Count-len(tooNew.Grants), len(grants)), nil
	}

	err = withSlot(r, h.scan, func() error {
		view := h.cfg.Locks.Freeze()
		defer view.Release()

		view.Grants(func(g fsm.Grant) bool {
			selected := strings.HasPrefix(g.Key, q.Prefix) && g.Deadline > view.Clock() && q.Visible(g.Key) && !q.HidesKey(g.Key)
			if !selected || g.Token >= end {
				return true
			}
			total++

			// Tokens increase, so the oldest grants have the lowest. A full list drops its newest.
			amongOldest := len(grants) < q.Limit || g.Token < grants[q.Limit-1].Token
			if amongOldest {
				i, _ := slices.BinarySearchFunc(grants, g.Token, func(g fsm.Grant, token uint64) int {
					return cmp.Compare(g.Token, token)
				})
				g.Key = strings.Clone(g.Key) // it would retain all keys of its shard
				grants = slices.Insert(grants[:min(len(grants), q.Limit-1)], i, g)
			}
			return true
		})
		return nil
	})
	return grants, total, err
}

var historyParams = []string{"key", "prefix", "since", "until", "ended", "all", "before", "limit"}

// parseHistoryQuery parses a request for the history. all is the default of the parameter with that name.
func parseHistoryQuery(params url.Values, all bool) (q history.Query, err error) {
	if q.Key, q.Prefix, err = parseKeys(params); err != nil {
		return q, err
	}

	now := time.Now().UTC()
	if q.Since, err = history.ParseSince(params.Get("since"), now); err != nil {
		return q, fmt.Errorf("parameter since: %w", err)
	}
	if q.Until, err = history.ParseUntil(params.Get("until"), q.Since, now); err != nil {
		return q, fmt.Errorf("parameter until: %w", err)
	}
	if !q.Until.IsZero() && q.Since.After(q.Until) {
		return q, errors.New("parameter since is later than until: swap them")
	}

	q.Ended = params.Get("ended")
	if q.Ended != "" && !slices.Contains(history.Endings, q.Ended) {
		return q, fmt.Errorf("parameter ended is %s: use released, expired or broken", printable(q.Ended))
	}

	if params.Has("all") {
		if all, err = strconv.ParseBool(params.Get("all")); err != nil {
			return q, fmt.Errorf("parameter all is %s: use true or false", printable(params.Get("all")))
		}
	}
	q.RunsOnly = !all

	if text := params.Get("before"); text != "" {
		if q.Before, err = history.ParseCursor(text); err != nil {
			return q, fmt.Errorf("parameter before is %s: use the field next of the previous page", printable(text))
		}
	}
	q.Limit, err = parseNumber(params, "limit", defaultLimit, 1, maxRows)
	return q, err
}

func (h *handler) history(w http.ResponseWriter, r *http.Request) {
	q, err := parseHistoryQuery(r.URL.Query(), true)
	if err != nil {
		writeError(w, http.StatusBadRequest, "%v", err)
		return
	}

	list, err := h.listHistory(r, q, "--ended")
	writeResult(w, list, err)
}

// recorder returns the node's history, or an error if it keeps none.
func (h *handler) recorder() (*history.Recorder, error) {
	if recorder := h.cfg.Node.History(); recorder != nil {
		return recorder, nil
	}
	text := fmt.Sprintf("node %s keeps no history: start it with a --history-bytes above 0", h.cfg.Node.Status().NodeID)
	return nil, &statusError{http.StatusConflict, text}
}

// listHistory answers a query. endedName is how the sender selects an ending, for the advice in an error.
func (h *handler) listHistory(r *http.Request, q history.Query, endedName string) (list history.List, err error) {
	status := h.cfg.Node.Status()
	list = history.List{Node: status.NodeID, Stale: status.Role != cluster.RoleLeader, Held: []history.Grant{}}
	if q.Visible, err = h.keysToQuery(r, q.Key); err != nil {
		return list, err
	}
	recorder, err := h.recorder()
	if err != nil {
		return list, err
	}

	firstPage := q.Before == (history.Cursor{})
	selectsKeys := q.Key != "" || q.Prefix != ""
	selectsPeriod := !q.Since.IsZero() || !q.Until.IsZero()
	includesHolders := q.Ended == "" && firstPage && (selectsKeys || selectsPeriod)

	// Read the holders first: one that ends meanwhile is then in both lists, and not in neither.
	if includesHolders {
		if err := checkReplayed(status); err != nil {
			return list, fmt.Errorf("%w; to list only grants that have ended, say how they ended with %s", err, endedName)
		}
		end := uint64(math.MaxUint64)
		if !q.Until.IsZero() {
			end = recorder.FirstTokenAfter(q.Until)
		}
		grants, total, err := h.oldestGrants(r, q, end)
		if err != nil {
			return list, err
		}

		list.MoreHeld = total - len(grants)
		for _, g := range slices.Backward(grants) {
			list.Held = append(list.Held, recorder.Held(g))
		}
	}

	err = withSlot(r, h.reading, func() (err error) {
		list.Page, err = recorder.Query(r.Context(), q)
		return err
	})

	// A grant that is in both lists has ended.
	list.Held = slices.DeleteFunc(list.Held, func(g history.Grant) bool {
		return slices.ContainsFunc(list.Rows, func(row history.Row) bool { return row.Token == g.Token })
	})
	return list, err
}

// parseNumber returns a parameter that must be from lo to hi, or fallback if it is absent.
func parseNumber(params url.Values, name string, fallback, lo, hi int) (int, error) {
	if !params.Has(name) {
		return fallback, nil
	}

	n, err := strconv.Atoi(params.Get(name))
	if err != nil || n < lo || n > hi {
		return 0, fmt.Errorf("parameter %s is %s: use a number from %d to %d", name, printable(params.Get(name)), lo, hi)
	}
	return n, nil
}
