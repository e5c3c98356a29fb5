package admin

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

var jobsParams = []string{"key", "prefix"}

func (h *handler) jobs(w http.ResponseWriter, r *http.Request) {
	list, err := h.listJobs(r)
	writeResult(w, list, err)
}

// listJobs returns the jobs that the request selects and may query, by key.
func (h *handler) listJobs(r *http.Request) (list jobs.List, err error) {
	key, prefix, err := parseKeys(r.URL.Query())
	if err != nil {
		return list, &statusError{http.StatusBadRequest, err.Error()}
	}
	visible, err := h.keysToQuery(r, key)
	if err != nil {
		return list, err
	}

	// Read the role first: a node that has just become the leader must not vouch for an earlier state of its index.
	source := h.source()
	ready := h.cfg.Node.Ready() == nil
	recorder, err := h.recorder()
	if err != nil {
		return list, err
	}

	list = recorder.Jobs(key, prefix)
	list.Node = source.Node
	list.Stale = source.Stale || !ready
	list.Jobs = slices.DeleteFunc(list.Jobs, func(j jobs.Job) bool { return !visible(j.Key) })
	slices.SortFunc(list.Jobs, func(a, b jobs.Job) int { return strings.Compare(a.Key, b.Key) })
	if ready {
		for i := range list.Jobs {
			h.addRunning(&list.Jobs[i])
		}
	}
	return list, nil
}

// addRunning says whether a job runs now. A job under --at-least has ended while its delayed release keeps the key.
func (h *handler) addRunning(j *jobs.Job) {
	oldest, held := h.cfg.Locks.Lookup(j.Key)
	if held && oldest.Released {
		for _, g := range h.cfg.Locks.Holders(j.Key, oldest.Token, math.MaxInt).Grants {
			if !g.Released {
				oldest = g
				break
			}
		}
	}

	mayBeStopping := held && j.LastRun != nil && j.LastRun.Result == jobs.Broken && j.LastRun.Token == strconv.FormatUint(oldest.Token, 10)
	if mayBeStopping {
		return
	}

	j.Running = new(held && !oldest.Released)
	if *j.Running {
		age, _ := h.cfg.Monitor.GrantAge(oldest.Token)
		j.RunningMS = age.Milliseconds()
	}
}
