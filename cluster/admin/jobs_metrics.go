package admin

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// jobGauge is a metric with at most one series for each job.
type jobGauge struct {
	name, help string
	// ofLastRun marks a gauge that needs a last run. A node that is not ready omits it, because that run may be outdated.
	ofLastRun bool
	hasResult bool // as a label
	value     func(j *jobindex.Job) (value float64, known bool)
}

var jobGauges = []jobGauge{{
	name: "holdfast_job_first_run_age_seconds", help: "How long the job's first run has been going on.",
	value: func(j *jobindex.Job) (float64, bool) {
		age, known := j.FirstRunAge()
		return age.Seconds(), known
	},
}, {
	name: "holdfast_job_last_run_duration_seconds", help: "How long the job's last run held its key.", ofLastRun: true,
	value: func(j *jobindex.Job) (float64, bool) {
		if j.LastRun.DurationMS == nil {
			return 0, false
		}
		return float64(*j.LastRun.DurationMS) / 1000, true
	},
}, {
	name: "holdfast_job_last_run_result", help: "1, with the result of the job's last run.", ofLastRun: true, hasResult: true,
	value: func(*jobindex.Job) (float64, bool) { return 1, true },
}, {
	name: "holdfast_job_last_run_timestamp_seconds", help: "When the job's last run ended.", ofLastRun: true,
	value: func(j *jobindex.Job) (float64, bool) { return unixSeconds(&j.LastRun.EndedAt) },
}, {
	name: "holdfast_job_last_success_timestamp_seconds", help: "When the job last succeeded.",
	value: func(j *jobindex.Job) (float64, bool) { return unixSeconds(j.LastSuccessAt) },
}, {
	name: "holdfast_job_scheduled", help: "1 for each job that runs under --once or --at-least.",
	value: func(j *jobindex.Job) (float64, bool) { return 1, j.Scheduled },
}}

func unixSeconds(t *time.Time) (seconds float64, known bool) {
	if t == nil {
		return 0, false
	}
	return float64(t.UnixMilli()) / 1000, true
}

// jobMetrics serves the jobs that the caller may query. They stay out of /metrics, which is open to anonymous callers.
//
// It writes Prometheus' text format itself, because the client library needs several objects for each series, and a full
// index has 200,000 series.
func (h *handler) jobMetrics(w http.ResponseWriter, r *http.Request) {
	list, err := h.listJobs(r)
	if err != nil {
		writeResult(w, nil, err)
		return
	}

	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	var body io.Writer = w
	if acceptsGzip(r) {
		w.Header().Set("Content-Encoding", "gzip")
		zipped, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		defer zipped.Close()
		body = zipped
	}

	out := newPacedWriter(body)
	cluster := h.cfg.Node.Status().ClusterName
	ready := h.cfg.Node.Ready() == nil
	for _, g := range jobGauges {
		if ready || !g.ofLastRun {
			g.write(out, cluster, list.Jobs)
		}
	}
	_ = out.Flush() // a write fails only if the caller has left
}

// acceptsGzip reports whether a request lists gzip without a weight, as Prometheus does. Any caller can take plain text.
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// write writes the gauge's series, and omits what is unknown. Each names its cluster, so that a rule can tell the jobs of
// several clusters apart however they are scraped. A plain "cluster" would collide with a common label of targets.
func (g jobGauge) write(out *bufio.Writer, cluster string, list []jobindex.Job) {
	fmt.Fprintf(out, "# HELP %s %s\n# TYPE %[1]s gauge\n", g.name, g.help)
	start := g.name + `{holdfast_cluster="` + labelEscaper.Replace(cluster) + `",key="`
	var line []byte
	for i := range list {
		j := &list[i]
		if g.ofLastRun && j.LastRun == nil {
			continue
		}
		value, known := g.value(j)
		if !known {
			continue
		}

		line = append(line[:0], start...)
		line = append(line, labelEscaper.Replace(j.Key)...)
		if g.hasResult {
			line = append(line, `",result="`...)
			line = append(line, labelEscaper.Replace(j.LastRun.Result)...)
		}
		line = append(line, `"} `...)
		line = strconv.AppendFloat(line, value, 'f', -1, 64)
		line = append(line, '\n')
		_, _ = out.Write(line) // out keeps the error
	}
}
