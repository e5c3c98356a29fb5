package operatorcmd

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

// namedJobs is how many overdue jobs, and how many unknown ones, the line of a check names. Its JSON has all.
const namedJobs = 10

// prefixCheck is the result of "jobs --max-age" without a KEY.
type prefixCheck struct {
	Prefix  string   `json:"prefix"`
	Status  string   `json:"status"` // see checkStatus
	Detail  string   `json:"detail"`
	Jobs    int      `json:"jobs"` // that were judged
	Overdue []string `json:"overdue"`
	Unknown []string `json:"unknown"`
}

// judge sorts the list's scheduled jobs into c, and returns the exit code and the reason. A job that is known to be overdue
// is worse than one that may be. A new job is neither a success nor overdue until its first run ends or has taken maxAge.
func (c *prefixCheck) judge(list jobindex.List, maxAge time.Duration) (code int, detail string) {
	var starting []string
	for _, j := range list.Jobs {
		if !j.Scheduled {
			continue
		}
		if age, isFirst := j.FirstRunAge(); isFirst && age <= maxAge && !list.Stale {
			starting = append(starting, j.Key)
			continue
		}

		c.Jobs++
		switch list.Only(j).Check(maxAge) {
		case jobindex.Success:
		case jobindex.NoSuccess:
			c.Overdue = append(c.Overdue, j.Key)
		default:
			c.Unknown = append(c.Unknown, j.Key)
		}
	}

	within := duration.Format(maxAge)
	succeeded := c.Jobs - len(c.Overdue) - len(c.Unknown)
	var parts []string
	if len(c.Overdue) > 0 {
		parts = append(parts, fmt.Sprintf("no success within %s for %s", within, nameJobs(c.Overdue)))
	}
	if len(c.Unknown) > 0 {
		parts = append(parts, "the records cannot tell for "+nameJobs(c.Unknown))
	}
	if c.Jobs > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s succeeded within %s", succeeded, plural.Count(c.Jobs, "job"), within))
	}
	if len(starting) > 0 {
		parts = append(parts, "the first run has not ended for "+nameJobs(starting))
	}
	if len(parts) == 0 {
		parts = append(parts, "no job under --once or --at-least is recorded")
	}

	mayLackJobs := list.UnrecordedAt != nil && list.Now.Sub(*list.UnrecordedAt) <= maxAge
	if mayLackJobs {
		parts = append(parts, "jobs that last ran before "+localTime(*list.UnrecordedAt)+" may be missing, as after a recovery or an eviction")
	}

	if list.Stale {
		parts = append(parts, list.Node+" is not the leader, and may lack the latest jobs")
	}
	detail = strings.Join(parts, "; ")
	switch {
	case len(c.Overdue) > 0:
		return exitNoSuccess, detail
	case len(c.Unknown) > 0 || mayLackJobs || list.Stale:
		return exit.Indeterminate, detail
	case c.Jobs == 0 && len(starting) == 0:
		return exitNoSuccess, detail
	}
	return exit.OK, detail
}

func nameJobs(keys []string) string {
	var names []string
	for _, key := range keys[:min(len(keys), namedJobs)] {
		names = append(names, strconv.Quote(key))
	}
	if more := len(keys) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}
