//go:build integration

package clustertest

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestConfigurationFromPipe gives a node a configuration that can be read only once, and an unusable
// data directory. Failing on the directory proves that the configuration was loaded.
func TestConfigurationFromPipe(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe, file := filepath.Join(dir, "pipe"), filepath.Join(dir, "file")
	if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(file, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	node := New(t, 1).Nodes[0]
	node.Flags = []string{"--config", pipe, "--data-dir", file}
	p := node.TryStart()
	if err := os.WriteFile(pipe, []byte("max-grants: 5"), 0); err != nil {
		t.Fatal(err)
	}
	if code := p.Wait(Patience); code != 70 {
		t.Errorf("code %d, want 70\n%s", code, p.Err)
	}
}

// TestReaderOfTheLogEnds checks that a node keeps serving after the reader of its log has exited.
func TestReaderOfTheLogEnds(t *testing.T) {
	t.Parallel()
	c := New(t, 1)
	node := c.Nodes[0]
	pipe := filepath.Join(t.TempDir(), "pipe")
	node.Within = []string{"sh", "-c", `mkfifo "$0" && { sed '/msg=serving/q' <"$0" >&2 & exec "$@" 2>"$0"; }`, pipe}
	node.Start()
	c.WaitReady() // it has logged to the broken pipe by now
	node.Dial().Lock("job", 5)
}
