package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

func TestPageOfAKeyBeginsWithItsJob(t *testing.T) {
	s := newSite(t)
	s.record()
	succeeded := jobs.Result{Kind: jobs.Succeeded, Scheduled: true}
	s.runJob("healthy", "web1", succeeded)
	s.runJob("missing", "web1", succeeded)
	s.applyRecorded(fsm.NotStartedNote("10.0.0.8:5", "web2"), fsm.Op{Kind: fsm.KindRelease, Key: "missing"})
	s.runJob("inspected", "web1", jobs.Result{Kind: jobs.Failed, Scheduled: true})
	s.runJob("inspected", "oncall", jobs.Result{Kind: jobs.Succeeded})

	for key, want := range map[string]string{"healthy": "succeeded", "missing": "not-started", "inspected": "failed"} {
		page := s.get("/history?key="+key, http.StatusOK)
		if results := matches(page, `kind result-([\w-]+)`); len(results) < 2 || results[0] != want {
			t.Errorf("%s: the page has the results %q, want %s and then those of the history", key, results, want)
		}
		if strings.Contains(page, "had no grant") != (want == "not-started") {
			t.Errorf("the page of %s is\n%s", key, page)
		}
	}

	s.rules()
	for who, key := range map[string]string{"boss": "no-job", "oncall": "healthy"} {
		if _, page := s.getAs(who, "/history?key="+key); !strings.Contains(page, `"job-title" hidden>`) || strings.Contains(page, "web1") {
			t.Errorf("for %s, the page of %s is\n%s", who, key, page)
		}
	}
}

func TestGapLinksToTheOtherNodes(t *testing.T) {
	s := newSite(t)
	s.record()
	s.follow(0)
	const path = "/history?prefix=j"
	links := func() (targets []string) {
		for _, note := range matches(s.get(path, http.StatusOK), `(?s)id="elsewhere"(.*?)</p>`) {
			for _, link := range matches(note, `href="([^"]*)"`) {
				targets = append(targets, resolve(t, path, link))
			}
		}
		return targets
	}
	s.runJob("job", "web1", jobs.Result{Kind: jobs.Succeeded})
	if got := links(); got != nil {
		t.Errorf("without a gap, the page links to %q", got)
	}

	s.grant(0, "job/unseen", time.Minute) // as in a snapshot
	s.node.history.Restored()
	s.runJob("job", "web1", jobs.Result{Kind: jobs.Succeeded})
	if got, want := links(), []string{"/nodes/n2" + path, "/nodes/n3" + path}; !slices.Equal(got, want) {
		t.Errorf("the page links to %q, want %q", got, want)
	}
}

func TestEqualDatesSelectTheWholeDay(t *testing.T) {
	now := time.Date(2027, 1, 10, 15, 0, 0, 0, time.UTC)
	const endOfDay = "2027-01-11T00:00:00Z"
	for period, widened := range map[[2]string]bool{
		{"2027-01-10", "2027-01-10"}: true, {"today", " 10 Jan 2027"}: true,
		{"2027-01-09", "2027-01-10"}: false, {"2027-01-10 00:00", "2027-01-10 00:00"}: false, {"2027-01-10", "2027-01-10 00:00"}: false,
		{"00:00", "00:00"}: false, {"1d", "1d"}: false, {"now", "now"}: false, {"", ""}: false, {" ", "today"}: false, {"today", ""}: false,
	} {
		got := withWholeDay(url.Values{"since": {period[0]}, "until": {period[1]}}, now).Get("until")
		if (widened && got != endOfDay) || (!widened && got != period[1]) {
			t.Errorf("the period %q ends at %q", period, got)
		}
	}

	s := newSite(t)
	s.record()
	s.runJob("job", "web1", jobs.Result{Kind: jobs.Succeeded})
	day := time.Now().UTC().Format(time.DateOnly)
	query := "history?since=" + day + "&until=" + day
	page := s.get("/"+query, http.StatusOK)
	data := s.get(resolve(t, "/history", matches(page, `href="([^"]*)">JSON`)[0]), http.StatusOK)
	if !strings.Contains(page, "web1") || !strings.Contains(data, "web1") || !strings.Contains(page, `name="until" value="`+day+`"`) {
		t.Errorf("the page is\n%s\nand its data\n%s", page, data)
	}
	if strings.Contains(s.get("/v1/"+query, http.StatusOK), "web1") {
		t.Error("the API takes the date for a whole day")
	}
}

func TestAdviceNamesTheFilterAsItsReaderSeesIt(t *testing.T) {
	s := newSite(t)
	s.record()
	s.node.status.Replaying = true
	if page := s.get("/history?prefix=a", http.StatusOK); !strings.Contains(page, "with the field End") || strings.Contains(page, "--ended") {
		t.Errorf("the page is\n%s", page)
	}
	if body := s.get("/v1/history?prefix=a", http.StatusServiceUnavailable); !strings.Contains(body, "--ended") {
		t.Errorf("the API says %s", body)
	}
}
