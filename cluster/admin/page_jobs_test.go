package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// startJob begins a further run of a job that has succeeded on web1.
func (s *site) startJob(key, label string) {
	s.runJob(key, "web1", jobs.Result{Kind: jobs.Succeeded})
	s.applyRecorded(fsm.Op{Kind: fsm.KindGrant, Key: key, Lease: time.Minute, Label: label})
}

func TestJobsPagesListFailingAndThenRunningJobsFirst(t *testing.T) {
	s := newSite(t)
	s.record()
	want := []string{"z/<script>", "y/hung"}
	for i := range 498 {
		key := fmt.Sprintf("a/%03d", i)
		s.runJob(key, "web1", jobs.Result{Kind: jobs.Succeeded})
		want = append(want, key)
	}
	s.startJob("y/hung", "web2")
	s.runJob("z/<script>", "<b>", jobs.Result{Kind: jobs.Failed, ExitCode: 3})

	var got []string
	for next := []string{"jobs"}; len(next) > 0; {
		page := s.get(resolve(t, "/jobs", next[0]), http.StatusOK)
		above, _, _ := strings.Cut(page, "<table")
		if !strings.Contains(above, ">500<") || !strings.Contains(above, "1 failing and 1 running") || !strings.Contains(above, "paging can miss") || strings.Contains(page, "<b>") {
			t.Fatalf("%s is\n%.6000s", next[0], page)
		}
		s.get(resolve(t, "/jobs", matches(page, `href="([^"]*)">JSON`)[0]), http.StatusOK)
		got = append(got, matches(page, `class="mono key"><a [^>]*><bdi>([^<]*)`)...)
		next = matches(above, `href="([^"]*)">Next page`)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages list %q", got)
	}

	if page := s.get("/jobs?prefix=z", http.StatusOK); strings.Contains(page, "a/0") || strings.Contains(page, "Next") || strings.Contains(page, "paging") {
		t.Errorf("the page of a prefix is\n%s", page)
	}
	if page := s.get("/jobs?offset=500", http.StatusOK); strings.Contains(page, "No result") || !strings.Contains(page, ">First</a>") {
		t.Errorf("the page after the last job is\n%s", page)
	}
	s.get("/jobs?offset=-1", http.StatusBadRequest)
}

func TestJobsPageCallsOnlyCurrentRecordsComplete(t *testing.T) {
	s := newSite(t)
	s.record()
	s.runJob("nightly", "web1", jobs.Result{Kind: jobs.Succeeded})
	for _, c := range []struct {
		replaying bool
		ready     error
		notice    string
	}{
		{true, errors.New("no leader"), "has not replayed its log"},
		{false, errors.New("no leader"), "the latest runs may be missing"},
		{false, nil, "The records are complete"},
	} {
		s.follow(0)
		s.node.status.Replaying = c.replaying
		s.node.ready = c.ready
		page := s.get("/jobs", http.StatusOK)
		hasTable := strings.Contains(page, "nightly")
		isComplete := strings.Contains(page, "are complete")
		if !strings.Contains(page, c.notice) || hasTable == c.replaying || isComplete != (c.ready == nil) {
			t.Errorf("%+v: %s", c, page)
		}
	}
}

// agedMonitor gives every grant the same age.
type agedMonitor struct {
	Monitor
	age   time.Duration
	exact bool
}

func (m agedMonitor) GrantAge(uint64) (time.Duration, bool) { return m.age, m.exact }

func TestRunningJobShowsItsHolderAndNoFalseAge(t *testing.T) {
	s := newSite(t)
	s.record()
	s.startJob("nightly", "web2")
	for want, m := range map[string]agedMonitor{
		" for 15s": {age: 15 * time.Second, exact: true}, " for at least 15s": {age: 15 * time.Second}, "": {},
	} {
		m.Monitor = fakeMonitor{}
		s.srv.h.cfg.Monitor = m
		page := s.get("/jobs", http.StatusOK)
		if got := matches(page, `>running</span>([^<]*)`); !slices.Equal(got, []string{want}) {
			t.Errorf("the job is running %q, want %q", got, want)
		}
		if got := matches(page, `(?s)data-label="(?:Now|Last run)".*?<bdi>([^<]*)`); !slices.Equal(got, []string{"web2", "web1"}) {
			t.Errorf("the holders of the current and of the last run are %q", got)
		}
	}
}

func TestJobsPageReportsAnEviction(t *testing.T) {
	s := newSite(t)
	s.record()
	const notice = "Jobs may be missing"
	run := func(i int) {
		s.runJob(fmt.Sprint("flood/", i), "web1", jobs.Result{Kind: jobs.Succeeded, Scheduled: true})
	}
	for i := range jobindex.MaxScheduled {
		run(i)
	}
	if strings.Contains(s.get("/jobs", http.StatusOK), notice) {
		t.Error("the page has the notice before an eviction")
	}

	run(jobindex.MaxScheduled)
	if above, _, _ := strings.Cut(s.get("/jobs", http.StatusOK), "<table"); !strings.Contains(above, notice) {
		t.Errorf("above the table, the page has\n%s", above)
	}
}

// tokenAgeMonitor makes each grant a second older than the next one.
type tokenAgeMonitor struct{ Monitor }

func (tokenAgeMonitor) GrantAge(token uint64) (time.Duration, bool) {
	return time.Hour - time.Duration(token)*time.Second, true
}

func TestLongestRunComesFirst(t *testing.T) {
	s := newSite(t)
	s.record()
	s.srv.h.cfg.Monitor = tokenAgeMonitor{fakeMonitor{}}
	s.runJob("failed", "web1", jobs.Result{Kind: jobs.Failed})
	s.runJob("retried", "web1", jobs.Result{Kind: jobs.Failed})
	s.startJob("z/hung", "web2")
	for i := range 300 {
		s.startJob(fmt.Sprint("a/", i), "web2")
	}
	s.applyRecorded(fsm.Op{Kind: fsm.KindGrant, Key: "retried", Lease: time.Minute})

	got := matches(s.get("/jobs", http.StatusOK), `class="mono key"><a [^>]*><bdi>([^<]*)`)
	if want := []string{"retried", "failed", "z/hung", "a/0", "a/1", "a/2"}; !slices.Equal(got[:len(want)], want) {
		t.Errorf("the page begins with %q, want %q", got[:len(want)], want)
	}
}
