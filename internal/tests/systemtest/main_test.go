//go:build !race

package systemtest

import (
	"flag"
	"runtime/debug"
	"testing"
)

// TestMain saves CPU time in a short run by collecting garbage less often: a cluster allocates much, but keeps little.
// Large fleets and the race detector cannot spare the memory.
func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		debug.SetGCPercent(400)
	}
	m.Run()
}
