package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// exitNoSuccess is the exit code of a check that finds no success.
const exitNoSuccess = 1

// jobCheck is the result of "jobs KEY --max-age".
type jobCheck struct {
	Key    string        `json:"key"`
	Status string        `json:"status"` // see checkStatus
	Detail string        `json:"detail"`
	Job    *jobindex.Job `json:"job"` // nil if none is recorded
}

// checkStatus names the exit code of a check.
func checkStatus(code int) string {
	switch code {
	case exit.OK:
		return "ok"
	case exitNoSuccess:
		return "overdue"
	}
	return "unknown"
}

// fetchCurrent repeats fetch for a short time while no leader answers, so that an election raises no alert.
func fetchCurrent(ctx context.Context, fetch func() (jobindex.List, error)) (jobindex.List, error) {
	const electionTime, pause = 3 * time.Second, 250 * time.Millisecond
	list, err := fetch()

	// The time starts only now, because the first request may have spent seconds on a leader that has gone silent.
	deadline := time.Now().Add(electionTime)
	for err == nil && list.Stale && time.Now().Before(deadline) && cli.Sleep(ctx, pause) {
		list, err = fetch()
	}
	return list, err
}

// printCheck prints one line about the jobs that q selects, and returns the check's exit code. fetchErr says why there is
// no list. Even that goes to stdout, which is all that a monitoring system shows.
func printCheck(out *cli.Output, q adminclient.Query, maxAge time.Duration, list jobindex.List, fetchErr error) error {
	// Under a leader whose clock is behind, an old success would seem recent.
	if now := time.Now(); now.After(list.Now) {
		list.Now = now
	}

	var code int
	var detail string
	all := prefixCheck{Overdue: []string{}, Unknown: []string{}} // a script can iterate over [], but not over null
	switch {
	case errors.Is(fetchErr, adminclient.ErrNotServed):
		code, detail = exit.Indeterminate, exit.OneLine(fetchErr)
	case fetchErr != nil:
		code, detail = exit.Of(fetchErr).Code, exit.OneLine(fetchErr)
	case q.Key != "":
		code, detail = judgeJob(list, maxAge)
	default:
		code, detail = all.judge(list, maxAge)
	}

	status := checkStatus(code)
	var err error
	if q.Key != "" {
		check := jobCheck{Key: q.Key, Status: status, Detail: detail}
		if len(list.Jobs) > 0 {
			check.Job = &list.Jobs[0]
		}
		err = out.Printf(check, "%s: %q: %s", status, q.Key, detail)
	} else {
		all.Prefix, all.Status, all.Detail = q.Prefix, status, detail
		err = out.Printf(all, "%s: prefix %q: %s", status, q.Prefix, detail)
	}
	if err != nil {
		return err
	}
	return &exit.Error{Code: code}
}

// judgeJob returns the exit code for the list of one key, and the reason.
func judgeJob(list jobindex.List, maxAge time.Duration) (code int, detail string) {
	var job jobindex.Job
	if len(list.Jobs) > 0 {
		job = list.Jobs[0]
	}

	verdict := list.Check(maxAge)
	state := describeJob(job, list.Now)
	within := duration.Format(maxAge)
	switch verdict {
	case jobindex.Success:
		return exit.OK, state
	case jobindex.NoSuccess:
		return exitNoSuccess, fmt.Sprintf("no success within %s; %s", within, state)
	}
	return exit.Indeterminate, fmt.Sprintf("no success is known within %s, but %s; %s", within, describeDoubt(verdict, list), state)
}

// describeDoubt says why a list cannot rule out a success.
func describeDoubt(verdict jobindex.Verdict, list jobindex.List) string {
	switch {
	case verdict == jobindex.NotCurrent:
		return list.Node + " is not the leader, and may lack the latest runs"
	case verdict == jobindex.Unrecorded:
		return "a result may be missing up to " + localTime(*list.UnrecordedAt) + ", as after a plain lock of a client library, or an eviction"
	case list.CompleteSince == nil:
		return list.Node + " has no complete records"
	}
	return "the records are complete only since " + localTime(*list.CompleteSince)
}

// describeJob says what is recorded of a job, which is nothing for the zero Job.
func describeJob(j jobindex.Job, now time.Time) string {
	text := "no success is recorded"
	if j.LastSuccessAt != nil {
		text = "last success " + activity.FormatAgo(now, *j.LastSuccessAt)
	}

	switch run := j.LastRun; {
	case run == nil && j.LastSuccessAt == nil:
		text = "no result is recorded"
	case run != nil && run.Result != jobs.Succeeded.String():
		text += fmt.Sprintf("; last run %s: %s", activity.FormatAgo(now, run.EndedAt), run.ResultText())
	}

	if j.IsRunning() {
		text += "; " + activityOf(j)
	}
	return text
}
