package admin

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/cluster/internal/web"
)

// backupReports records the backups that callers have reported. Sending one does not count, because the
// caller may fail to store it, for example on a full disk.
type backupReports struct {
	last atomic.Int64 // Unix time; 0 if there was none
}

// backupSaved records that the caller has stored a backup of this cluster. It needs the same
// permission as reading one.
func (h *handler) backupSaved(w http.ResponseWriter, r *http.Request) {
	if web.FromPage(r) {
		writeError(w, http.StatusForbidden, "requests from web pages are not accepted: use holdfast snapshot save or curl")
		return
	}
	h.backups.last.Store(time.Now().Unix())
	writeJSON(w, http.StatusOK, struct{}{})
}

// backupCollector exports what an alert needs to detect that backups have stopped or never began.
type backupCollector struct {
	reports *backupReports
	maxAge  time.Duration
}

var (
	backupSavedDesc  = prometheus.NewDesc("holdfast_backup_saved_timestamp_seconds", "Unix time at which a backup was last reported as saved; 0 if none was since the process started.", nil, nil)
	backupMaxAgeDesc = prometheus.NewDesc("holdfast_backup_max_age_seconds", "The --backup-max-age setting; 0 if no backups are expected.", nil, nil)
)

// Describe implements prometheus.Collector.
func (backupCollector) Describe(out chan<- *prometheus.Desc) {
	out <- backupSavedDesc
	out <- backupMaxAgeDesc
}

// Collect implements prometheus.Collector.
func (c backupCollector) Collect(out chan<- prometheus.Metric) {
	out <- prometheus.MustNewConstMetric(backupSavedDesc, gauge, float64(c.reports.last.Load()))
	out <- prometheus.MustNewConstMetric(backupMaxAgeDesc, gauge, c.maxAge.Seconds())
}
