package operatorcmd

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

const maxAgeVariable = settings.Prefix + "MAX_AGE"

func newJobs(env *cli.Env) *cobra.Command {
	var q adminclient.Query
	cmd := &cobra.Command{
		Use:   "jobs [KEY]",
		Short: "Show each job's last run and last success, or check them",
		Long: `Show each key under which "holdfast lock" or a program has run a job: whether it
runs now, how its last run ended, and when it last succeeded. A skip is no run.
Times are local.

With --max-age, print one line about KEY, or about all jobs with the --prefix
that run under --once or --at-least, or their counterparts in a program.
Exit with:

   0  each job has succeeded within that time
   1  a job has reported no success in that time, or no job matches
  76  unknown: the records do not reach back so far, a release in that time had
      no result, or there is no leader
  69  no node answered

Run that check after the job's last attempt should have ended, with an age of at
most one interval: for an hourly job, at minute 55 with 1h. A longer age hides a
lost run. A continuous check needs the interval plus all attempts instead.

--forget removes a retired job, which would otherwise fail that check for ever.
It needs the break permission for KEY. A later run lists the job again.`,
		Example: `  holdfast jobs --prefix billing/
  holdfast jobs --prefix billing/hourly/ --max-age 1h
  holdfast jobs billing/report --max-age 1h
  holdfast jobs billing/old-report --forget`,
		Args: cobra.MatchAll(cli.RangeArgs(0, "KEY"), func(_ *cobra.Command, args []string) error { return selectKeys(&q, args) }),
	}
	var maxAge time.Duration
	var forget bool
	t := env.Flags(cmd)
	t.String(&q.Prefix, "prefix", "text", "Show only keys with this prefix")
	t.Duration(&maxAge, "max-age", "Check that the job KEY, or each scheduled job with the --prefix, has succeeded within this time")
	t.Bool(&forget, "forget", "Remove the job KEY from the list")
	o := connect.RetryFlags(env, cmd, 0)
	out := cli.OutputFlag(env, cmd)

	// A monitoring agent shows only stdout, and its user is often the one who cannot read the credentials.
	loadSettings := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		err := loadSettings(cmd, args)
		if err != nil && cmd.Flags().Changed("max-age") {
			return printCheck(out, q, maxAge, jobindex.List{}, err)
		}
		return err
	}

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		checks := cmd.Flags().Changed("max-age")
		switch {
		case forget && (checks || q.Key == ""):
			return exit.Usagef("--forget removes one job: name its KEY, and give no --max-age")
		case forget:
			o.Timeout = cmp.Or(o.Timeout, connect.ChangeTimeout)
			done, err := o.ForgetJob(cmd.Context(), q.Key)
			if err != nil {
				return err
			}
			return out.Print(done, changeLine(done))
		case !checks && env.Getenv(maxAgeVariable) != "": // a failing job would exit with 0
			return cli.RefuseVariables([]string{maxAgeVariable}, []string{"--max-age"})
		case checks && maxAge <= 0:
			return exit.Usagef("--max-age is 0: use the job's interval, such as 1h, and check after its last attempt")
		}

		ctx := cmd.Context()
		fetch := func() (list jobindex.List, err error) {
			err = o.Retry(ctx, func() (err error) {
				list, err = o.Jobs(ctx, q)
				return err
			})
			return list, err
		}
		if checks {
			list, err := fetchCurrent(ctx, fetch)
			return printCheck(out, q, maxAge, list, err)
		}

		list, err := fetch()
		if err != nil {
			return err
		}

		warnIf(env, queryRestriction(ctx, o, q.Key+q.Prefix))
		return printReport(out, list, func(list jobindex.List) (lines, notes []string) { return jobLines(list), jobNotes(list, q) })
	}
	return cmd
}

func jobLines(list jobindex.List) []string {
	t := table.New("KEY", "NOW", "LAST-RUN", "RESULT", "DURATION", "HOLDER", "LAST-SUCCESS")
	for _, j := range list.Jobs {
		var ended, result, duration, holder, success string
		if run := j.LastRun; run != nil {
			ended = localTime(run.EndedAt)
			result = run.ResultText()
			holder = clientName(run.HolderLabel, run.HolderIdentity, run.HolderAddr)
			if run.DurationMS != nil {
				duration = activity.FormatMillis(*run.DurationMS)
			}
		}
		now := activityOf(j)
		if j.Current != nil {
			now += " on " + cmp.Or(j.Current.HolderLabel, j.Current.HolderAddr)
		}
		if j.LastSuccessAt != nil {
			success = localTime(*j.LastSuccessAt)
		}
		t.Add(j.Key, now, ended, result, duration, holder, success)
	}
	return t.Lines(0)
}

func activityOf(j jobindex.Job) string {
	switch {
	case j.Running == nil:
		return "unknown"
	case *j.Running && j.Current != nil && !j.RunningExact:
		return "running for at least " + activity.FormatMillis(j.RunningMS)
	case *j.Running:
		return "running for " + activity.FormatMillis(j.RunningMS)
	}
	return "idle"
}

// jobNotes says what a table of jobs does not show.
func jobNotes(list jobindex.List, q adminclient.Query) (notes []string) {
	lacksSuccess := len(list.Jobs) == 0
	for _, j := range list.Jobs {
		lacksSuccess = lacksSuccess || j.LastSuccessAt == nil
	}

	if len(list.Jobs) == 0 {
		notes = append(notes, noMatch("results", q)...)
	}
	if lacksSuccess && list.CompleteSince != nil {
		notes = append(notes, "the records are complete since "+localTime(*list.CompleteSince))
	}
	if list.EvictedAt != nil {
		notes = append(notes, "jobs may be missing, because the index was full at "+localTime(*list.EvictedAt)+
			"; forget retired jobs with --forget, or use fewer keys")
	}
	if list.Stale {
		notes = append(notes, fmt.Sprintf("reported by %s, which is not the leader; the latest runs may be missing", list.Node))
	}
	return notes
}
