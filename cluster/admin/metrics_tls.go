package admin

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// tlsCollector exports certificate expiry times and the reload state of the certificate and ACL files.
type tlsCollector struct{ files *secure.Keeper }

var (
	expiryDesc = prometheus.NewDesc("holdfast_certificate_expiry_timestamp_seconds", "Unix time at which the certificate in use on a port expires.", []string{"port"}, nil)
	staleDesc  = prometheus.NewDesc("holdfast_security_files_stale", "Certificates and ACL files that failed to reload, so that an older version is still in use.", nil, nil)
)

// Describe implements prometheus.Collector.
func (tlsCollector) Describe(out chan<- *prometheus.Desc) { out <- expiryDesc; out <- staleDesc }

// Collect implements prometheus.Collector.
func (p tlsCollector) Collect(out chan<- prometheus.Metric) {
	if p.files == nil {
		return
	}
	out <- prometheus.MustNewConstMetric(staleDesc, gauge, float64(p.files.Stale()))
	for _, port := range p.files.Ports() {
		out <- prometheus.MustNewConstMetric(expiryDesc, gauge, float64(port.Expires().Unix()), port.Name())
	}
}
