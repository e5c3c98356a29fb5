package admin

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

//go:embed web
var webFiles embed.FS

// pageTemplate is parsed on first use, because every command of the program would otherwise spend a millisecond on it.
var pageTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("page.html").Funcs(template.FuncMap{
		"visible": escape.Text, "count": formatCount, "percent": percent, "ago": activity.FormatAgo,
		"millis": activity.FormatMillis, "rate": activity.FormatRate, "mode": activity.DescribeMode,
		"endings": func() []string { return history.Endings },
	}).ParseFS(webFiles, "web/*.html"))
})

// pagePolicy is the Content-Security-Policy. The page may load its own assets and poll this node, and
// nothing else.
const pagePolicy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// pageFiles returns the endpoints for the page's static assets.
func pageFiles() (list []endpoint) {
	for name, kind := range map[string]string{
		"page.css": "text/css; charset=utf-8", "page.js": "text/javascript; charset=utf-8", "icon.svg": "image/svg+xml",
	} {
		body, err := webFiles.ReadFile("web/" + name)
		if err != nil {
			panic(err) // it is embedded
		}
		list = append(list, endpoint{path: "/" + name, open: true, serve: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", kind)
			_, _ = w.Write(body)
		}})
	}
	return list
}

// overviewData is the input of page.html.
type overviewData struct {
	frame
	Outage                *outageNotice
	Members               adminapi.Members
	Grants, Waits, Failed sparkline
	Rows                  []memberRow
	Events                []eventRow
	Stuck                 section[[]lockRow]
	QueuesKnown           bool              // the leader has reported its queues
	Tenants               []activity.Tenant // those near a quota
	Contention            section[activity.ContentionList]
}

// overviewPage serves the first page. Each page is complete without its script, which only polls it and patches
// in the differences.
func (h *handler) overviewPage(w http.ResponseWriter, r *http.Request) {
	if r.URL.RawQuery != "" { // the documented short form of /locks
		h.locksPage(w, r)
		return
	}

	o := h.newOverview(r)
	f := h.frameOf(r, o, "")
	stuck, queuesKnown := h.leadersStuckKeys(r, o.Status)
	data := overviewData{
		frame: f, QueuesKnown: queuesKnown, Members: o.Members, Rows: memberRows(o),
		Grants: newSparkline(o.Rates.Grants), Waits: newSparkline(o.Rates.Waits), Failed: newSparkline(o.Rates.Failed),
		Outage:     h.recentOutage(h.cfg.Node.Status(), f.Now),
		Stuck:      newSection(h.stuckLocks(r, f, stuck, queuesKnown)),
		Tenants:    slices.DeleteFunc(h.listTenants(r), func(t activity.Tenant) bool { return t.Percent() < 90 }),
		Contention: newSection(h.listContention(r, listQuery{limit: stuckRows})),
	}

	if data.Contention.Problem != "" { // the lengths of the queues need no permission
		for _, k := range o.Hot {
			data.Contention.List.Keys = append(data.Contention.List.Keys, activity.ContendedKey{Key: k.Key, Waiters: k.Waiters})
		}
	}
	for _, e := range o.Events {
		data.Events = append(data.Events, eventRow{e, activity.FormatAgo(data.Now, e.At)})
	}
	h.render(w, http.StatusOK, "page.html", data)
}

// locksData is the input of locks.html.
type locksData struct {
	frame
	Locks   []lockRow
	Problem string // why Locks and Total are unknown
	Total   int    // on all pages
	Prefix  string
	After   string         // the last key of the previous page
	Next    *adminapi.Lock // the last grant shown, if there are more
	Split   bool           // the page starts among the holders of After
	Waiters section[activity.WaiterList]
}

// queueRows is the number of waiters below the locks.
const queueRows = 10

func (h *handler) locksPage(w http.ResponseWriter, r *http.Request) {
	query, err := parseLockQuery(r.URL.Query())
	fromProgram := !wantsPage(r) && !isRelayed(r) // a relayed read has no headers
	if err != nil && fromProgram {
		writeError(w, http.StatusBadRequest, "%v", err)
		return
	}

	data := locksData{
		frame:  h.newFrame(r, "locks"),
		Prefix: r.URL.Query().Get("prefix"),
		After:  r.URL.Query().Get("after"),
	}
	if err != nil { // show it beside the form
		data.Problem = notShown(err)
		data.Waiters.Problem = data.Problem
		h.render(w, http.StatusBadRequest, "locks.html", data)
		return
	}

	list, err := h.listLocks(r, query)
	data.Total = list.Total
	if err == nil && data.After != "" { // the list does not count the locks of earlier pages
		var all adminapi.LockList
		all, err = h.listLocks(r, lockQuery{prefix: query.prefix, limit: 1})
		data.Total = all.Total
	}
	if err != nil {
		data.Problem = notShown(err)
	}

	data.Waiters = newSection(h.listWaiters(r, listQuery{prefix: data.Prefix, limit: queueRows}))
	for _, l := range list.Locks {
		data.Locks = append(data.Locks, h.newLockRow(l, data.frame))
	}

	data.Split = len(list.Locks) > 0 && list.Locks[0].Key == data.After
	if list.Truncated {
		data.Next = &list.Locks[len(list.Locks)-1]
	}
	h.render(w, http.StatusOK, "locks.html", data)
}

// clientsData is the input of clients.html.
type clientsData struct {
	frame
	Tenants []activity.Tenant
	Clients section[activity.ClientList]
}

func (h *handler) clientsPage(w http.ResponseWriter, r *http.Request) {
	data := clientsData{
		frame:   h.newFrame(r, "clients"),
		Tenants: h.listTenants(r),
		Clients: newSection(h.listClients(r, listQuery{limit: defaultLimit})),
	}
	h.render(w, http.StatusOK, "clients.html", data)
}

// render responds with one of the pages in web/.
func (h *handler) render(w http.ResponseWriter, code int, name string, data any) {
	// Render into a buffer, so that an error can still change the status.
	var page bytes.Buffer
	if err := pageTemplate().ExecuteTemplate(&page, name, data); err != nil {
		h.cfg.Logger.Error("failed to render the status page", "err", err)
		writeError(w, http.StatusInternalServerError, "render status page: see the node's log for the cause; /v1/overview has the same content")
		return
	}

	head := w.Header()
	head.Set("Content-Type", "text/html; charset=utf-8")
	head.Set("Content-Security-Policy", pagePolicy)
	head.Set("Referrer-Policy", "no-referrer") // the URL contains keys
	w.WriteHeader(code)
	_, _ = w.Write(page.Bytes())
}

// memberRow is a member as the page shows it.
type memberRow struct {
	adminapi.MemberState
	Self, Leader bool
	Share        int // applied part of the log, in percent
}

func memberRows(o adminapi.Overview) (rows []memberRow) {
	for _, m := range o.Members.Members {
		rows = append(rows, memberRow{
			MemberState: m, Self: m.Incarnation == o.Status.Incarnation,
			Leader: m.Node == o.Status.Leader.Node && m.Problem == "" && m.Voter,
			Share:  percent(int64(m.AppliedIndex), int64(max(o.Members.CommitIndex, m.AppliedIndex))),
		})
	}

	slices.SortStableFunc(rows, func(a, b memberRow) int { return strings.Compare(a.Node, b.Node) })
	return rows
}

type eventRow struct {
	adminapi.Event
	Ago string
}

func percent(part, whole int64) int {
	if whole <= 0 {
		return 0
	}
	return int(min(max(part, 0), whole) * 100 / whole)
}

// sparkline is a chart of per-second counts, sparkWidth by sparkHeight units in size.
type sparkline struct {
	Line, Area string
	Now, Peak  uint64
}

const (
	sparkWidth  = samplesKept - 1
	sparkHeight = 32
)

func newSparkline(counts []uint64) (s sparkline) {
	if len(counts) == 0 {
		return s
	}
	s.Peak = slices.Max(counts)

	// A single second is noisy, so the number shown is the mean of the last three.
	recent := counts[max(0, len(counts)-3):]
	for _, n := range recent {
		s.Now += n
	}
	s.Now = (s.Now + uint64(len(recent))/2) / uint64(len(recent))

	var line strings.Builder
	first := samplesKept - len(counts) // the newest sample is at the right edge
	for i, n := range counts {
		y := float64(sparkHeight) - 1
		if s.Peak > 0 {
			y -= float64(n) / float64(s.Peak) * (sparkHeight - 2)
		}
		fmt.Fprintf(&line, "%d,%.1f ", first+i, y)
	}
	s.Line = strings.TrimSpace(line.String())
	s.Area = fmt.Sprintf("%d,%d %s %d,%d", first, sparkHeight, s.Line, sparkWidth, sparkHeight)
	return s
}

// formatCount formats a number with thousands separators: 1,234,567.
func formatCount(n any) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
