package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// maxExpiryWarnings is the number of certificates that the health summary names.
const maxExpiryWarnings = 3

var (
	clientExpiryDesc = prometheus.NewDesc("holdfast_client_certificate_expiry_timestamp_seconds",
		"Unix time at which a client's certificate expires: one that is due and in use, or else the last presented.",
		[]string{"identity"}, nil)
	renewalDueDesc = prometheus.NewDesc("holdfast_certificate_renewal_due",
		"1 if the certificate of this node, of a CA or of a client should have been renewed by now.", []string{"kind", "name"}, nil)
)

func (h *handler) certificatesDue() (due []adminapi.Expiry) {
	now := time.Now()
	for _, e := range h.cfg.Monitor.Expiries() {
		if e.Due(now) {
			due = append(due, e)
		}
	}
	return due
}

func expiryWarning(due []adminapi.Expiry) warning {
	now := time.Now()
	warnings := adminapi.ExpiryWarnings(due, now)
	if more := len(warnings) - maxExpiryWarnings; more > 0 {
		warnings = append(warnings[:maxExpiryWarnings], fmt.Sprintf(`run "holdfast status" to see %d more`, more))
	}

	if slices.ContainsFunc(due, func(e adminapi.Expiry) bool { return now.After(e.ExpiresAt) }) {
		return warning{"A certificate has expired", warnings}
	}
	return warning{"A certificate expires soon", warnings}
}

// collectExpiries leaves out the certificates of the other members, which export their own.
func (h *handler) collectExpiries(node string, out chan<- prometheus.Metric) {
	type labels struct{ kind, name string }
	due := make(map[labels]bool) // the ports of a node may have different certificates
	now := time.Now()
	for _, e := range h.cfg.Monitor.Expiries() {
		series := labels{e.Kind, e.Name}
		switch {
		case e.Kind == adminapi.ExpiryClient:
			out <- prometheus.MustNewConstMetric(clientExpiryDesc, gauge, float64(e.ExpiresAt.Unix()), e.Name)
		case e.Node != node:
			continue
		case e.Kind == adminapi.ExpiryNode:
			series.name = node
		}
		due[series] = due[series] || e.Due(now)
	}

	for series, isDue := range due {
		out <- prometheus.MustNewConstMetric(renewalDueDesc, gauge, boolValue(isDue), series.kind, series.name)
	}
}
