package admin

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// record gives the site a history.
func (s *site) record() {
	s.node.history = history.Open(history.Config{Dir: s.t.TempDir(), MaxBytes: history.MinBytes, Logger: slog.New(slog.DiscardHandler), ClusterID: s.table.ClusterID}, s.table)
	s.t.Cleanup(func() { s.node.history.Close(context.Background()) })
}

func TestActivityRejectsBadParameters(t *testing.T) {
	s := newSite(t)
	s.record()
	for path, want := range map[string]string{
		"/v1/history?since=soon":              "is not a time",
		"/v1/history?since=1h&until=2h":       "swap them",
		"/v1/history?ended=lost":              "released, expired or broken",
		"/v1/history?before=7":                "next of the previous page",
		"/v1/history?key=a&prefix=b":          "exclude each other",
		"/v1/history?limit=1001":              "1 to 1000",
		"/v1/waiters?key=%ff":                 "UTF-8",
		"/v1/waiters?offset=-1":               "parameter offset",
		"/v1/clients?by=host":                 "label, identity or address",
		"/v1/contention?limit=0":              "1 to 1000",
		"/history?key=a&until=<script>alert(": "&lt;script&gt;alert(",
	} {
		if body := s.get(path, http.StatusBadRequest); !strings.Contains(body, want) {
			t.Errorf("%s: no %q in %s", path, want, body)
		}
	}
}

func TestNodeWithoutHistorySaysSo(t *testing.T) {
	s := newSite(t)
	for path, code := range map[string]int{"/v1/history": http.StatusConflict, "/history?key=a": http.StatusOK} {
		if body := s.get(path, code); !strings.Contains(body, "--history-bytes") {
			t.Errorf("%s: %s", path, body)
		}
	}
}

func TestTimelinePlacesBarsOnOneAxis(t *testing.T) {
	now := time.Unix(1000, 0)
	ago := func(seconds time.Duration) *time.Time { return new(now.Add(-seconds * time.Second)) }
	line := newTimeline(history.List{
		Held: []history.Grant{{StartedAt: ago(10)}},
		Page: history.Page{
			Rows: []history.Row{{Grant: history.Grant{StartedAt: ago(30)}, EndedAt: *ago(30)}, {Grant: history.Grant{StartedAt: ago(100)}, EndedAt: *ago(75)}},
			Gaps: []history.Gap{{From: ago(60), To: *ago(40)}, {To: *ago(500)}},
		},
	}, now)
	var got [][2]float64
	for _, row := range line.Rows {
		got = append(got, [2]float64{row.X, row.W})
	}
	if want := [][2]float64{{90, 10}, {70, 1.5}, {40, 20}, {0, 25}, {0, 1.5}}; !slices.Equal(got, want) {
		t.Errorf("bars %v, want %v", got, want)
	}
}

func TestActivityNeedsTheQueryRight(t *testing.T) {
	s := newSite(t)
	s.record()
	for _, team := range []string{"a", "b"} {
		key := team + "/job"
		s.clients.queued = append(s.clients.queued, activity.Waiter{Key: key, Identity: team, Label: "waiter-of-" + team})
		s.runJob(key, "holder-of-"+team, jobs.Result{Kind: jobs.Succeeded})
	}
	proof := func(name string) string { return "secrets: ['" + secure.ProofOf([]byte(name)).String() + "']" }
	s.setRules("clients: {a: {" + proof("a") + ", query: [a/]}, all: {" + proof("all") + ", query: ['*']}, oncall: {" + proof("oncall") + ", break: ['*']}}")
	for who, teams := range map[string]string{"": "", "oncall": "", "a": "a", "all": "ab"} {
		for _, team := range []string{"a", "b"} {
			waiter, holder, page := "waiter-of-"+team, "holder-of-"+team, "/history?key="+team+"/job"
			for _, c := range [][2]string{
				{"/locks", waiter}, {"/clients", waiter}, {"/history", holder}, {page, waiter}, {page, holder}, {page, "4,711"},
				{"/v1/history", holder}, {"/v1/waiters", waiter}, {"/v1/clients", waiter}, {"/v1/contention", team + "/job"},
				{"/jobs", holder}, {"/v1/jobs", holder}, {"/v1/jobs/metrics", team + "/job"},
			} {
				if _, body := s.getAs(who, c[0]); strings.Contains(body, c[1]) != strings.Contains(teams, team) {
					t.Errorf("%q may query %q, and is wrongly shown or not shown %s on %s", who, teams, c[1], c[0])
				}
			}
		}
	}
	for _, path := range []string{"/v1/history?key=b/job", "/v1/waiters?key=b/job", "/v1/jobs?key=b/job", "/v1/jobs/metrics?key=b/job"} {
		if code, _ := s.getAs("a", path); code != http.StatusForbidden {
			t.Errorf("%s: status %d", path, code)
		}
	}
}
