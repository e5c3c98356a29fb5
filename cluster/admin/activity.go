package admin

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// maxRows is the longest list of history rows, waiters, clients or contended keys. It keeps a response small enough
// to relay.
const maxRows = 1000

// activityEndpoints returns the routes that say who does what.
func (h *handler) activityEndpoints() []endpoint {
	return []endpoint{
		{path: "/history", params: historyParams, serve: h.historyPage},
		{path: "/v1/history", params: historyParams, serve: h.history, needsQuery: true},
		{path: "/jobs", params: []string{"prefix", "offset"}, serve: h.jobsPage},
		{path: "/v1/jobs", params: []string{"key", "prefix", "after"}, serve: h.jobs, needsQuery: true},
		{path: "/v1/jobs/metrics", params: []string{"key", "prefix"}, serve: h.jobMetrics, needsQuery: true},
		{path: "/v1/waiters", params: []string{"key", "prefix", "offset", "limit"}, serve: serveList(h.listWaiters), needsQuery: true},
		{path: "/v1/contention", params: []string{"prefix", "limit"}, serve: serveList(h.listContention), needsQuery: true},
		{path: "/v1/clients", params: []string{"by", "limit"}, serve: serveList(h.listClients), needsQuery: true},
	}
}

// statusError is an error with an HTTP status other than 503.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

// writeResult responds with body, or with err if that is not nil.
func writeResult(w http.ResponseWriter, body any, err error) {
	if e, ok := errors.AsType[*statusError](err); ok {
		writeError(w, e.code, "%v", err)
	} else if err != nil {
		writeError(w, http.StatusServiceUnavailable, "%v", err)
	} else {
		writeJSON(w, http.StatusOK, body)
	}
}

// withSlot calls f while it holds a slot of a semaphore.
func withSlot(r *http.Request, slots chan struct{}, f func() error) error {
	select {
	case slots <- struct{}{}:
		defer releaseSlot(slots)
		return f()
	case <-r.Context().Done():
		return r.Context().Err()
	case <-time.After(writeTimeout / 2):
		return errors.New("too many concurrent requests of this kind: try again")
	}
}

// withFrontEnd calls f, which reads the front end, unless that does not respond. One such call runs at a time.
func (h *handler) withFrontEnd(r *http.Request, f func()) error {
	return withSlot(r, h.scan, func() error {
		err := h.cfg.Clients.Alive(aliveTimeout)
		if err == nil {
			f()
		}
		return err
	})
}

// keysToQuery returns the filter for the keys that the sender may query. It fails if there are none, or if the
// request names a key that is not among them: an empty list would claim that nothing has happened.
func (h *handler) keysToQuery(r *http.Request, key string) (func(string) bool, error) {
	visible := h.queryFilter(r)
	switch {
	case key != "" && !visible(key):
		return nil, &statusError{http.StatusForbidden, "this requires the query permission for the key in --access-file"}
	case !h.mayQueryAny(r):
		return nil, &statusError{http.StatusForbidden, "this requires the query permission in --access-file"}
	}
	return visible, nil
}

func parseKeys(params url.Values) (key, prefix string, err error) {
	for _, name := range []string{"key", "prefix"} {
		if text := params.Get(name); !utf8.ValidString(text) || len(text) > fsm.MaxKeyLen {
			return "", "", fmt.Errorf("parameter %s must be UTF-8 of at most %d bytes", name, fsm.MaxKeyLen)
		}
	}

	key = params.Get("key")
	prefix = params.Get("prefix")
	if key != "" && prefix != "" {
		err = errors.New("parameters key and prefix exclude each other: remove one")
	}
	return key, prefix, err
}

func (h *handler) source() activity.Source {
	s := h.cfg.Node.Status()
	return activity.Source{Node: s.NodeID, Stale: s.Role != cluster.RoleLeader, Leader: s.LeaderID}
}

// listQuery selects part of a list. A route ignores the fields for which it has no parameter.
type listQuery struct {
	key, prefix   string
	offset, limit int
	by            string
}

func (q listQuery) matches(key string) bool {
	return strings.HasPrefix(key, q.prefix) && (q.key == "" || key == q.key)
}

// groupings are the values of the parameter by.
var groupings = map[string]func(activity.Name) activity.Name{
	"":         func(n activity.Name) activity.Name { return n },
	"label":    func(n activity.Name) activity.Name { return activity.Name{Label: n.Label} },
	"identity": func(n activity.Name) activity.Name { return activity.Name{Identity: n.Identity} },
	"address":  func(n activity.Name) activity.Name { return activity.Name{Addr: n.Addr} },
}

func parseListQuery(params url.Values) (q listQuery, err error) {
	if q.key, q.prefix, err = parseKeys(params); err != nil {
		return q, err
	}

	q.by = params.Get("by")
	if groupings[q.by] == nil {
		return q, fmt.Errorf("parameter by is %s: use label, identity or address", printable(q.by))
	}

	if q.offset, err = parseNumber(params, "offset", 0, 0, math.MaxInt32); err != nil {
		return q, err
	}
	q.limit, err = parseNumber(params, "limit", defaultLimit, 1, maxRows)
	return q, err
}

// serveList returns the handler of a route that responds with the result of list.
func serveList[T any](list func(*http.Request, listQuery) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := parseListQuery(r.URL.Query())
		if err != nil {
			writeError(w, http.StatusBadRequest, "%v", err)
			return
		}

		body, err := list(r, q)
		writeResult(w, body, err)
	}
}

func (h *handler) listWaiters(r *http.Request, q listQuery) (list activity.WaiterList, err error) {
	visible, err := h.keysToQuery(r, q.key)
	if err != nil {
		return list, err
	}

	err = h.withFrontEnd(r, func() {
		list.Source = h.source()
		selected := func(key string) bool { return q.matches(key) && visible(key) }
		list.Waiters, list.Total = h.cfg.Clients.Queues(q.key, selected, q.offset, q.limit)
		list.Truncated = list.Total > q.offset+q.limit
	})
	return list, err
}

func (h *handler) listContention(r *http.Request, q listQuery) (list activity.ContentionList, err error) {
	visible, err := h.keysToQuery(r, q.key)
	if err != nil {
		return list, err
	}

	err = h.withFrontEnd(r, func() {
		list = activity.ContentionList{Source: h.source(), WindowMS: activity.ContentionWindow.Milliseconds(), Keys: []activity.ContendedKey{}}
		for _, k := range h.cfg.Clients.Contention(q.key) {
			if len(list.Keys) == q.limit {
				break
			}
			if q.matches(k.Key) && visible(k.Key) {
				list.Keys = append(list.Keys, k)
			}
		}
	})
	return list, err
}

// listClients lists all clients to a sender that may query every key, and otherwise those of its own identity.
func (h *handler) listClients(r *http.Request, q listQuery) (list activity.ClientList, err error) {
	visible, err := h.keysToQuery(r, "")
	if err != nil {
		return list, err
	}
	if err := checkReplayed(h.cfg.Node.Status()); err != nil { // each client's grants are counted in the table
		return list, err
	}

	who, _ := h.identify(r)
	everyKey := visible("") // only the empty prefix matches it
	err = h.withFrontEnd(r, func() {
		all := slices.Concat(h.cfg.Clients.ClientActivity(), h.grantsByClient())
		all = slices.DeleteFunc(all, func(c activity.Client) bool { return !everyKey && c.Identity != who })
		all = activity.Group(all, groupings[q.by])
		list = activity.ClientList{
			Source:    h.source(),
			Total:     len(all),
			Truncated: len(all) > q.limit,
			Clients:   slices.Clone(all[:min(len(all), q.limit)]),
		}
	})
	return list, err
}

// grantCounts caches the result of grantsByClient. The semaphore handler.scan guards it.
type grantCounts struct {
	clients []activity.Client
	until   time.Time
}

// grantsByClient counts the grants in the table. A result is reused for twenty times as long as it took, so that
// watching a large table costs at most 5 % of a core.
func (h *handler) grantsByClient() []activity.Client {
	began := time.Now()
	if began.Before(h.grants.until) {
		return h.grants.clients
	}

	counts := make(map[activity.Name]int)
	isListed := func(n activity.Name) bool { return counts[n] > 0 }
	view := h.cfg.Locks.Freeze()
	defer view.Release()
	view.Grants(func(g fsm.Grant) bool {
		if g.Deadline > view.Clock() {
			name := activity.NameOf(g.Label, g.Identity, g.Addr).Merged(len(counts), isListed)
			counts[name]++
		}
		return true
	})

	h.grants = grantCounts{until: began.Add(20 * time.Since(began))}
	for name, n := range counts {
		h.grants.clients = append(h.grants.clients, activity.Client{Name: name, Grants: n})
	}
	return h.grants.clients
}
