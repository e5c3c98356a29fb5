package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func (s *site) saved() string {
	s.t.Helper()
	rec := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(rec, localRequest(http.MethodGet, "/v1/snapshot", nil))
	if rec.Code != http.StatusOK {
		s.t.Fatalf("%d %s", rec.Code, rec.Body)
	}
	return rec.Body.String()
}

// A saved backup can be restored, and the restore is recorded with its operator.
func TestSaveAndRestore(t *testing.T) {
	s := newSite(t)
	s.grant(time.Second, "k", time.Minute)
	saved := s.saved()
	m, table, err := backup.Read(strings.NewReader(saved))
	if err != nil || m.Cluster != "prod" || m.Node != "n1" || m.Version != "v1.2.3" || table.Len() != 1 {
		t.Fatalf("%+v, %v", m, err)
	}
	const tar = "Content-Type: application/x-tar"
	code, body := s.post(restorePath, saved, here, tar)
	if code != http.StatusOK || !strings.Contains(body, "1 of 1 locks") || s.node.asked[0] != "restore prod" {
		t.Errorf("%d %s, asked %v", code, body, s.node.asked)
	}
	if _, events := s.srv.h.eventLog.read(nil); len(events) != 1 || !strings.Contains(events[0].Text, "by ann@desk") {
		t.Errorf("events: %+v", events)
	}
	s.node.asked = nil
	for _, c := range []struct {
		body, from, header string
		code               int
	}{
		{saved, here, "Content-Type: application/json", 415},
		{saved, "10.0.0.9:1", tar, 403},
		{saved[:len(saved)/2], here, tar, 409},
		{strings.Replace(saved, `"prod"`, `"prid"`, 1), here, tar, 409},
		{"", here, tar, 409},
	} {
		if code, body := s.post(restorePath, c.body, c.from, c.header); code != c.code || len(s.node.asked) != 0 {
			t.Errorf("%d %s, want %d; asked %v", code, body, c.code, s.node.asked)
		}
	}
	s.node.answer = cluster.ErrRefused
	if code, _ := s.post(restorePath, saved, here, tar); code != http.StatusConflict {
		t.Errorf("refused by the node: %d", code)
	}
}

// A node that has not joined a cluster returns an error instead of an empty backup.
func TestNothingToSave(t *testing.T) {
	s := newSite(t)
	s.node.status.ClusterID = ""
	rec := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(rec, localRequest(http.MethodGet, "/v1/snapshot", nil))
	if rec.Code != http.StatusServiceUnavailable {
		t.Errorf("%d %s", rec.Code, rec.Body)
	}
}

// Only a report by a caller that may read backups counts as a backup. A download alone does not.
func TestBackupReport(t *testing.T) {
	const path, none = "/v1/snapshot/saved", "\nholdfast_backup_saved_timestamp_seconds 0\n"
	s := newSite(t)
	s.saved()
	s.rules()
	for _, c := range []struct {
		headers []string
		code    int
	}{
		{nil, 401},
		{[]string{"Authorization: Bearer app"}, 403},
		{[]string{"Authorization: Bearer boss", "Origin: https://example.com"}, 403},
		{[]string{"Authorization: Bearer boss", adminapi.ClusterHeader + ": staging"}, 412},
		{[]string{"Authorization: Bearer boss"}, 200},
	} {
		code, body := s.post(path, "", here, c.headers...)
		if recorded := !strings.Contains(s.get("/metrics", 200), none); code != c.code || recorded != (code == 200) {
			t.Errorf("%v: %d %s, want %d; recorded: %v", c.headers, code, body, c.code, recorded)
		}
	}
}

func TestRestoreKeepsTheMemoryBudget(t *testing.T) {
	from := newSite(t)
	for i := range 100 {
		from.grant(0, fmt.Sprintf("%0100d", i), time.Minute)
	}
	archive, size := from.get("/v1/snapshot", http.StatusOK), from.table.Bytes()
	for name, c := range map[string]struct {
		to           *site
		used, budget int
		code         int
	}{
		"a full table":       {newSite(t), 0, size, http.StatusOK},
		"again":              {from, size, size, http.StatusOK},
		"a smaller cluster":  {newSite(t), 0, size / 2, http.StatusConflict},
		"beside other locks": {newSite(t), size / 2, size, http.StatusConflict},
	} {
		c.to.clients.stats.MemoryUsed, c.to.clients.stats.MemoryBudget = c.used, c.budget
		code, body := c.to.post(restorePath, archive, here, "Content-Type: "+backupType)
		if code != c.code || code != http.StatusOK && (len(c.to.node.asked) > 0 || !strings.Contains(body, "100 locks do not fit")) {
			t.Errorf("%s: %d %s", name, code, body)
		}
	}
}
