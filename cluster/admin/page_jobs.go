package admin

import (
	"net/http"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// jobRows is the most jobs that the page shows.
const jobRows = 200

// jobsData is the input of jobs.html.
type jobsData struct {
	frame
	Prefix string
	Jobs   section[jobs.List]
	More   int // jobs beyond jobRows
}

func (h *handler) jobsPage(w http.ResponseWriter, r *http.Request) {
	data := jobsData{frame: h.newFrame(r, "jobs"), Prefix: r.URL.Query().Get("prefix")}
	data.JSON = withQuery("v1/jobs", r.URL.Query())

	list, err := h.listJobs(r)
	var failing, others []jobs.Job
	for _, j := range list.Jobs {
		if j.Failing() {
			failing = append(failing, j)
		} else {
			others = append(others, j)
		}
	}

	data.More = max(len(list.Jobs)-jobRows, 0)
	list.Jobs = append(failing, others...)[:len(list.Jobs)-data.More]
	data.Jobs = newSection(list, err)
	h.render(w, http.StatusOK, "jobs.html", data)
}
