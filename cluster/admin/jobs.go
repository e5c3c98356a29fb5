package admin

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// maxJobsPerResponse keeps a response small enough to be relayed.
const maxJobsPerResponse = 4000

func (h *handler) jobs(w http.ResponseWriter, r *http.Request) {
	list, err := h.selectJobs(r, r.URL.Query().Get("after"), maxJobsPerResponse)
	if err != nil {
		writeResult(w, nil, err)
		return
	}

	// This is the output of writeJSON, which would encode the whole list in memory and without a pause.
	w.Header().Set("Content-Type", "application/json")
	out := newPacedWriter(w)
	enc := jsontext.NewEncoder(escape.JSONWriter(out), json.DefaultOptionsV1(), jsontext.EscapeForHTML(false), jsontext.WithIndent("  "))
	_ = jsonv2.MarshalEncode(enc, list) // a write fails only if the caller has left
	_ = out.Flush()
}

// listJobs returns the jobs that the request selects and may query, by key.
func (h *handler) listJobs(r *http.Request) (jobindex.List, error) {
	return h.selectJobs(r, "", math.MaxInt)
}

// selectJobs is listJobs for at most limit jobs, whose keys sort behind after.
func (h *handler) selectJobs(r *http.Request, after string, limit int) (list jobindex.List, err error) {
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

	// complete adds what the index does not know, and removes the jobs that the caller may not see.
	complete := func(part jobindex.List) jobindex.List {
		part.Node = source.Node
		part.Stale = source.Stale || !ready
		part.Jobs = slices.DeleteFunc(part.Jobs, func(j jobindex.Job) bool { return !visible(j.Key) })
		if ready {
			for i := range part.Jobs {
				h.addRunning(&part.Jobs[i], part.Now)
			}
		}
		return part
	}
	if key != "" {
		return complete(recorder.Job(key)), nil
	}

	list = readInSteps(after, limit, func(after string) jobindex.List { return complete(recorder.Jobs(prefix, after, jobsPerStep)) })
	if !visible(prefix) {
		// These times depend on the prefix of the evicted keys, which a caller could guess byte by byte. Leaving them out
		// would pass the check of a prefix that includes some of the caller's own jobs.
		whole := recorder.Jobs("", "", 1)
		list.EvictedAt = whole.EvictedAt
		list.UnrecordedAt = whole.UnrecordedAt
	}
	return list, nil
}

// addRunning says whether a job runs now. A job under --at-least has ended while its delayed release keeps the key.
func (h *handler) addRunning(j *jobindex.Job, now time.Time) {
	isRun := func(g fsm.Grant) bool { return !g.Released && j.RunsUnder(g.Token, g.Limit) }
	oldest, held := h.cfg.Locks.Lookup(j.Key)
	if held && oldest.Limit > 1 && !isRun(oldest) {
		others := h.cfg.Locks.Holders(j.Key, oldest.Token, math.MaxInt).Grants
		if i := slices.IndexFunc(others, isRun); i >= 0 {
			oldest = others[i]
		}
	}

	mayBeStopping := held && j.LastRun != nil && j.LastRun.Result == jobindex.Broken && j.LastRun.Token == strconv.FormatUint(oldest.Token, 10)
	if mayBeStopping {
		return
	}

	j.Running = new(held && isRun(oldest))
	if *j.Running {
		age, exact := h.runAge(j, oldest.Token, now)
		j.RunningMS = age.Milliseconds()
		j.RunningExact = exact
		j.Current = &jobindex.Holder{HolderIdentity: oldest.Identity, HolderLabel: oldest.Label, HolderAddr: oldest.Addr}
	}
}

// runAge returns the age of a job's run, or a lower bound of it. A node that has caught up from a snapshot has only such a
// bound for the grant, so it uses the start in the job's record. A start that contradicts the bound was dated by a wrong clock.
func (h *handler) runAge(j *jobindex.Job, token uint64, now time.Time) (age time.Duration, exact bool) {
	age, exact = h.cfg.Monitor.GrantAge(token)
	start, known := j.StartOf(token)
	if !exact && known && now.Sub(start) >= age {
		return now.Sub(start), true
	}
	return age, exact
}
