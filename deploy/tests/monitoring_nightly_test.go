//go:build integration && nightly

package tests

import (
	"testing"
)

func TestAlerts(t *testing.T) {
	t.Parallel()
	promtool(t, "check", "config", "monitoring/prometheus.yaml")
	promtool(t, "test", "rules", "monitoring/alerts_test.yaml", "monitoring/alerts_long_test.yaml")
}
