// Package venv gives tests a Python interpreter with pinned packages.
package venv

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Python returns the interpreter of a virtual environment with the packages in the file requirements, whose path is
// relative to the test's directory. The first use downloads them; see .ci/venv. Without Python, the test is skipped.
func Python(t testing.TB, requirements string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(script(t), requirements)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 127 {
		t.Skip(stderr.String())
	}
	if err != nil {
		t.Fatalf("install %s: %v\n%s", requirements, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// script finds .ci/venv above the test's directory, which can belong to any module of the repository.
func script(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		path := filepath.Join(dir, ".ci", "venv")
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	t.Fatal("find .ci/venv: the test does not run inside the repository")
	return ""
}
