package admin

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// jobMetrics serves the jobs that the caller may query. They stay out of /metrics, which is open to anonymous callers.
func (h *handler) jobMetrics(w http.ResponseWriter, r *http.Request) {
	list, err := h.listJobs(r)
	if err != nil {
		writeResult(w, nil, err)
		return
	}

	// The jobs are sorted and distinct, so a registry would spend most of the time on checks that cannot fail.
	families := jobFamilies(list.Jobs, h.cfg.Node.Ready() == nil)
	gather := func() ([]*dto.MetricFamily, error) { return families, nil }
	promhttp.HandlerFor(prometheus.GathererFunc(gather), promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

// jobFamilies omits what is unknown. On a node that is not ready, a success still counts, but the last run may be outdated.
func jobFamilies(list []jobs.Job, ready bool) []*dto.MetricFamily {
	var families []*dto.MetricFamily
	newGauge := func(name, help string) func(value float64, labels ...*dto.LabelPair) {
		family := &dto.MetricFamily{Name: &name, Help: &help, Type: dto.MetricType_GAUGE.Enum()}
		families = append(families, family)
		return func(value float64, labels ...*dto.LabelPair) {
			family.Metric = append(family.Metric, &dto.Metric{Label: labels, Gauge: &dto.Gauge{Value: &value}})
		}
	}
	firstRun := newGauge("holdfast_job_first_run_age_seconds", "How long the job's first run has been going on.")
	duration := newGauge("holdfast_job_last_run_duration_seconds", "How long the job's last run held its key.")
	result := newGauge("holdfast_job_last_run_result", "1, with the result of the job's last run.")
	end := newGauge("holdfast_job_last_run_timestamp_seconds", "When the job's last run ended.")
	success := newGauge("holdfast_job_last_success_timestamp_seconds", "When the job last succeeded.")
	scheduled := newGauge("holdfast_job_scheduled", "1 for each job that runs under --once or --at-least.")

	seconds := func(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }
	keyName, resultName := new("key"), new("result")
	for i := range list {
		j := &list[i]
		key := []*dto.LabelPair{{Name: keyName, Value: &j.Key}}
		if j.IsScheduled() {
			scheduled(1, key...)
		}
		if j.LastSuccessAt != nil {
			success(seconds(*j.LastSuccessAt), key...)
		}
		if age, ok := j.FirstRunAge(); ok {
			firstRun(age.Seconds(), key...)
		}
		if j.LastRun == nil || !ready {
			continue
		}

		end(seconds(j.LastRun.EndedAt), key...)
		result(1, key[0], &dto.LabelPair{Name: resultName, Value: &j.LastRun.Result})
		if ms := j.LastRun.DurationMS; ms != nil {
			duration(float64(*ms)/1000, key...)
		}
	}
	return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 })
}
