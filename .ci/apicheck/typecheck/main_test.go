//go:build integration

package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestErrorsOfOnePlatform(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":              {Data: []byte("module m\n")},
		"m.go":                {Data: []byte("package m\nimport \"m/dep\"\nvar _ = dep.Pause\n")},
		"dep/dep.go":          {Data: []byte("package dep\nvar _ int = 1 << 40\n")},
		"dep/pause_linux.go":  {Data: []byte("package dep\nfunc Pause() {}\n")},
		"dep/pause_darwin.go": {Data: []byte("package dep\nfunc Pause() { missing() }\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := check(dir, "linux/amd64", false, "."); err != nil {
		t.Error(err)
	}
	for platform, want := range map[string]string{
		"darwin/arm64":  "undefined: missing",
		"windows/amd64": "undefined: dep.Pause",
		"linux/386":     "overflows",
	} {
		if err := check(dir, platform, false, "."); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", platform, err, want)
		}
	}
	if check(dir, "linux/amd64", false, "./absent") == nil {
		t.Error("a missing package passes")
	}
}

func TestErrorsInTests(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":       {Data: []byte("module m\n")},
		"m.go":         {Data: []byte("package m\n")},
		"m_linux.go":   {Data: []byte("package m\nvar fast, slow int\n")},
		"fast_test.go": {Data: []byte("package m\nvar _ = fast\n")},
		"slow_test.go": {Data: []byte("//go:build integration\n\npackage m\nvar _ = slow\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := check(dir, "darwin/arm64", false, "."); err != nil {
		t.Errorf("without the tests: %v", err)
	}
	err = check(dir, "darwin/arm64", true, ".")
	for _, want := range []string{"undefined: fast", "undefined: slow"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
