package operatorcmd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Only the temporary files of killed backups are removed.
func TestRemoveStaleTemps(t *testing.T) {
	dir, long := t.TempDir(), time.Now().Add(-2*time.Hour)
	for name, at := range map[string]time.Time{".holdfast-123": long, ".holdfast-456": time.Now(), ".holdfast-notes": long, "prod.tar": long} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	removeStaleTemps(dir)
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 3 || left[0].Name() != ".holdfast-456" {
		t.Errorf("left: %v, %v", left, err)
	}
}
