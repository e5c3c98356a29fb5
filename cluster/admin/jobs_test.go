package admin

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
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
	s.runJob("good\"job", "web1", jobs.Result{Kind: jobs.Succeeded})
	s.runJob("bad", "web1", jobs.Result{Kind: jobs.Failed, ExitCode: 1})
	series := func() string {
		return strings.Join(regexp.MustCompile(`(?m)^holdfast_job_\S+`).FindAllString(s.get("/v1/jobs/metrics", http.StatusOK), -1), "\n")
	}

	const success = `holdfast_job_last_success_timestamp_seconds{key="good\"job"}`
	const want = `holdfast_job_last_run_duration_seconds{key="bad"}
holdfast_job_last_run_duration_seconds{key="good\"job"}
holdfast_job_last_run_result{key="bad",result="failed"}
holdfast_job_last_run_result{key="good\"job",result="succeeded"}
holdfast_job_last_run_timestamp_seconds{key="bad"}
holdfast_job_last_run_timestamp_seconds{key="good\"job"}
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
