package admin

import (
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// maxJobsPerResponse keeps a response small enough to be relayed.
const maxJobsPerResponse = 4000

func (h *handler) jobs(w http.ResponseWriter, r *http.Request) {
	list, err := h.selectJobs(r, r.URL.Query().Get("after"), maxJobsPerResponse)
	writeResult(w, list, err)
}

// listJobs returns the jobs that the request selects and may query, by key.
func (h *handler) listJobs(r *http.Request) (jobs.List, error) {
	return h.selectJobs(r, "", math.MaxInt)
}

// selectJobs is listJobs for at most limit jobs, whose keys sort behind after.
func (h *handler) selectJobs(r *http.Request, after string, limit int) (list jobs.List, err error) {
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

	if key != "" {
		list = recorder.Job(key)
	} else {
		keys := recorder.JobKeys(prefix, func(key string) bool { return key > after && visible(key) })
		list = recorder.Jobs(prefix, keys[:min(limit, len(keys))])
		if len(keys) > limit {
			list.Next = keys[limit-1]
		}
	}
	list.Node = source.Node
	list.Stale = source.Stale || !ready
	if ready {
		for i := range list.Jobs {
			h.addRunning(&list.Jobs[i])
		}
	}
	return list, nil
}

// addRunning says whether a job runs now. A job under --at-least has ended while its delayed release keeps the key.
func (h *handler) addRunning(j *jobs.Job) {
	isRun := func(g fsm.Grant) bool { return !g.Released && j.RunsUnder(g.Token, g.Limit) }
	oldest, held := h.cfg.Locks.Lookup(j.Key)
	if held && oldest.Limit > 1 && !isRun(oldest) {
		others := h.cfg.Locks.Holders(j.Key, oldest.Token, math.MaxInt).Grants
		if i := slices.IndexFunc(others, isRun); i >= 0 {
			oldest = others[i]
		}
	}

	mayBeStopping := held && j.LastRun != nil && j.LastRun.Result == jobs.Broken && j.LastRun.Token == strconv.FormatUint(oldest.Token, 10)
	if mayBeStopping {
		return
	}

	j.Running = new(held && isRun(oldest))
	if *j.Running {
		age, exact := h.cfg.Monitor.GrantAge(oldest.Token)
		j.RunningMS = age.Milliseconds()
		j.RunningExact = exact
		j.Current = &jobs.Holder{HolderIdentity: oldest.Identity, HolderLabel: oldest.Label, HolderAddr: oldest.Addr}
	}
}
