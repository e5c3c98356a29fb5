package admin

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

var (
	jobSuccessDesc   = jobDesc("holdfast_job_last_success_timestamp_seconds", "When the job last succeeded.")
	jobEndDesc       = jobDesc("holdfast_job_last_run_timestamp_seconds", "When the job's last run ended.")
	jobDurationDesc  = jobDesc("holdfast_job_last_run_duration_seconds", "How long the job's last run held its key.")
	jobScheduledDesc = jobDesc("holdfast_job_scheduled", "1 for each job that runs under --once or --at-least.")
	jobFirstRunDesc  = jobDesc("holdfast_job_first_run_age_seconds", "How long the job's first run has been going on.")
	jobResultDesc    = jobDesc("holdfast_job_last_run_result", "1, with the result of the job's last run.", "result")
)

func jobDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, append([]string{"key"}, labels...), nil)
}

// jobMetrics serves the jobs that the caller may query. They stay out of /metrics, which is open to anonymous callers.
func (h *handler) jobMetrics(w http.ResponseWriter, r *http.Request) {
	list, err := h.listJobs(r)
	if err != nil {
		writeResult(w, nil, err)
		return
	}

	ready := h.cfg.Node.Ready() == nil
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		for _, j := range list.Jobs {
			collectJob(out, j, ready)
		}
	}))
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

// collectJob omits what is unknown. On a node that is not ready, a success still counts, but the last run may be outdated.
func collectJob(out chan<- prometheus.Metric, j jobs.Job, ready bool) {
	export := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, gauge, value, append([]string{j.Key}, labels...)...)
	}
	seconds := func(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

	if j.IsScheduled() {
		export(jobScheduledDesc, 1)
	}
	if j.LastSuccessAt != nil {
		export(jobSuccessDesc, seconds(*j.LastSuccessAt))
	}
	if age, ok := j.FirstRunAge(); ok {
		export(jobFirstRunDesc, age.Seconds())
	}
	if j.LastRun == nil || !ready {
		return
	}

	export(jobEndDesc, seconds(j.LastRun.EndedAt))
	export(jobResultDesc, 1, j.LastRun.Result)
	if ms := j.LastRun.DurationMS; ms != nil {
		export(jobDurationDesc, float64(*ms)/1000)
	}
}
