package admin

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// applyRecorded applies an entry, and passes it to the history.
func (s *site) applyRecorded(ops ...fsm.Op) {
	s.index++
	data, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: s.table.Epoch(), Ops: ops})
	if err != nil {
		s.t.Fatal(err)
	}
	s.node.history.Apply(history.Entry{Index: s.index, Appended: time.Now()}, func() fsm.Result { return s.table.Apply(s.index, data) })
}

func (s *site) runJob(key, label string, result jobs.Result) {
	s.applyRecorded(fsm.Op{Kind: fsm.KindGrant, Key: key, Lease: time.Minute, Label: label})
	s.applyRecorded(fsm.ResultNote(result.Pack()), fsm.Op{Kind: fsm.KindRelease, Key: key, Token: s.table.LastToken()})
}

func TestJobRunsBesideADelayedRelease(t *testing.T) {
	s := newSite(t)
	s.record()
	seat := fsm.Op{Kind: fsm.KindGrant, Key: "seats", Lease: time.Minute, Limit: 2}
	s.applyRecorded(seat, seat)
	for i, running := range []bool{true, false} {
		release := fsm.Op{Kind: fsm.KindRelease, Key: "seats", Token: s.table.LastToken() - 1 + uint64(i), Delay: time.Hour}
		s.applyRecorded(fsm.ResultNote(jobs.Result{Kind: jobs.Succeeded}.Pack()), release)
		if body := s.get("/v1/jobs", http.StatusOK); !strings.Contains(body, fmt.Sprint(`"running": `, running)) {
			t.Errorf("after %d releases: %s", i+1, body)
		}
	}
}

func TestJobMetrics(t *testing.T) {
	s := newSite(t)
	s.record()
	s.runJob(`good"\job`, "web1", jobs.Result{Kind: jobs.Succeeded})
	s.runJob("bad", "web1", jobs.Result{Kind: jobs.Failed, ExitCode: 1})
	series := func() string {
		return strings.Join(regexp.MustCompile(`(?m)^holdfast_job_\S+`).FindAllString(s.get("/v1/jobs/metrics", http.StatusOK), -1), "\n")
	}

	const success = `holdfast_job_last_success_timestamp_seconds{holdfast_cluster="prod",key="good\"\\job"}`
	const want = `holdfast_job_last_run_duration_seconds{holdfast_cluster="prod",key="bad"}
holdfast_job_last_run_duration_seconds{holdfast_cluster="prod",key="good\"\\job"}
holdfast_job_last_run_result{holdfast_cluster="prod",key="bad",result="failed"}
holdfast_job_last_run_result{holdfast_cluster="prod",key="good\"\\job",result="succeeded"}
holdfast_job_last_run_timestamp_seconds{holdfast_cluster="prod",key="bad"}
holdfast_job_last_run_timestamp_seconds{holdfast_cluster="prod",key="good\"\\job"}
` + success
	if got := series(); got != want {
		t.Errorf("the series are\n%s", got)
	}
	if strings.Contains(s.get("/metrics", http.StatusOK), "good") {
		t.Error("/metrics has a job's key")
	}

	s.node.ready = errors.New("no leader")
	if got := series(); got != success {
		t.Errorf("a node that is not ready exports\n%s", got)
	}
}

func TestJobMetricsAreCompressedOnRequest(t *testing.T) {
	s := newSite(t)
	s.record()
	s.runJob("job", "web1", jobs.Result{Kind: jobs.Succeeded})
	want := s.get("/v1/jobs/metrics", http.StatusOK)
	for accepted, compressed := range map[string]bool{"gzip": true, "zstd, gzip": true, "gzip;q=0": false, "identity": false} {
		r := localRequest(http.MethodGet, "/v1/jobs/metrics", nil)
		r.Header.Set("Accept-Encoding", accepted)
		rec := httptest.NewRecorder()
		s.srv.Handler.ServeHTTP(rec, r)
		if (rec.Header().Get("Content-Encoding") == "gzip") != compressed {
			t.Fatalf("%s: the header is %v", accepted, rec.Header())
		}

		var body io.Reader = rec.Body
		if compressed {
			unzipped, err := gzip.NewReader(body)
			if err != nil {
				t.Fatal(err)
			}
			body = unzipped
		}
		if got, err := io.ReadAll(body); string(got) != want || err != nil {
			t.Errorf("%s: the body is %q, with error %v", accepted, got, err)
		}
	}
}

// The list is encoded in steps, and must still be written and escaped as every other response is.
func TestJobsAreEncodedAsOtherResponses(t *testing.T) {
	s := newSite(t)
	s.record()
	for i := range 300 { // more than one step
		s.runJob(fmt.Sprint("<ä\u202e\x1b\"&", i), "web\u009b\u2028", jobs.Result{Kind: jobs.Failed, ExitCode: 3})
	}

	for _, path := range []string{"/v1/jobs", "/v1/jobs?prefix=none", "/v1/jobs?key=none"} {
		_, got, header := s.do(http.MethodGet, path)
		var list jobindex.List
		if err := json.Unmarshal([]byte(got), &list); err != nil || list.Jobs == nil {
			t.Fatalf("%s: %v in %.500s", path, err, got)
		}
		want := httptest.NewRecorder()
		writeJSON(want, http.StatusOK, list)
		if got != want.Body.String() || header.Get("Content-Type") != want.Header().Get("Content-Type") {
			t.Errorf("%s is\n%.900s\nwant\n%.900s", path, got, want.Body)
		}
	}
}

// Whichever jobs are hidden from the caller, the pages list each other job once, and Next names no hidden one.
func TestPagesOfJobsSkipHiddenOnes(t *testing.T) {
	keys := strings.Split("abcdefg", "")
	for hidden := range 1 << len(keys) {
		isHidden := func(key string) bool { return hidden>>slices.Index(keys, key)&1 == 1 }
		read := func(after string) (part jobindex.List) {
			first := slices.Index(keys, after) + 1
			end := min(first+3, len(keys))
			for _, key := range slices.DeleteFunc(slices.Clone(keys[first:end]), isHidden) {
				part.Jobs = append(part.Jobs, jobindex.Job{Key: key})
			}
			if end < len(keys) {
				part.Next = keys[end-1]
			}
			return part
		}

		const limit = 2
		for after, rest := "", slices.DeleteFunc(slices.Clone(keys), isHidden); ; rest = rest[limit:] {
			page := readInSteps(after, limit, read)
			wantNext := ""
			if len(rest) > limit {
				wantNext = rest[limit-1]
			}
			hasKeys := slices.EqualFunc(page.Jobs, rest[:min(limit, len(rest))], func(j jobindex.Job, key string) bool { return j.Key == key })
			if !hasKeys || page.Jobs == nil || page.Next != wantNext {
				t.Fatalf("hidden %07b: the page behind %q is %+v", hidden, after, page)
			}
			if wantNext == "" {
				break
			}
			after = page.Next
		}
	}
}

func TestHistoryPageHidesSkips(t *testing.T) {
	s := newSite(t)
	s.record()
	s.runJob("job", "the-skipper", jobs.Result{Kind: jobs.Skipped})
	s.applyRecorded(fsm.Op{Kind: fsm.KindGrant, Key: "job" + jobs.MarkerSuffix, Lease: time.Minute, Label: "the-marker"})
	for path, shown := range map[string]bool{
		"/history?prefix=j": false, "/history?prefix=j&all=true": true, "/v1/history?prefix=j": true, "/v1/history?prefix=j&all=false": false,
	} {
		body := s.get(path, http.StatusOK)
		if strings.Contains(body, "the-skipper") != shown || strings.Contains(body, "the-marker") != shown {
			t.Errorf("%s is\n%s", path, body)
		}
	}
	s.get("/v1/history?all=maybe", http.StatusBadRequest)
}

func TestJobMayRunOnAfterAGracefulBreak(t *testing.T) {
	s := newSite(t)
	s.record()
	s.runJob("job", "web1", jobs.Result{Kind: jobs.Succeeded})
	s.applyRecorded(fsm.Op{Kind: fsm.KindGrant, Key: "job", Lease: time.Minute})
	s.applyRecorded(fsm.BreakNote("ops", 1), fsm.Op{Kind: fsm.KindRelease, Key: "job", Token: s.table.LastToken(), Delay: time.Minute})
	if body := s.get("/v1/jobs", http.StatusOK); !strings.Contains(body, `"running": null`) {
		t.Error(body)
	}
}

// The answers must not differ between the prefixes that a caller may not query, or it could guess the evicted keys byte by byte.
func TestEvictionsRevealNoPrefixOfAnotherTenant(t *testing.T) {
	s := newSite(t)
	s.record()
	x := jobindex.NewIndex()
	x.Advance(1, time.Now().UnixMilli())
	for i := range jobindex.MaxScheduled + 2 {
		x.Ended(jobindex.Ending{Key: fmt.Sprint("b/secret/", i), Result: jobs.Result{Kind: jobs.Succeeded, Scheduled: true}})
	}
	s.node.history.MergeJobs(x.Records())
	proof := func(name string) string { return "secrets: ['" + secure.ProofOf([]byte(name)).String() + "']" }
	s.setRules("clients: {a: {" + proof("a") + ", query: [a/]}, b: {" + proof("b") + ", query: [b/]}}")

	for who, doubted := range map[string]map[string]bool{
		"a": {"a/": false, "a/x": false, "": true, "a": true, "b/secret": true, "b/other": true, "c": true},
		"b": {"b/": true, "b/secret": true, "b/other": false, "c": true},
	} {
		for prefix, want := range doubted {
			var list jobindex.List
			_, body := s.getAs(who, "/v1/jobs?prefix="+prefix)
			if err := json.Unmarshal([]byte(body), &list); err != nil {
				t.Fatal(err)
			}
			if (list.EvictedAt != nil) != want || (list.UnrecordedAt != nil) != want {
				t.Errorf("%s asks for %q: evicted at %v, unrecorded at %v", who, prefix, list.EvictedAt, list.UnrecordedAt)
			}
		}
	}
}
