// Package datadir knows the traces that a recovery leaves in a data directory. Both the node and "holdfast recover" read them.
package datadir

import (
	"os"
	"path/filepath"
	"strings"
)

// The files that keep a node from serving with its directory.
const (
	// Diverged marks a directory whose configuration or log has diverged. It holds the diagnosis.
	Diverged = "DIVERGED"
	// Superseded marks a directory that has given way to another cluster. It says where that cluster was found.
	Superseded = "SUPERSEDED"
)

// Nested returns the data directories inside dir, where the manual's recovery creates them. It omits the outdated data
// that the manual moves aside, and returns none if dir is unreadable.
func Nested(dir string) (dirs []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		inner := filepath.Join(dir, e.Name())
		_, err := os.Stat(filepath.Join(inner, "node.json"))
		if err == nil && !strings.HasPrefix(e.Name(), "aside.") {
			dirs = append(dirs, inner)
		}
	}
	return dirs
}
