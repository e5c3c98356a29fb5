//go:build !faults

package replicacheck

import "time"

// defaultPeriod returns Period. The build tag "faults" lets tests shorten it in real processes.
func defaultPeriod() time.Duration { return Period }
