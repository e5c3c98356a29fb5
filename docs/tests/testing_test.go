//go:build integration && nightly

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// TestTestingExamples runs each example of the page on users' tests, as a file in a project outside the repository.
func TestTestingExamples(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	env := append(os.Environ(), "PATH="+filepath.Dir(clustertest.Binary(t))+":"+os.Getenv("PATH"))
	for language, c := range map[string]struct{ file, command, want string }{
		"go": {"report_test.go", "go test -tags hashicorpmetrics -v .", "--- PASS"},
		"sh": {"example.sh", "sh example.sh", "leader responded"},
	} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			blocks := codeBlocks(read(t, "docs/testing.md"), language)
			if len(blocks) != 1 {
				t.Fatalf("found %d examples, want 1", len(blocks))
			}
			dir := t.TempDir()
			for name, text := range map[string]string{
				c.file:      blocks[0].code,
				"run-tests": "#!/bin/sh\nholdfast ping\n",
				"go.mod":    "module example.com/report\n\ngo 1.27.0\n",
				"go.work":   "go 1.27.0\n\nuse .\nuse " + strconv.Quote(root) + "\n", // unlike "replace", this shares the build cache
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			// The node inherits stderr, so this also waits until the node has exited.
			cmd := exec.CommandContext(t.Context(), "sh", "-c", c.command)
			cmd.Dir, cmd.Env, cmd.WaitDelay = dir, env, clustertest.Patience
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), c.want) {
				t.Errorf("error %v, want output with %q, got:\n%s", err, c.want, out)
			}
		})
	}
}
