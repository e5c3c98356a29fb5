//go:build faults

package replicacheck

import (
	"cmp"
	"os"
	"time"
)

// defaultPeriod returns the duration in CLUSTERTEST_SAMPLE_PERIOD, or else Period. Only tests build it.
func defaultPeriod() time.Duration {
	const name = "CLUSTERTEST_SAMPLE_PERIOD"
	period, err := time.ParseDuration(cmp.Or(os.Getenv(name), Period.String()))
	if err != nil {
		panic(name + ": " + err.Error())
	}
	return period
}
