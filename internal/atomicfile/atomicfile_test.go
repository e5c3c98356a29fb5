package atomicfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFailedWriteLeavesNoCopy(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "key")
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	err := Write(path, []byte("private"), 0o600, -1, -1)
	left, _ := os.ReadDir(dir)
	if err == nil || len(left) != 1 {
		t.Errorf("error %v, and the directory has %v", err, left)
	}
}

// A pipe accepts a write but no fsync, so the error shows which step comes next.
func TestContentIsSyncedBeforeTheRename(t *testing.T) {
	t.Chdir(t.TempDir())
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	err = Commit(w, "key", []byte("private"))
	if err == nil || !strings.HasPrefix(err.Error(), "sync ") {
		t.Errorf("error %v, want that of the fsync", err)
	}
}
