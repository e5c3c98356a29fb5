//go:build integration && nightly && linux

package conformance

import "testing"

// TestEveryFaultUnderJobs is TestJobs with the whole table. For the same reason, it is not parallel.
func TestEveryFaultUnderJobs(t *testing.T) {
	ownTest(t)
	runJobs(t, true)
}
