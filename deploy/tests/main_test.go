//go:build integration

// Package tests runs or validates the files in deploy, which install, run and monitor a cluster. All paths in
// these tests are relative to deploy.
//
// Measurements, and tests that this machine cannot run, are listed at the end of the output. Run "go test -tags integration" in
// this directory without arguments: given a package list, go test hides the output of passing tests.
package tests

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// notes are printed after all tests have finished.
var notes struct {
	sync.Mutex
	lines []string
}

func note(format string, args ...any) {
	notes.Lock()
	defer notes.Unlock()
	notes.lines = append(notes.lines, fmt.Sprintf(format, args...))
}

// untested skips a test that this machine cannot run and lists it in the final notes.
func untested(t testing.TB, why string) {
	t.Helper()
	note("NOT TESTED: %s: %s", t.Name(), why)
	t.Skip(why)
}

// program returns the path of the holdfast binary, which other tests share.
func program(t testing.TB) string {
	t.Helper()
	return clustertest.Binary(t)
}

func TestMain(m *testing.M) {
	if err := os.Chdir(".."); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	code := clustertest.Main(m)
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Println(err)
		code = 1
	}
	removeImage()
	for _, line := range notes.lines {
		fmt.Println(line)
	}
	os.Exit(code)
}

// relaxedTimeout prevents spurious elections: on a loaded machine, any process can stall for two seconds.
// Leadership transfer does not wait for it.
const relaxedTimeout = "4s"

// The Raft timeouts set to relaxedTimeout, as variables and as flags.
var (
	relaxedTimeouts = []string{"HOLDFAST_HEARTBEAT_TIMEOUT=" + relaxedTimeout, "HOLDFAST_ELECTION_TIMEOUT=" + relaxedTimeout, "HOLDFAST_LEADER_LEASE_TIMEOUT=" + relaxedTimeout}
	relaxedFlags    = []string{"--heartbeat-timeout", relaxedTimeout, "--election-timeout", relaxedTimeout, "--leader-lease-timeout", relaxedTimeout}
)

// waitTimeout bounds eventually. It is generous because test machines are often loaded.
const waitTimeout = 2 * time.Minute

// eventually polls until cond returns nil. On timeout it fails the test with cond's last error.
func eventually(t testing.TB, cond func() error) {
	t.Helper()
	clustertest.Within(t, waitTimeout, cond)
}
