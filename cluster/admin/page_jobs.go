package admin

import (
	"cmp"
	"math"
	"net/http"
	"slices"

	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// jobRows is the most jobs on one page.
const jobRows = 200

// jobsData is the input of jobs.html.
type jobsData struct {
	frame
	Prefix string
	Jobs   section[jobsTable]
}

// jobsTable is one page of a list of jobs.
type jobsTable struct {
	jobindex.List
	Total, Failing, Running int // on all pages; a job can be both failing and running
	First, Last             int // the positions of this page's jobs in the list, from 1
}

// newJobsTable returns the page that follows offset jobs. The failing jobs come first, and then the running ones.
// Of each, the one that has been running longest comes first, because it may hang.
func newJobsTable(list jobindex.List, offset int) jobsTable {
	t := jobsTable{List: list, Total: len(list.Jobs)}
	var failing, running, others []*jobindex.Job // pointers, because only one page of the jobs is needed
	for i := range list.Jobs {
		j := &list.Jobs[i]
		if j.IsRunning() {
			t.Running++
		}

		switch {
		case j.Failing():
			failing = append(failing, j)
		case j.IsRunning():
			running = append(running, j)
		default:
			others = append(others, j)
		}
	}
	t.Failing = len(failing)
	longestFirst := func(a, b *jobindex.Job) int { return cmp.Compare(b.RunningMS, a.RunningMS) }
	slices.SortStableFunc(failing, longestFirst)
	slices.SortStableFunc(running, longestFirst)

	skipped := min(offset, t.Total)
	t.First = skipped + 1
	t.Last = min(skipped+jobRows, t.Total)
	t.Jobs = nil
	for _, j := range slices.Concat(failing, running, others)[skipped:t.Last] {
		t.Jobs = append(t.Jobs, *j)
	}
	return t
}

func (h *handler) jobsPage(w http.ResponseWriter, r *http.Request) {
	params := r.URL.Query()
	offset, err := parseNumber(params, "offset", 0, 0, math.MaxInt32)
	if err != nil {
		writeError(w, http.StatusBadRequest, "%v", err)
		return
	}

	data := jobsData{frame: h.newFrame(r, "jobs"), Prefix: params.Get("prefix")}
	params.Del("offset")
	data.JSON = withQuery("v1/jobs", params)

	list, err := h.jobsForPage(r)
	data.Jobs = newSection(newJobsTable(list, offset), err)
	h.render(w, http.StatusOK, "jobs.html", data)
}

// jobsForPage is listJobs, but fails until the node has replayed its log. Its records are then as old as the last time
// that it saved them.
func (h *handler) jobsForPage(r *http.Request) (jobindex.List, error) {
	if err := checkReplayed(h.cfg.Node.Status()); err != nil {
		return jobindex.List{}, err
	}
	return h.listJobs(r)
}
