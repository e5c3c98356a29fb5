//go:build integration

package tests

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// The README's quick start leaves a cluster running, and the command off the PATH.
func TestTutorialShowsWhyItCannotStart(t *testing.T) {
	t.Parallel()
	base := testport.Reserve(t, 24)
	taken, err := net.Listen("tcp", testport.Addr(base))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	block := strings.ReplaceAll(codeBlocks(read(t, tutorial), "sh")[0].code, "--data-dir", fmt.Sprintf("--base-port %d --data-dir", base))
	for command, want := range map[string]string{clustertest.Binary(t): "in use", "not-installed": "not found"} {
		for _, shell := range []string{"sh", "bash", "zsh"} {
			script := `cd "$0"` + "\n" + strings.ReplaceAll(block, "holdfast ", command+" ")
			p := clustertest.StartProcess(t, []string{"PATH=" + os.Getenv("PATH")}, shell, "-c", script, t.TempDir())
			if code := p.Wait(clustertest.Patience); code == 0 || !p.Out.Has(want) {
				t.Errorf("%s exits with %d, want a failure with %q:\n%s%s", shell, code, want, p.Out, p.Err)
			}
		}
	}
}

// TestTutorial runs the page in one shell, on other ports. Each block must print the sample after it.
func TestTutorial(t *testing.T) {
	t.Parallel()
	const separator = "END OF BLOCK"
	page, base := read(t, tutorial), testport.Reserve(t, 24)
	script := `cd "$0"` + "\n"
	// The page shows the tables of a cluster with a leader. Like those of clustertest, its nodes must therefore not take
	// a stall of a busy machine for a failure.
	adapt := strings.NewReplacer(
		"--data-dir data > dev.log", fmt.Sprintf("--base-port %d --data-dir data -- %s > dev.log", base, strings.Join(clustertest.SteadyTimeouts, " ")),
		"--data-dir", fmt.Sprintf("--base-port %d --data-dir", base))
	for _, b := range codeBlocks(page, "sh") {
		script += adapt.Replace(b.code) + "echo " + separator + "\n"
	}
	addrs := func(port int) string {
		return testport.Addr(port) + "," + testport.Addr(port+10) + "," + testport.Addr(port+20)
	}
	shell := clustertest.StartProcess(t, []string{
		"PATH=" + filepath.Dir(clustertest.Binary(t)) + ":" + os.Getenv("PATH"),
		"HOLDFAST_ENDPOINTS=" + addrs(base), "HOLDFAST_ADMIN_ENDPOINTS=" + addrs(base+2),
	}, "sh", "-ec", script, t.TempDir())
	code := shell.Wait(3 * time.Minute)
	t.Log(shell.Out, shell.Err)
	outputs, samples := strings.Split(shell.Out.String(), separator), codeBlocks(page, "text")
	if code != 0 || len(outputs) != len(samples)+1 {
		t.Fatalf("exit code %d after %d blocks, for %d samples", code, len(outputs)-1, len(samples))
	}
	for i, sample := range samples {
		if err := hasSampleLines(outputs[i], sample.code); err != nil {
			t.Errorf("block %d: %v", i+1, err)
		}
	}
	if !shell.Out.Has("first is done\nsecond is done\n") {
		t.Error("the jobs did not run in order")
	}
}
