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
		if !strings.Contains(above, ">500<") || !strings.Contains(above, "1 failing and 1 running") || strings.Contains(page, "<b>") {
			t.Fatalf("%s is\n%.6000s", next[0], page)
		}
		s.get(resolve(t, "/jobs", matches(page, `href="([^"]*)">JSON`)[0]), http.StatusOK)
		got = append(got, matches(page, `class="mono key"><a [^>]*><bdi>([^<]*)`)...)
		next = matches(above, `href="([^"]*)">Next page`)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages list %q", got)
	}

	if page := s.get("/jobs?prefix=z", http.StatusOK); strings.Contains(page, "a/0") || strings.Contains(page, "Next") {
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
