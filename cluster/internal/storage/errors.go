package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// errNewer distinguishes an unknown format from corruption. An operator who deleted the directory after a
// downgrade would lose what the node has acknowledged.
var errNewer = errors.New("it was written by a newer holdfast: start that version on this node; no data is corrupt")

var errMissing = errors.New("the file is missing")

// Remedy ends every message about a data directory that the node cannot use. The node cannot know whether it has
// the last copy of the locks, so the operator must check first, and keep the files in either case. An older copy is
// no remedy: it lacks what the node has acknowledged since, and the node would vote as if that had not happened.
const Remedy = `if "holdfast status" shows a leader among the other nodes, move this node's data aside ` +
	`and let it rejoin empty; otherwise change nothing, and see "Lost quorum" in the manual; ` +
	`never put an older copy in its place`

// explainedError is an error that already names its file, and any remedy that this package knows.
type explainedError struct{ error }

func (e explainedError) Unwrap() error { return e.error }

// openError explains why path cannot be opened and names the safe remedy, unless why already does.
func openError(path string, why error) error {
	switch {
	case errors.As(why, new(explainedError)):
		return why
	case errors.Is(why, errNewer):
		return explainedError{fmt.Errorf("read %s: %w", path, why)}
	case errors.Is(why, fs.ErrPermission), errors.Is(why, syscall.EROFS):
		// The remedy depends on the process's user and its sandbox, so the command adds it.
		return explainedError{fmt.Errorf("access %s: %w", path, why)}
	case isIOError(why):
		return explainedError{fmt.Errorf("access %s: %w; free up space or repair the disk, then restart the node; "+
			"delete nothing", path, why)}
	}
	return explainedError{fmt.Errorf("%s is corrupt: %w; %s", path, why, Remedy)}
}

// withRemedy adds the remedy to a fault of a running node. A restart may repair it, as by skipping a snapshot.
func withRemedy(fault error) error {
	if isIOError(fault) {
		return fault
	}
	return fmt.Errorf("%w; if a restart fails too, the data is corrupt: %s", fault, Remedy)
}

// isIOError distinguishes a full or failing disk from corrupt or missing content.
func isIOError(err error) bool {
	errno := syscall.Errno(0)
	return errors.As(err, &errno) && errno != syscall.ENOENT
}

func inUseError(dir string) error {
	return fmt.Errorf("data directory %s is in use by another process: stop it or name another directory", dir)
}
