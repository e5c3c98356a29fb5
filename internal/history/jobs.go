package history

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// jobsFile holds the index of jobs, as jobindex.Records.
const jobsFile = "jobs" + suffix

// marker is a new grant with which --once has recorded a job's success, or has probed for one.
type marker struct {
	jobKey, identity string
	isProbe          bool
}

// granted is called by the table during Apply.
func (r *Recorder) granted(g fsm.Grant) {
	jobKey, isMarker := jobs.OfMarker(g.Key)
	isProbe := g.Value == jobs.MarkerProbe
	isSuccess := jobs.IsDone(g.Value) && !jobs.IsOverrun(g.Value)
	if isMarker && (isProbe || isSuccess) {
		r.markers = append(r.markers, marker{strings.Clone(jobKey), strings.Clone(g.Identity), isProbe})
	}
}

// indexEntry passes the markers, endings and scheduled runs of the entry that has been applied to the index of jobs.
func (r *Recorder) indexEntry() {
	if !r.jobs.Advance(r.index, r.now) {
		return
	}

	for _, m := range r.markers {
		if m.isProbe {
			r.indexProbe(m)
		} else {
			r.jobs.Marked(m.jobKey, m.identity, r.now)
		}
	}
	for i := range r.endings {
		e := &r.endings[i]
		result := jobs.Unpack(e.Result)
		runHadEnded := e.Released // only its delay has ended now
		isRelease := !e.Broken && e.Code != fsm.Expired
		if !runHadEnded && r.jobs.Notices(e.key, result, isRelease, r.now) {
			r.jobs.Ended(r.jobEnding(e, result))
		}
		r.indexEndOfMarker(e)
	}
	for _, e := range r.jobEvents {
		r.indexJobEvent(e)
	}
}

// jobEnding describes the end of a job's grant.
func (r *Recorder) jobEnding(e *ending, result jobs.Result) jobindex.Ending {
	// The holder's strings share their memory with the grant's value.
	run := jobindex.Run{
		Result: cmp.Or(result.Kind.String(), jobindex.Unknown), ExitCode: int(result.ExitCode), Token: strconv.FormatUint(e.Token, 10),
		Holder:  jobindex.Holder{HolderIdentity: strings.Clone(e.Identity), HolderLabel: strings.Clone(e.Label), HolderAddr: strings.Clone(e.Addr)},
		EndedAt: timeOf(r.now),
	}
	switch {
	case e.Broken:
		run.Result = jobindex.Broken
	case e.Code == fsm.Expired:
		run.Result = jobindex.Expired
	}
	if e.held >= 0 {
		run.DurationMS = new(e.held)
	}

	key := string(e.key)
	m, _ := r.table.Lookup(key + jobs.MarkerSuffix)
	isMarked := jobs.IsDone(m.Value)
	isSuccess := isMarked && !jobs.IsOverrun(m.Value)
	_, isNew := r.starts.startOf(m.Token) // a marker from a backup may have got a later token than the grant
	return jobindex.Ending{
		Key: key, Token: e.Token, Limit: e.Limit, Delayed: e.Code == fsm.Delayed && !e.Broken, Result: result, Run: run,
		MarkedDuring: isSuccess && isNew && m.Token > e.Token, MarkedBefore: isMarked && m.Token < e.Token,
	}
}

// Job is jobindex.Index.Lookup as of now.
func (r *Recorder) Job(key string) jobindex.List {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.jobs.Lookup(key, r.jobsNow())
}

// Jobs is jobindex.Index.List as of now. Apply waits meanwhile, so limit should be small.
func (r *Recorder) Jobs(prefix, after string, limit int) jobindex.List {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.jobs.List(prefix, after, limit, r.jobsNow())
}

// jobsNow returns the later of two clocks. Either can be behind, which would make a success seem recent: this node's if
// it is wrong, and the leader's if the latest entry was replayed.
func (r *Recorder) jobsNow() int64 { return max(time.Now().UnixMilli(), r.leaderTime()) }

// JobsGap is jobindex.Index.Gap.
func (r *Recorder) JobsGap() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.jobs.Gap()
}

// JobRecords returns a copy of the index of jobs, for another member's MergeJobs.
func (r *Recorder) JobRecords() *jobindex.Records {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.jobs.Records()
}

// MergeJobs is jobindex.Index.Merge. It saves the result, because the other member may be replaced next.
func (r *Recorder) MergeJobs(other *jobindex.Records) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	merged := r.jobs.Merge(other)
	if merged {
		r.unsavedJobs = r.jobs.Records()
		r.wakeWriter()
	}
	return merged
}

// loadJobs continues from the saved index of jobs, whose file has this size.
func (r *Recorder) loadJobs(size int64) error {
	r.jobsSize = size
	if size > jobindex.MaxEncodedBytes {
		return fmt.Errorf("%s has %d bytes, which is more than any index of jobs", jobsFile, size)
	}
	data, err := os.ReadFile(filepath.Join(r.cfg.Dir, jobsFile))
	if err != nil {
		return err
	}

	records, err := jobindex.DecodeRecords(data)
	if err != nil {
		return err
	}
	if records.Cluster == r.cfg.ClusterID() { // an earlier release may have left the file behind when it formed another cluster
		r.jobs = records.Index()
	}
	return nil
}

// saveJobs replaces the file of the index of jobs. The streams give way to it.
func (w *writer) saveJobs(records *jobindex.Records) error {
	records.Cluster = w.cfg.ClusterID()
	data := records.Encode()
	size := int64(len(data))
	if size > w.budget()/4 {
		return errNoSpace
	}

	w.jobsReserve = 2 * size // until the rename there are two copies
	w.trimAll()
	return w.replace(jobsFile, data, &w.jobsSize)
}

// warnOfEvictions logs the jobs that were evicted since it last did, at most once per warnInterval.
func (w *writer) warnOfEvictions() {
	evictions := w.Stats().Evictions
	if evictions.Count == w.evictionsLogged || time.Since(w.evictionsLoggedAt) < warnInterval {
		return
	}

	w.cfg.Logger.Warn(`the index of jobs is full, so "holdfast jobs" has lost jobs; forget retired ones, or use fewer keys`,
		"jobs", evictions.Count-w.evictionsLogged, "latest", evictions.LastKey)
	w.evictionsLogged = evictions.Count
	w.evictionsLoggedAt = time.Now()
}
