// Package datadir knows the traces that a recovery leaves in a data directory. Both the node and the commands read them.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Identity is the file that names a directory's node and cluster.
const Identity = "node.json"

// The files that keep a node from serving with its directory.
const (
	// Diverged marks a directory whose configuration, log or lock table has diverged. It holds the diagnosis.
	Diverged = "DIVERGED"
	// Superseded marks a directory that has given way to another cluster. It says where that cluster was found.
	Superseded = "SUPERSEDED"
)

// Nested returns the data directories inside dir, where the manual's recovery creates them. It omits the outdated data
// that the manual moves aside, a link to dir itself, and whatever is unreadable, as lost+found usually is.
//
// Each recovery adds a level, and on a new disk the levels above the data have only directories. Nested searches those too.
func Nested(dir string) (dirs []string) {
	own, _ := os.Stat(dir)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		inner := filepath.Join(dir, e.Name())
		if e.Type().IsRegular() || strings.HasPrefix(e.Name(), "aside.") {
			continue
		}

		_, err := os.Stat(filepath.Join(inner, Identity))
		target, _ := os.Stat(inner)
		switch {
		case err == nil && !os.SameFile(target, own):
			dirs = append(dirs, inner)
		case err != nil && e.IsDir() && hasOnlyDirectories(inner):
			dirs = append(dirs, Nested(inner)...)
		}
	}
	return dirs
}

// ClusterName returns the name of the cluster that dir belongs to. Its node may be running.
func ClusterName(dir string) (string, error) {
	path := filepath.Join(dir, Identity)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s is not a data directory: it has no %s", dir, Identity)
	}
	if err != nil {
		return "", err
	}

	var identity struct {
		ClusterName string `json:"cluster_name"`
	}
	if err := json.Unmarshal(raw, &identity); err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	return identity.ClusterName, nil
}

func hasOnlyDirectories(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() })
}
