package storage

import (
	"errors"
	"fmt"
	"syscall"
)

// errNewer distinguishes an unknown format from corruption. An operator who deleted the directory after a
// downgrade would lose what the node has acknowledged.
var errNewer = errors.New("it was written by a newer holdfast: start that version on this node; no data is corrupt")

var errMissing = errors.New("the file is missing")

// openError explains why path cannot be opened and names the safe remedy. An older copy of the directory is
// never one: it lacks what the node has acknowledged since, and the node would vote as if that had not
// happened.
func openError(path string, why error) error {
	if errors.Is(why, errNewer) {
		return fmt.Errorf("read %s: %w", path, why)
	}
	if isIOError(why) {
		return fmt.Errorf("access %s: %w; free up space or repair the disk, then restart the node; delete nothing", path, why)
	}
	return fmt.Errorf("%s is corrupt: %w; remove the whole data directory and let the node rejoin the cluster "+
		"(or restore a backup if it was the only node); never put an older copy in its place", path, why)
}

// isIOError distinguishes a full or failing disk from corrupt or missing content.
func isIOError(err error) bool {
	errno := syscall.Errno(0)
	return errors.As(err, &errno) && errno != syscall.ENOENT
}

func inUseError(dir string) error {
	return fmt.Errorf("data directory %s is in use by another process: stop it or name another directory", dir)
}
