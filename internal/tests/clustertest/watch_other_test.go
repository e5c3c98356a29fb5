//go:build integration && !linux

package clustertest

import (
	"os"
	"testing"
)

func watchCreations(t testing.TB, _ string) *os.File {
	t.Skip("NOT TESTED: watching a directory needs Linux's inotify")
	return nil
}
