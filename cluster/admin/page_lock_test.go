package admin

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// matches returns the text of the first group of each match in a page.
func matches(page, pattern string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		found = append(found, html.UnescapeString(m[1]))
	}
	return found
}

func (s *site) commands(key string) []string {
	return matches(s.get("/history?key="+url.QueryEscape(key), http.StatusOK), `<code>(holdfast break [^<]*)</code>`)
}

func TestKeyPageOffersACommandForEachHolder(t *testing.T) {
	for key, word := range map[string]string{
		"jobs/a-1": "jobs/a-1", "--yes": "--yes", "run #1 (ü)": "'run #1 (ü)'", "</code>'$(id)": `'</code>'\''$(id)'`,
		"a\tb": `"$(printf '\141\011\142')"`,
	} {
		s := newSite(t)
		s.share(key, fsm.Unlimited, "")
		s.share(key, fsm.Unlimited, "")
		locks := s.list("/v1/locks").Locks
		s.release(locks[1], time.Minute)

		want := []string{
			"holdfast break --token " + locks[0].Token + " -- " + word,
			"holdfast break --now --token " + locks[1].Token + " -- " + word,
		}
		if got := s.commands(key); !slices.Equal(got, want) {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	}

	s := newSite(t)
	s.share("a\x00b", 1, "") // a shell would drop the NUL, and name another key
	for _, key := range []string{"a\x00b", "free"} {
		if got := s.commands(key); got != nil {
			t.Errorf("%q: %q", key, got)
		}
	}
}

func TestGrantThatRunsOutIsShownAsTaken(t *testing.T) {
	s := newSite(t)
	s.grant(time.Hour, "job", time.Minute) // the cluster clock is not 0
	lock := s.list("/v1/locks").Locks[0]
	s.apply(time.Hour, fsm.Op{Kind: fsm.KindRelease, Key: lock.Key, Token: s.table.LastToken(), Delay: 10 * time.Minute})

	for _, path := range []string{"/", "/locks", "/history?key=job"} {
		earliest := time.Now().Add(10 * time.Minute).Truncate(time.Millisecond)
		page := s.get(path, http.StatusOK)
		found := matches(page, `still taken until <time datetime="([^"]*)"`)
		if len(found) != 1 || strings.Contains(page, "released</span>") {
			t.Fatalf("%s: %s", path, page)
		}
		until, err := time.Parse(time.RFC3339, found[0])
		if err != nil || until.Before(earliest) || until.After(time.Now().Add(10*time.Minute)) {
			t.Errorf("%s: until %s, want %v", path, found[0], earliest)
		}
	}
}

func TestHeldLongestCountsKeys(t *testing.T) {
	s := newSite(t)
	for i := range 20 {
		s.share(fmt.Sprint("key", i), fsm.Unlimited, "")
		for range 2 * stuckRows {
			s.share("key0", fsm.Unlimited, "")
		}
	}

	got := matches(s.get("/", http.StatusOK), `href="history\?key=([^"]*)"`)
	if want := []string{"key0", "key1", "key2", "key3", "key4"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEveryPageOfLocksHasTheSameCount(t *testing.T) {
	s := newSite(t)
	for _, key := range []string{"a/1", "a/2", "a/3", "b"} {
		s.share(key, 1, "")
	}
	for _, after := range []string{"", "a/1", "a/3"} {
		got := matches(s.get("/locks?prefix=a/&after="+after, http.StatusOK), `Locks held.*number">(\d+)<`)
		if !slices.Equal(got, []string{"3"}) {
			t.Errorf("after %q, the count is %q", after, got)
		}
	}
}

func TestMarkersAreNotShownAsStuck(t *testing.T) {
	s := newSite(t)
	for i := range stuckRows {
		s.share(fmt.Sprint("job", i, jobs.MarkerSuffix), 1, jobs.MarkerDone)
	}
	if page := s.get("/", http.StatusOK); !strings.Contains(page, "No lock is held, apart from markers") {
		t.Errorf("with only markers, the overview is\n%s", page)
	}

	// Neither of these records a success.
	s.share("lock", 1, jobs.MarkerDone)
	s.share("probed"+jobs.MarkerSuffix, 1, jobs.MarkerProbe)
	locks := []string{"lock", "probed" + jobs.MarkerSuffix}
	if got := matches(s.get("/", http.StatusOK), `href="history\?key=([^"]*)"`); !slices.Equal(got, locks) {
		t.Errorf("the overview lists %q, want %q", got, locks)
	}

	const warning = "the job will run again"
	for _, key := range append(locks, "job0"+jobs.MarkerSuffix) {
		if page := s.get("/history?key="+key, http.StatusOK); strings.Contains(page, warning) == slices.Contains(locks, key) {
			t.Errorf("the page of %s is\n%s", key, page)
		}
	}

	s.setRules("clients: {oncall: {secrets: ['" + secure.ProofOf([]byte("oncall")).String() + "'], break: ['*']}}")
	if _, page := s.getAs("oncall", "/history?key=job0"+jobs.MarkerSuffix); !strings.Contains(page, warning) {
		t.Errorf("an operator who may not see the value gets\n%s", page)
	}
}

func TestBreakOfAMinimumHoldWarnsOfARerun(t *testing.T) {
	const warning = "lets that job run again"
	s := newSite(t)
	s.share("digest", 1, "")
	if page := s.get("/history?key=digest", http.StatusOK); strings.Contains(page, warning) {
		t.Errorf("the page of a renewable grant is\n%s", page)
	}

	s.release(s.list("/v1/locks").Locks[0], time.Minute)
	if page := s.get("/history?key=digest", http.StatusOK); !strings.Contains(page, warning) {
		t.Errorf("the page of a hold is\n%s", page)
	}
}

func TestContentionDoesNotReadAsFailedRuns(t *testing.T) {
	s := newSite(t)
	s.clients.queued = []activity.Waiter{{Key: "job"}}
	for path, want := range map[string]string{"/": "Not granted, 5m", "/history?key=job": "4,711 acquires gave up waiting for this lock"} {
		if page := s.get(path, http.StatusOK); !strings.Contains(page, want) || strings.Contains(strings.ToLower(page), "failed") {
			t.Errorf("%s is\n%s", path, page)
		}
	}
}

func TestMinimumHoldsDoNotFillHeldLongest(t *testing.T) {
	s := newSite(t)
	s.record()
	grant := func(key string) uint64 {
		s.applyRecorded(fsm.Op{Kind: fsm.KindGrant, Key: key, Lease: time.Hour})
		return s.table.LastToken()
	}
	listed := func() []string { return matches(s.get("/", http.StatusOK), `href="history\?key=([^"]*)"`) }

	// Nothing says that this holder has stopped.
	s.applyRecorded(fsm.Op{Kind: fsm.KindRelease, Key: "delayed", Token: grant("delayed"), Delay: time.Hour})
	for i := range stuckRows {
		key := fmt.Sprint("digest", i)
		release := fsm.Op{Kind: fsm.KindRelease, Key: key, Token: grant(key), Delay: time.Hour}
		s.applyRecorded(fsm.ResultNote(jobs.Result{Kind: jobs.Succeeded, Scheduled: true}.Pack()), release)
	}
	grant("held")
	if got, want := listed(), []string{"held", "delayed"}; !slices.Equal(got, want) {
		t.Errorf("the overview lists %q, want %q", got, want)
	}
}

func TestMarkersShowTheirResultAndNoWarning(t *testing.T) {
	s := newSite(t)
	s.share("a"+jobs.MarkerSuffix, 1, jobs.Completion{}.MarkerValue())
	s.share("b"+jobs.MarkerSuffix, 1, jobs.Completion{Overran: true}.MarkerValue())
	s.share("c"+jobs.MarkerSuffix, 1, "an ordinary key")
	for _, l := range s.list("/v1/locks").Locks {
		s.release(l, time.Minute)
	}

	const tags = `<span class="(?:kind|mode ending)">(\w+)`
	if got := matches(s.get("/locks", http.StatusOK), tags); !slices.Equal(got, []string{"succeeded", "overran", "not"}) {
		t.Errorf("the tags begin with %q", got)
	}
	s.rules()
	if _, page := s.getAs("oncall", "/locks"); !slices.Equal(matches(page, tags), []string{"marker", "marker", "marker"}) {
		t.Errorf("an operator who may not see the values gets the tags %q", matches(page, tags))
	}
}
