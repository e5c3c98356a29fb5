//go:build integration

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/holdfasttest"
)

func TestItPrintsWhatTheManualShows(t *testing.T) {
	t.Setenv("HOLDFAST_ENDPOINTS", strings.Join(holdfasttest.Start(t).Endpoints(), ","))
	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()

	stdout := os.Stdout
	os.Stdout = output
	main()
	os.Stdout = stdout

	got := withoutTokens(t, output.Name())
	if !strings.Contains(withoutTokens(t, "../../README.md"), "$ go run .\n"+got+"```") {
		t.Errorf("the manual does not show this output:\n%s", got)
	}
}

func withoutTokens(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`\d+`).ReplaceAllString(string(text), "TOKEN")
}
