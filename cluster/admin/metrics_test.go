package admin

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/latency"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// documented returns the name, type and labels of each metric in the reference page.
func documented(t *testing.T) (rows []string) {
	t.Helper()
	raw, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile("(?m)^\\| `(holdfast_[a-z_]+)` \\| (gauge|counter|histogram) \\|([^|]*)\\|")
	for _, m := range row.FindAllStringSubmatch(string(raw), -1) {
		if regexp.MustCompile("^holdfast_(http|redis|prefix|job)_").MatchString(m[1]) { // other packages or routes export these
			continue
		}
		labels := strings.ReplaceAll(strings.TrimSpace(m[3]), "`", "")
		rows = append(rows, strings.TrimSpace(m[1]+" "+m[2]+" "+labels))
	}
	slices.Sort(rows)
	return rows
}

func TestMetricsAreTheDocumentedOnes(t *testing.T) {
	s := newSite(t)
	s.srv.h.cfg.Files.NoteClient(adminapi.Expiry{Kind: adminapi.ExpiryClient, Name: "billing", ExpiresAt: time.Now().Add(time.Hour)})
	// The reference does not list the label values of these.
	openEnded := []string{"holdfast_build_info", "holdfast_busy_total", "holdfast_certificate_renewal_due",
		"holdfast_client_certificate_expiry_timestamp_seconds"}
	families, err := s.reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "holdfast_") {
			continue
		}
		values := map[string][]string{}
		var names []string
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if !slices.Contains(names, l.GetName()) {
					names = append(names, l.GetName())
				}
				values[l.GetName()] = append(values[l.GetName()], l.GetValue())
			}
		}
		line := f.GetName() + " " + strings.ToLower(f.GetType().String())
		for _, n := range names {
			line += " " + n
			if !slices.Contains(openEnded, f.GetName()) {
				slices.Sort(values[n])
				line += "=" + strings.Join(values[n], "/")
			}
		}
		got = append(got, line)
	}
	slices.Sort(got)
	if want := documented(t); !slices.Equal(got, want) {
		t.Fatalf("docs/reference/metrics.md and the registry differ:\nregistry:\n  %s\ndocumented:\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

func TestMetricValues(t *testing.T) {
	s := newSite(t)
	s.apply(0, fsm.Op{Kind: fsm.KindGrant, Key: "a", Owner: 1, Lease: time.Hour, Value: "seven b"})
	s.node.status.LastOutage = 11500 * time.Millisecond
	s.node.status.LastOutageEnd = time.Unix(1234, 0)
	body := s.get("/metrics?collect[]=x", http.StatusOK)
	for _, line := range []string{
		"holdfast_ready 1", "holdfast_leader 1", "holdfast_term 3", "holdfast_epoch 7",
		`holdfast_disk_low{resource="bytes"} 0`, `holdfast_disk_low{resource="inodes"} 1`,
		"holdfast_last_outage_seconds 11.5", "holdfast_last_outage_timestamp_seconds 1234",
		"holdfast_applied_index 41", "holdfast_commit_index 42", "holdfast_last_index 43",
		"holdfast_cluster_clock_seconds 90.5", "holdfast_leader_contact_age_seconds 0",
		`holdfast_members{suffrage="voter"} 1`, `holdfast_members{suffrage="nonvoter"} 1`, "holdfast_grants 1",
		"holdfast_value_bytes 7", "holdfast_longest_lease_seconds 3600", "holdfast_watchers 8",
		"holdfast_sessions 5", "holdfast_waiters 4", "holdfast_queue_operations 3",
		"holdfast_sessions_accepted_total 20", "holdfast_sessions_turned_away_total 2", "holdfast_acquires_total 100", "holdfast_acquires_queued_total 21",
		`holdfast_answers_total{answer="acquired"} 61`, `holdfast_answers_total{answer="timeout"} 12`, `holdfast_answers_total{answer="busy"} 13`,
		`holdfast_answers_total{answer="moved"} 14`, `holdfast_answers_total{answer="refused"} 15`, `holdfast_answers_total{answer="released"} 16`,
		`holdfast_answers_total{answer="kept"} 17`, `holdfast_answers_total{answer="not_held"} 18`, `holdfast_answers_total{answer="unknown"} 6`,
		`holdfast_busy_total{limit="max-grants"} 13`,
		"holdfast_grants_expired_total 19", "holdfast_grants_orphaned_total 1", "holdfast_grant_wait_seconds_total 2.5",
		"holdfast_log_entries_total 70", "holdfast_log_commit_seconds_total 0.35", "holdfast_log_operations_total 140",
	} {
		if !strings.Contains(body, "\n"+line+"\n") {
			t.Errorf("no line %q", line)
		}
	}
	if !regexp.MustCompile(`\nholdfast_build_info\{goversion="go[^"]+",version="v1.2.3"\} 1\n`).MatchString(body) {
		t.Error("no build info")
	}
	for _, other := range []string{"go_goroutines", "process_resident_memory_bytes"} {
		if !strings.Contains(body, "\n"+other+" ") {
			t.Errorf("no %s", other)
		}
	}
	s.node.status.LastContact = -1
	s.node.ready = fmt.Errorf("no leader is known")
	body = s.get("/metrics", http.StatusOK)
	for _, line := range []string{"holdfast_ready 0", "holdfast_leader_contact_age_seconds -1"} {
		if !strings.Contains(body, "\n"+line+"\n") {
			t.Errorf("no line %q", line)
		}
	}
}

func observed(values ...time.Duration) latency.Snapshot {
	var h latency.Histogram
	for _, d := range values {
		h.Observe(d)
	}
	return h.Snapshot()
}

func TestHistogramValues(t *testing.T) {
	s := newSite(t)
	stats := &s.clients.stats
	stats.CommitLatency, stats.GrantLatency, stats.QueueLatency = observed(5*time.Millisecond), observed(6*time.Millisecond), observed(time.Hour)
	body := s.get("/metrics", http.StatusOK)
	for _, line := range []string{
		`holdfast_fsync_duration_seconds_bucket{write="log",le="0.001"} 1`, `holdfast_fsync_duration_seconds_bucket{write="log",le="0.005"} 2`,
		`holdfast_fsync_duration_seconds_count{write="log"} 2`, `holdfast_fsync_duration_seconds_sum{write="vote"} 0.002`,
		"holdfast_commit_duration_seconds_sum 0.005", "holdfast_grant_duration_seconds_sum 0.006",
		`holdfast_grant_queue_duration_seconds_bucket{le="255"} 0`, `holdfast_grant_queue_duration_seconds_bucket{le="3600"} 1`,
		`holdfast_grant_queue_duration_seconds_bucket{le="86400"} 1`,
	} {
		if !strings.Contains(body, "\n"+line+"\n") {
			t.Errorf("no line %q", line)
		}
	}
}
