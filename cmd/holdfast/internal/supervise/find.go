//go:build unix

package supervise

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
)

// Errors returned by Find.
var (
	ErrNotFound      = errors.New("command not found")
	ErrNotExecutable = errors.New("command is not executable")
)

// Find looks up a command as a shell would. It fails with ErrNotFound or ErrNotExecutable.
func Find(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil || errors.Is(err, exec.ErrDot):
		return path, nil // like a shell, honor "." in PATH
	case errors.Is(err, os.ErrPermission), strings.Contains(name, "/") && exists(name):
		return "", ErrNotExecutable
	default:
		return "", ErrNotFound
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// isScript reports whether a file is a shell script without a shebang line. The kernel cannot execute
// such a file, but shells run it.
func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false // it may be executable but not readable
	}
	defer f.Close()

	head := make([]byte, 80)
	n, err := f.Read(head)
	if err != nil && !errors.Is(err, io.EOF) {
		return false
	}
	hasShebang := bytes.HasPrefix(head[:n], []byte("#!"))
	isBinary := bytes.Contains(head[:n], []byte{0})
	return !hasShebang && !isBinary
}
